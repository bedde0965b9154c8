package endtoend

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// TestAckAllAfterKill checks that a fast client with the ack policy all misses no message when the
// consumer's server is killed. Its next ack would delete these messages.
func TestAckAllAfterKill(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t, retaining(api.InterestRetention))
		q.create(jetstream.ConsumerConfig{AckPolicy: jetstream.AckAllPolicy, MaxDeliver: 5}, "")
		q.add("a*300")
		q.moveTo(1)
		w := q.worker("w", 0)
		for range 15 {
			time.Sleep(10 * time.Millisecond)
			q.ack(w.fetch(10, time.Second)[9])
		}
		q.Kill(1)
		q.recovered()
		w.take("a151 a152")
	})
}

// TestAckAllRepeatsNothingThatArrived checks that a new runner repeats no message after a planned
// move, nor one that was sent a while before a kill.
func TestAckAllRepeatsNothingThatArrived(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{AckPolicy: jetstream.AckAllPolicy, MaxDeliver: 1}, "")
		q.add("a*6")
		q.moveTo(2)
		w := q.worker("w", 0)
		w.take("a1 a2")
		q.moveTo(1)
		w.take("a3 a4")
		time.Sleep(time.Second)
		q.Kill(1)
		q.recovered()
		w.take("a5 a6")
	})
}

// TestWorkerLeavesDuringCommit checks that messages keep their only attempt if their worker stops
// while their deliveries are being stored, also if the consumer moves before the next worker comes.
func TestWorkerLeavesDuringCommit(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		for i, c := range []struct {
			cfg     jetstream.ConsumerConfig
			options string
		}{
			{},
			{cfg: jetstream.ConsumerConfig{AckPolicy: jetstream.AckAllPolicy}},
			{cfg: jetstream.ConsumerConfig{AckPolicy: jetstream.AckAllPolicy, DeliverSubject: "pushed"}},
			{cfg: jetstream.ConsumerConfig{DeliverSubject: "pushed", DeliverGroup: "g"}},
			{options: "order_by=subject order_in_flight=3"},
			{options: "retry_after=1h fair_by=subject ack_wait_after_disconnect=1m"},
		} {
			virtualtest.Step(t, fmt.Sprint(i), func() {
				c.cfg.MaxDeliver = 1
				q.recreate(c.cfg, c.options)
				q.add("a*3")
				q.moveTo(0)
				leaving := q.worker("leaving", 0)
				q.withoutCommits(func() {
					if leaving.pulls != nil {
						leaving.consume()
					} else { // Consume would ask for the consumer's info, which needs a majority
						_, err := leaving.QueueSubscribeSync("pushed", c.cfg.DeliverGroup)
						q.must(err)
					}
					time.Sleep(moment)
					q.must(leaving.Drain())
					time.Sleep(moment)
				})
				q.expect(leaving.await(1, moment), "")
				if i%2 == 1 {
					plannedMove.happen(q)
				}
				next := q.worker("next", 0).consume()
				q.expect(next.await(4, time.Second), "a1 a2 a3")
				next.Close()
			})
		}
	})
}

// withoutCommits runs f while only the first server runs.
func (q *jobQueue) withoutCommits(f func()) {
	for _, i := range []int{1, 2} {
		q.Host(i).Clock().Suspend()
		defer q.Host(i).Clock().Resume()
	}
	f()
}
