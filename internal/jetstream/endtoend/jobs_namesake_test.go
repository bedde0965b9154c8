package endtoend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

func TestAnswersForADeletedQueue(t *testing.T) {
	for _, u := range []upheaval{{"same runner", func(*jobQueue) {}}, plannedMove} {
		virtualtest.Case(t, u.name, func(t *testing.T) {
			q := startJobs(t, retaining(api.WorkQueueRetention))
			q.Stream("RESULTS", 3)
			q.create(jetstream.ConsumerConfig{}, "retry_after=1h")
			q.add("old")
			old := q.worker("w", 0).takeAll("old1")[0]
			time.Sleep(moment)
			q.recreate(jetstream.ConsumerConfig{}, "retry_after=1h")
			q.add("new")
			job := q.worker("w", 0).takeAll("new1")[0]
			q.nak(job)
			time.Sleep(moment)
			u.happen(q)

			for _, answer := range []string{"+ACK", "+TERM"} {
				q.must(q.App.Publish(old.Reply(), []byte(answer)))
			}
			reply, err := q.App.RequestMsg(&nats.Msg{Subject: "RESULTS.x", Header: nats.Header{"Weir-Ack": {old.Reply()}}}, servertest.RequestTime)
			q.must(err)
			if !strings.Contains(string(reply.Data), "60001") {
				t.Errorf("the old job's result got %s", reply.Data)
			}
			q.counts(0, 0, 1)
			q.must(q.App.Publish(job.Reply(), nil))
			q.counts(0, 0, 0)
		})
	}
}

// The messages of a restored stream are older than the stream, as those of a deleted one are.
func TestAcksAfterARestoreCount(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t, retaining(api.WorkQueueRetention))
		q.create(jetstream.ConsumerConfig{}, "")
		q.add("a*6")
		list := q.worker("w", 0).takeAll("a1 a2 a3 a4 a5 a6")
		restoredBackup.happen(q)
		meta, err := list[0].Metadata()
		q.must(err)
		stored := meta.Timestamp
		q.ack(list[5])
		for i, stamp := range []int64{stored.UnixNano() - 999, 0, 1, stored.UnixMilli(), time.Now().UnixNano()} {
			_, err := q.App.Request(fmt.Sprintf("$JS.ACK.JOBS.pool.1.%d.%[1]d.%d.0", i+1, stamp), nil, servertest.RequestTime)
			q.must(err)
		}
		q.counts(0, 0, 0)
	})
}
