package main

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

func TestStatusNamesResultsThatFindNoRoom(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		results := streamConfig{Name: "OUT", Subjects: []string{"out"}, MaxMsgs: 1, Discard: jetstream.DiscardNew}
		_, err := s.js.CreateStream(t.Context(), results)
		s.check(err)
		_, err = s.js.Publish(t.Context(), "out", nil)
		s.check(err)
		s.askJobs("ADMIN.DECLARE.QUEUE_mail.workers", `{"track":true}`)
		job := s.addJob("QUEUE_mail.workers", "send", "")
		c, err := s.js.Consumer(t.Context(), "QUEUE_mail", "workers")
		s.check(err)
		scene{s, "QUEUE_mail"}.take(c, 1, nil)
		_, err = s.js.Conn().RequestMsg(&nats.Msg{
			Subject: "$JS.API.JOB.USE.END.QUEUE_mail.workers", Header: nats.Header{api.JobResultHeader: {"out"}},
			Data: fmt.Appendf(nil, `{"id":%q,"ref":%q,"result":1}`, rand.Text(), job.Ref),
		}, time.Minute)
		s.check(err)
		time.Sleep(25 * time.Second)
		p := s.wantProblem("QUEUE_mail", "^critical Queue mail cannot store 1 result .* OUT refuses them: maximum messages")
		if !strings.HasPrefix(p.Action, "Make room in OUT") {
			t.Errorf("the advice is %q", p.Action)
		}
		results.MaxMsgs = 100
		_, err = s.js.UpdateStream(t.Context(), results)
		s.check(err)
		time.Sleep(25 * time.Second)
		s.wantNoProblem("QUEUE_mail")
	})
}

func TestJobsThatWereGivenUpAreShown(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		s.scene("DEAD", streamConfig{})
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy})
		c := jobs.consumer(consumerConfig{}, "weir.retry_after=1h", "weir.dead_letter=DEAD.jobs")
		s.check(s.js.DeleteStream(t.Context(), "DEAD"))
		jobs.send(1)
		jobs.take(c, 1, jetstream.Msg.Term)
		time.Sleep(time.Minute)
		s.weir("", 0, "LETTERS GIVEN UP JOBS c 0 0 0 0 0 - DEAD.jobs 1 Jobs that were given up", "jobs")
		s.wantProblem("JOBS", "cannot store 1 dead letter.* take no place of max_ack_pending")
	})
}
