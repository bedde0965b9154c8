package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// move makes another server run the scene's consumer.
func (s scene) move() {
	s.t.Helper()
	if answer := servertest.Request(s.js.Conn(), "$JS.API.CONSUMER.LEADER.STEPDOWN."+s.name+".c"); !strings.Contains(answer, `"success":true`) {
		s.t.Error(answer)
	}
}

func TestCountsOfRandomQueues(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		for seed := range basetest.Rounds(6) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			jobs := s.scene(fmt.Sprint("Q", seed), streamConfig{Retention: []jetstream.RetentionPolicy{jetstream.LimitsPolicy, jetstream.WorkQueuePolicy}[seed%2], AllowMsgSchedules: true})
			c := jobs.consumer(consumerConfig{FilterSubjects: []string{jobs.name + ".0", jobs.name + ".1"}, AckWait: time.Hour},
				[][]string{nil, {"weir.retry_after=1h"}, {"weir.fair_by=subject:2"}}[seed%3]...)
			var waiting, delayed, running, retrying int
			for step := range 20 {
				switch n := min(random.IntN(4), waiting); random.IntN(7) {
				case 0:
					jobs.take(c, n, nil)
					waiting, running = waiting-n, running+n
				case 1:
					jobs.take(c, n, func(m jetstream.Msg) error { return m.NakWithDelay(5 * time.Hour) })
					waiting, retrying = waiting-n, retrying+n
				case 2:
					jobs.take(c, n, jetstream.Msg.Ack)
					waiting -= n
				case 3:
					target := random.IntN(3) // the last is not for the consumer
					header := nats.Header{"Nats-Schedule": {[]string{"@every 24h", "@at 2099-01-31T08:00:00Z"}[step%2]}, "Nats-Schedule-Target": {fmt.Sprint(jobs.name, ".", target)}}
					_, err := s.js.PublishMsg(t.Context(), &nats.Msg{Subject: fmt.Sprint(jobs.name, ".later", step), Header: header})
					s.check(err)
					delayed += (1 - target/2) * (step % 2) // a repeat is no delayed job
				case 4:
					jobs.move()
				default:
					jobs.send(5)
					waiting += 5
				}
				s.check(s.js.Conn().Flush())
				s.weir("", 0, fmt.Sprintf(" c %d %d %d %d ", waiting, delayed, running, retrying), "jobs", "list", jobs.name)
			}
		}
	})
}

func TestManyRetriesAreNotRunning(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{})
		for range 1100 {
			s.check(s.js.Conn().Publish("JOBS.0", []byte("\x1b[2J"+strings.Repeat("x", 500))))
		}
		c := jobs.consumer(consumerConfig{MaxAckPending: 5000})
		batch, err := c.Fetch(1098)
		s.check(err)
		for m := range batch.Messages() {
			s.check(m.NakWithDelay(time.Hour))
		}
		s.check(s.js.Conn().Flush())
		s.play([]commandStep{
			{"jobs", "", 0, "JOBS c 2 0 0 1098 "},
			{"jobs show JOBS c 1100", "", 0, `No worker asks for a job. Payload "\\x1b\[2Jx{396}"... \(504 B`},
		})
		jobs.take(c, 1, nil)
		s.play([]commandStep{
			{"jobs show JOBS c 1100", "", 0, "All workers are busy"},
			{"jobs list JOBS c --state in_flight", "", 0, "FAILURE 1099 JOBS.0 running"},
		})
	})
}
