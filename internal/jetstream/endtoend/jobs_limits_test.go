package endtoend

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// keptToRate checks that no span of the deliveries has more than a rate and its burst allow, and
// that all together took no longer than the rate needs.
func (q *jobQueue) keptToRate(list []delivery, n int, interval time.Duration, burst int) {
	q.t.Helper()
	if len(list) != n {
		q.t.Fatalf("%d deliveries, want %d", len(list), n)
	}
	for i, a := range list {
		for j, b := range list[i:] {
			if took := b.at.Sub(a.at); took < time.Duration(j+1-burst)*interval-time.Millisecond {
				q.t.Fatalf("%d deliveries in %v, from %v to %v", j+1, took, a, b)
			}
		}
	}
	q.arrived(list[n-1:], list[0].at, 0, time.Duration(n-1)*interval)
}

// TestRate lets a worker on each server reject every message once. First and repeated deliveries
// together keep to the rate, after the consumer was idle.
func TestRate(t *testing.T) {
	for _, kind := range clientKinds[1:] {
		virtualtest.Case(t, string(kind), func(t *testing.T) {
			q := startJobs(t)
			q.create(kind.config(jetstream.ConsumerConfig{}), "rate=1/h")
			log := &jobWorker{inbox: make(chan delivery, 1000)}
			for i := range 3 {
				q.worker("w", i).handle(func(d delivery) {
					log.inbox <- d
					if d.count == 1 {
						d.Nak()
					} else {
						d.Ack()
					}
				})
			}
			for _, c := range []struct {
				options  string
				messages int
				interval time.Duration
				burst    int
			}{
				{"rate=200/s", 100, 5 * time.Millisecond, 20},
				{"rate=300/m", 4, 200 * time.Millisecond, 1},
				{"rate=7200/h", 2, 500 * time.Millisecond, 1},
				{"rate=200/s retry_after=10ms", 100, 5 * time.Millisecond, 20},
			} {
				q.change(c.options)
				time.Sleep(time.Second)
				q.add(fmt.Sprint("a*", c.messages))
				got := log.await(2*c.messages, 5*time.Second)
				q.keptToRate(got, 2*c.messages, c.interval, c.burst)
				q.arrived(got[:c.burst], got[0].at, 0, 0)
			}
		})
	}
}

// TestRateAcrossMoves checks that each move adds at most the messages of a tenth of a second.
func TestRateAcrossMoves(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "rate=50/s order_by=subject:3")
		q.add("a*100")
		w := q.worker("w", 1).consume()
		for range 3 {
			time.Sleep(300 * time.Millisecond)
			plannedMove.happen(q)
		}
		q.keptToRate(w.await(100, 5*time.Second), 100, 20*time.Millisecond, 4*5)
	})
}

// TestPullWaitsForRate checks that a pull gets heartbeats while it waits, that the consumer says
// why it waits, and that an update does not refill the rate.
func TestPullWaitsForRate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy}, "rate=20/m")
		q.add("a*5")
		w := q.worker("w", 2)
		first := w.takeAll("a1")[0].at
		q.heldBack(api.HeldByRate)
		q.cfg.Description = "updated"
		q.change("")
		batch, err := w.pulls.FetchNoWait(1)
		q.must(err)
		if m := <-batch.Messages(); m != nil || batch.Error() != nil {
			t.Errorf("a pull that does not wait got %v, %v", m, batch.Error())
		}
		m, err := w.pulls.Next(jetstream.FetchMaxWait(5*time.Second), jetstream.FetchHeartbeat(500*time.Millisecond))
		q.must(err)
		q.arrived(q.expect([]delivery{received(m)}, "a2"), first, 3*time.Second-time.Millisecond, 3*time.Second)
		q.change("rate=")
		w.takeAll("a3 a4 a5")
	})
}

// TestTenantRate checks that each tenant keeps to its own rate, and holds up no other.
func TestTenantRate(t *testing.T) {
	for _, kind := range clientKinds[1:] {
		virtualtest.Case(t, string(kind), func(t *testing.T) {
			const interval = 500 * time.Millisecond
			q := startJobs(t)
			q.create(kind.config(jetstream.ConsumerConfig{}), "fair_by=subject:2 tenant_rate=120/m")
			q.add("a*4")
			w := q.worker("w", 1).consume()
			a := q.expect(w.await(2, 2*moment), "a1")
			q.heldBack(api.HeldByTenantRate)
			q.nak(a...)
			q.add("b")
			b := q.expect(w.await(2, moment), "b5")
			q.ack(b...)
			q.add("b") // The tenant has no backlog, but has used its rate.
			for _, d := range q.expect(w.await(5, 3*time.Second), "a1#2 b6 a2 a3 a4") {
				if d.Subject() == "JOBS.a" {
					a = append(a, d)
				} else {
					b = append(b, d)
				}
			}
			q.keptToRate(a, 5, interval, 1)
			q.keptToRate(b, 2, interval, 1)

			q.change("tenant_rate=5/s rate=8/s")
			time.Sleep(time.Second)
			q.add("a*6 b*6")
			got := w.await(12, 3*time.Second)
			q.keptToRate(got, 12, 125*time.Millisecond, 1)
			q.add("a*6")
			q.keptToRate(w.await(6, 3*time.Second), 6, 200*time.Millisecond, 1)
			q.change("tenant_rate=1/h rate=")
			q.add("c*3")
			q.expect(w.await(3, time.Second), "c25")
			q.change("tenant_rate=")
			q.expect(w.await(3, moment), "c26 c27")
		})
	}
}

// TestWorkerInFlight checks that a connection holds no more than its limit, however many messages
// it asks for, and with however many pulls.
func TestWorkerInFlight(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "worker_in_flight=2")
		q.add("a*20")
		fetches := q.worker("fetches", 0)
		fetched := fetches.takeAll("a1 a2")
		fetches.takeAll("")
		one := q.worker("one", 1).consume().consume()
		ofOne := q.expect(bySequence(one.await(3, moment)), "a3 a4")
		two := q.worker("two", 2).consume()
		ofTwo := q.expect(two.await(3, moment), "a5 a6")
		q.heldBack(api.HeldByWorkerInFlight)
		for range 3 {
			plannedMove.happen(q)
			fetches.takeAll("")
		}
		q.expect(slices.Concat(one.await(1, moment), two.await(1, moment)), "")

		q.ack(fetched[0])
		fetches.takeAll("a7")
		q.must(ofOne[0].Term())
		q.expect(one.await(2, moment), "a8")
		q.must(ofTwo[0].NakWithDelay(time.Hour))
		q.expect(two.await(2, moment), "a9")
		q.must(ofTwo[1].InProgress())
		q.expect(two.await(1, moment), "")
		one.Close()
		q.change("worker_in_flight=3")
		q.expect(two.await(2, moment), "a10")
		q.change("worker_in_flight=1")
		q.ack(fetched[1])
		fetches.takeAll("")
		q.change("worker_in_flight=")
		q.expect(two.await(11, moment), "a11 a12 a13 a14 a15 a16 a17 a18 a19 a20")
	})
}

// TestFullWorkerAfterAckWait checks that a message whose ack wait has ended no longer counts for
// its worker, and that a redelivery counts for its next one.
func TestFullWorkerAfterAckWait(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{AckWait: time.Second}, "worker_in_flight=1 order_by=subject:2")
		q.add("a b c")
		slow, other := q.worker("slow", 1), q.worker("other", 2)
		slow.takeAll("a1")
		time.Sleep(time.Second)
		other.takeAll("a1#2")
		slow.takeAll("b2")
	})
}

// TestKeyIsServedAtOnce checks that a pull does not wait for the next message of a key that has
// just had its turn.
func TestKeyIsServedAtOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "order_by=subject:2")
		q.add("a*4")
		w := q.worker("w", 1)
		for _, next := range []string{"a1", "a2", "a3", "a4"} {
			q.ack(w.take(next)...)
		}
	})
}
