package main

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
)

func TestPutOffJobIsShownAndLate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true})
		c := jobs.consumer(consumerConfig{MaxDeliver: 1}, "weir.retry_after=1s", "weir.fair_by=subject:2", "weir.max_wait=1m")
		_, err := s.js.PublishMsg(t.Context(), &nats.Msg{Subject: "JOBS.later", Header: nats.Header{"Nats-Schedule": {"@every 24h"}, "Nats-Schedule-Target": {"JOBS.0"}}})
		s.check(err)
		time.Sleep(2 * time.Minute)
		jobs.send(1)
		s.weir("", 0, `JOBS c 1 0 0 0 - \d+ m?s`, "jobs")
		jobs.take(c, 1, func(m jetstream.Msg) error {
			_, err := s.js.Conn().Request(m.Reply(), []byte(`-NAK {"delay": "1h", "count": false, "reason": "busy"}`), time.Second)
			return err
		})
		time.Sleep(20 * time.Second)
		s.wantNoProblem("JOBS") // the schedule is older than the deadline
		s.play([]commandStep{
			{"jobs", "", 0, "JOBS c 0 0 0 1 "},
			{"jobs list JOBS c", "", 0, "2 JOBS.0 retrying 1 .* put_off: busy$"},
			{"jobs show JOBS c 1", "", 0, "State delayed: "},
		})
		time.Sleep(2 * time.Minute)
		s.wantProblem("JOBS", "max_wait.* Workers have put off 1 job.$")
		s.weir("", 0, "", "jobs", "retry", "JOBS", "c", "2")
		jobs.take(c, 1, jetstream.Msg.Ack)
	})
}

// putOffScene starts a queue as the libraries declare it, with a worker that puts off each job for
// the time that delay returns for its number, or acknowledges it if that is 0.
func putOffScene(s *shop, name string, delay func(seq uint64) time.Duration) scene {
	jobs := s.scene(name, streamConfig{Retention: jetstream.WorkQueuePolicy})
	c := jobs.consumer(consumerConfig{MaxDeliver: 5}, "weir.retry_after=1s,30s,10m", "weir.fair_by=subject:2", "weir.dead_letter=DEAD.jobs")
	worker, err := c.Consume(func(m jetstream.Msg) {
		answer := "+ACK"
		meta, _ := m.Metadata() // each delivery has it
		d := delay(meta.Sequence.Stream)
		if d > 0 {
			answer = fmt.Sprintf(`-NAK {"delay": %d, "count": false, "reason": "no handler"}`, d)
		}
		s.check(s.js.Conn().Publish(m.Reply(), []byte(answer)))
	})
	s.check(err)
	s.t.Cleanup(worker.Stop)
	return jobs
}

func TestStatusNamesJobsThatArePutOffAgainAndAgain(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		s.scene("DEAD", streamConfig{})
		began, isDeployed := time.Now(), new(atomic.Bool)
		unless := func(isOver bool, delay time.Duration) time.Duration {
			if isOver {
				return 0
			}
			return delay
		}
		unknown := putOffScene(s, "UNKNOWN", func(seq uint64) time.Duration {
			if seq == 1 { // an older job that waits on purpose
				return time.Hour
			}
			return unless(isDeployed.Load(), 10*time.Second)
		})
		deploy := putOffScene(s, "DEPLOY", func(uint64) time.Duration { return unless(time.Since(began) > time.Minute, 5*time.Second) })
		planned := putOffScene(s, "PLANNED", func(uint64) time.Duration { return time.Hour })
		putOffScene(s, "ONE", func(uint64) time.Duration { return unless(isDeployed.Load(), time.Minute) }).send(1)
		time.Sleep(10 * time.Second)
		deploy.send(60)
		for time.Since(began) < 6*time.Minute {
			unknown.send(2)
			planned.send(2)
			time.Sleep(10 * time.Second)
			found := s.problems(0)
			for name, list := range found {
				isExpected := (name == "UNKNOWN" || name == "ONE") && time.Since(began) > 3*time.Minute
				if !isExpected || len(list) != 1 || !strings.Contains(list[0].Action, "deploy a worker") {
					t.Fatalf("after %v: %+v", time.Since(began), list)
				}
			}
			// The time begins again if the consumer moves to its worker's server.
			if time.Since(began) > 5*time.Minute && len(found) != 2 {
				t.Fatalf("after %v, want two queues in %+v", time.Since(began), found)
			}
		}
		s.wantProblem("UNKNOWN", `^warning Consumer c on UNKNOWN keeps putting off jobs. .* job 2 again and again for \d min.* In all, \d+ jobs`)
		s.wantQuote("no handler")
		isDeployed.Store(true)
		time.Sleep(time.Minute)
		s.wantNoProblem("UNKNOWN")
		s.wantNoProblem("ONE")
	})
}
