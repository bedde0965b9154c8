package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
)

func (s *shop) nak(arguments string) func(jetstream.Msg) error {
	return func(job jetstream.Msg) error { return s.js.Conn().Publish(job.Reply(), []byte("-NAK "+arguments)) }
}

type commandStep struct {
	command, input string
	status         int
	says           string
}

func (s *shop) play(steps []commandStep) {
	s.t.Helper()
	for _, step := range steps {
		s.weir(step.input, step.status, step.says, strings.Fields(step.command)...)
	}
}

func TestLetters(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		s.scene("DEAD", streamConfig{})
		jobs := s.scene("JOBS", streamConfig{})
		c := jobs.consumer(consumerConfig{MaxDeliver: 1}, "weir.dead_letter=DEAD.jobs")
		jobs.send(30)
		for i := range 6 {
			jobs.take(c, 1, s.nak(fmt.Sprintf(`{"reason":"SMTP is down for mail %d"}`, i)))
			basetest.Until(t, "the letter is stored", func() bool { // letters may overtake each other
				dead, err := s.js.Stream(t.Context(), "DEAD")
				return err == nil && dead.CachedInfo().State.Msgs > uint64(i)
			})
			jobs.take(c, 2, jetstream.Msg.Ack)
		}
		jobs.take(c, 2, func(job jetstream.Msg) error { return job.TermWithReason("\u009b2J\x1b[2J") })
		jobs.take(c, 10, jetstream.Msg.Ack)
		time.Sleep(20 * time.Second)
		s.publish("DEAD", 0) // no letter
		s.wantProblem("JOBS", `warning .* has 8 new dead letters`)
		s.wantQuote("SMTP is down for mail …")
		s.weir("", 0, "mail 5", "letters", "list", "DEAD", "--since", "2h ago")
		s.play([]commandStep{
			{"letters list DEAD", "", 0, ` 2 \S+ c 4 JOBS.1 SMTP is down for mail 1 .*2J`},
			{"letters list DEAD --json --reason terminated", "", 0, `^{"seq":7,.* {"seq":8,`},
			{"letters list DEAD --since 5s", "", 0, "REASON$"},
			{"letters list DEAD --until 1d", "", 0, "REASON$"},
			{"letters list DEAD --consumer other", "", 0, "REASON$"},
			{"letters list JOBS", "", 1, "JOBS has jobs, .* They are in DEAD$"},
			{"letters send-back JOBS", "", 1, "They are in DEAD$"},
			{"letters discard JOBS -f", "", 1, "They are in DEAD$"},
			{"letters list NONE", "", 1, "stream not found"},
			{"letters show DEAD 7", "", 0, "Letter 7 of DEAD Job .* of JOBS, consumer c .* Payload"},
			{"letters show DEAD 9", "", 1, "no dead letter 9"},
			{"jobs show JOBS c 4", "", 0, "dead: .* Dead letter DEAD 2 Attempt 1"},
			{"letters send-back DEAD --reason smtp --subject *.1 --since 1h", "", 0, "Sent back 3 dead letters"},
			{"letters send-back DEAD --reason smtp --subject *.1 --json", "", 0, `{"returned":0}`},
			{"letters send-back DEAD 2", "", 1, "no dead letter 2"},
			{"letters discard DEAD --reason= --force", "", 1, "it is empty"},
			{"letters discard DEAD", "", 1, "Discard 5 dead letters of DEAD on cluster test .* nothing was discarded"},
			{"letters discard DEAD 3", "n\n", 1, `LETTER JOB SUBJECT REASON 3 7 of JOBS JOBS.0 SMTP is down for mail 2 Discard 1 dead letter`},
			{"letters discard DEAD --reason 2j", "Y\r\n", 0, "Discarded 2 dead letters"},
		})
		s.check(s.js.DeleteConsumer(t.Context(), "JOBS", "c"))
		s.play([]commandStep{
			{"letters send-back DEAD", "", 1, "Dead letter 1 stays: consumer not found .* 3 dead letters could not"},
			{"letters send-back DEAD 1 --to-all", "", 0, "Sent back 1 dead letter"},
			{"letters discard DEAD -f", "", 0, "Discarded 2 dead letters"},
		})
	})
}

func TestJobs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{})
		for _, key := range []int{0, 0, 1, 1, 2} {
			s.publish(jobs.name, key)
		}
		c := jobs.consumer(consumerConfig{FilterSubjects: []string{"JOBS.0", "JOBS.1"}}, "weir.order_by=subject")
		jobs.take(c, 1, s.nak(`{"reason":"busy","delay":"1h"}`))
		jobs.take(c, 1, jetstream.Msg.Ack)
		jobs.take(c, 1, nil)
		s.play([]commandStep{
			{"jobs list JOBS c", "", 0, "1 JOBS.0 retrying 1 .* nak: busy 4 JOBS.1 running"},
			{"jobs show JOBS c 1", "", 0, "retrying: .* Due again .* nak: busy"},
			{"jobs show JOBS c 2", "", 0, "waiting: "},
			{"jobs show JOBS c 3 --json", "", 0, `"state":"ended"`},
			{"jobs show JOBS c 5", "", 0, "filtered: "},
			{"jobs show JOBS c 6", "", 1, "ends at sequence 5"},
			{"jobs retry JOBS c 4", "", 1, "is not waiting for a retry"},
			{"jobs retry JOBS c", "", 0, "1 job will be retried now"},
			{"jobs list JOBS c --json", "", 0, `^{"seq":1,.*"state":"due"`},
			{"jobs list JOBS x", "", 1, "consumer not found"},
			{"jobs list JOBS *", "", 1, "not the name"},
		})
	})
}
