package main

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
)

func TestStatusNamesRecordsThatFindNoRoom(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		s.askJobs("ADMIN.DECLARE.QUEUE_mail.workers", `{"track":true}`)
		stream, err := s.js.Stream(t.Context(), "TRACKED_mail")
		s.check(err)
		records := stream.CachedInfo().Config
		records.MaxMsgSize = 1
		_, err = s.js.UpdateStream(t.Context(), records)
		s.check(err)
		job := s.addJob("QUEUE_mail.workers", "send", "")
		c, err := s.js.Consumer(t.Context(), "QUEUE_mail", "workers")
		s.check(err)
		scene{s, "QUEUE_mail"}.take(c, 1, nil)
		s.askJobs("USE.END.QUEUE_mail.workers", fmt.Sprintf(`{"id":%q,"ref":%q}`, rand.Text(), job.Ref))
		time.Sleep(25 * time.Second)
		p := s.wantProblem("QUEUE_mail", "^critical Queue mail cannot store 1 record .* TRACKED_mail refuses them: message size")
		if !strings.HasPrefix(p.Action, "Make room in TRACKED_mail") {
			t.Errorf("the advice is %q", p.Action)
		}
		records.MaxMsgSize = -1
		_, err = s.js.UpdateStream(t.Context(), records)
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
