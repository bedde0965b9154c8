package endtoend

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
)

// TestFarWorkersLoseTheirPulls kills the consumer's server. Each of farWorkers learns once how many
// messages and bytes it will not get.
func TestFarWorkersLoseTheirPulls(t *testing.T) {
	for _, far := range farWorkers {
		virtualtest.Case(t, far.name, func(t *testing.T) {
			q, connect := far.start(t)
			q.create(jetstream.ConsumerConfig{}, "")
			q.moveTo(2)
			q.add("a")
			w := connect()
			sub, err := w.SubscribeSync(w.NewInbox())
			q.must(err)
			prefix := strings.TrimSuffix(cmp.Or(w.js.Options().APIPrefix, jetstream.DefaultAPIPrefix), ".")
			for range 2 {
				q.must(w.PublishRequest(prefix+".CONSUMER.MSG.NEXT.JOBS.pool", sub.Subject, []byte(`{"batch":5,"max_bytes":1000,"expires":30000000000}`)))
			}
			job, err := sub.NextMsg(time.Second)
			q.must(err)
			time.Sleep(moment)
			q.Kill(2)
			status, err := sub.NextMsg(time.Second)
			q.must(err)
			h := status.Header
			if h.Get("Status") != "408" || h.Get("Nats-Pending-Messages") != "9" || h.Get("Nats-Pending-Bytes") != fmt.Sprint(2000-job.Size()) {
				t.Errorf("after a message of %d bytes: %v", job.Size(), h)
			}
			if m, err := sub.NextMsg(time.Second); err == nil {
				t.Errorf("a second status: %v", m.Header)
			}
		})
	}
}

// The older API of the Go client would ignore the status, and wait for its own time limit.
func TestOlderFetchOutlivesItsConsumersServer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "")
		q.moveTo(2)
		js, err := q.worker("w", 0).JetStream()
		q.must(err)
		sub, err := js.PullSubscribe("", "pool", nats.Bind("JOBS", "pool"))
		q.must(err)
		fetched := make(chan error, 1)
		go func() {
			_, err := sub.Fetch(1, nats.MaxWait(time.Minute))
			fetched <- err
		}()
		time.Sleep(moment)
		q.Kill(2)
		q.recovered()
		q.add("a")
		q.must(<-fetched)
	})
}
