package endtoend

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// waited checks that messages have waited for a time of weir.retry_after, and up to a tenth more.
func (q *jobQueue) waited(list []delivery, failed time.Time, wait time.Duration) {
	q.t.Helper()
	q.arrived(list, failed, wait, wait+wait/10)
}

// TestRetryTimes lets a message fail in each way, and checks the time until each next delivery.
func TestRetryTimes(t *testing.T) {
	for _, kind := range clientKinds[1:] {
		virtualtest.Case(t, string(kind), func(t *testing.T) {
			const ackWait = 700 * time.Millisecond
			q := startJobs(t)
			q.create(kind.config(jetstream.ConsumerConfig{AckWait: ackWait}), "retry_after=1s,2s,3s,4s ack_wait_after_disconnect=200ms")
			q.add("a")
			w := q.worker("first", 1).consume()
			next := func(want string) []delivery { t.Helper(); return q.expect(w.await(1, 10*time.Second), want) }
			failed := q.nak(next("a1")...)
			got := next("a1#2")
			q.waited(got, failed, time.Second)

			failed = got[0].at.Add(ackWait - time.Millisecond)
			q.waited(next("a1#3"), failed, 2*time.Second)

			w.Close()
			failed = time.Now().Add(200 * time.Millisecond)
			w = q.worker("second", 2).consume()
			got = next("a1#4")
			q.waited(got, failed, 3*time.Second)

			q.must(got[0].NakWithDelay(5 * time.Second))
			failed, got = time.Now(), next("a1#5")
			q.arrived(got, failed, 5*time.Second, 5*time.Second)

			failed = q.nak(got...)
			got = next("a1#6")
			q.waited(got, failed, 4*time.Second)
			q.ack(got...)
			q.counts(0, 0, 0)
		})
	}
}

// TestRetriesHoldUpNothing lets more messages wait than max_ack_pending allows. They return spread
// over a tenth of their time, and only as far as there is room.
func TestRetriesHoldUpNothing(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const n, room, wait = 300, 100, 10 * time.Second
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{MaxAckPending: room}, "retry_after=10s")
		q.add(fmt.Sprint("a*", n))
		w := q.worker("w", 1).consume()
		begin := time.Now()
		for range n / room {
			list := w.await(room, moment)
			if len(list) != room {
				t.Fatalf("%d messages, want %d", len(list), room)
			}
			q.nak(list...)
		}
		time.Sleep(moment)
		q.counts(0, 0, n)
		q.heldBack(api.HeldByRetries)
		i := q.info()
		next := *i.Jobs.Retries.Next
		if m := i.Config.Metadata; m["weir.status.retries_waiting"] != fmt.Sprint(n) || m["weir.status.next_retry"] != next.Format(time.RFC3339) {
			t.Errorf("metadata %v", m)
		}
		q.add("b")
		q.ack(q.expect(w.await(2, moment), "b301")...)

		first := w.await(n, wait+2*time.Second)
		if len(first) != room {
			t.Fatalf("%d retries are in flight, want %d", len(first), room)
		}
		q.waited(first, begin, wait)
		q.arrived(first[:1], next, 0, 0)
		// The first third of the retries is spread over about a third of the second.
		q.arrived(first[room-1:], first[0].at, 200*time.Millisecond, 500*time.Millisecond)
		q.counts(0, n, 0) // the others are due
		q.heldBack(api.HeldByMaxAckPending)
		q.ack(first[:7]...)
		if got := w.await(n, moment); len(got) != 7 {
			t.Errorf("7 acks made room for %v", got)
		}
	})
}

// TestRetriesSurvive checks that retries keep their times and their numbers of deliveries when the
// consumer gets a new runner. One message has a nak, one a nak with a delay, and the ack wait of
// one has ended. With weir.order_by, their keys wait with them.
func TestRetriesSurvive(t *testing.T) {
	for _, u := range upheavals {
		virtualtest.Case(t, u.name, func(t *testing.T) {
			q := startJobs(t)
			q.create(jetstream.ConsumerConfig{AckWait: 2 * time.Second, MaxAckPending: 3}, "retry_after=15s,1s order_by=subject:2")
			q.add("a b c a b c")
			w := q.worker("w", 0)
			asked := time.Now()
			held := w.takeAll("a1 b2 c3")
			failed := q.nak(held[0])
			q.must(held[1].NakWithDelay(13 * time.Second))
			time.Sleep(2 * time.Second)
			u.happen(q)
			q.counts(3, 0, 3)
			q.add("d")
			w = q.worker("w", 2)
			w.handle(func(d delivery) {
				w.inbox <- d
				if d.count == 2 && d.seq == 1 {
					d.Nak()
				} else {
					d.Ack()
				}
			})
			got := q.expect(bySequence(w.await(8, 20*time.Second)), "a1#2 a1#3 b2#2 c3#2 a4 b5 c6 d7")
			q.waited(got[:1], failed, 15*time.Second)
			q.waited(got[1:2], got[0].at, time.Second)
			q.arrived(got[2:3], failed, 13*time.Second, 13*time.Second)
			q.waited(got[3:4], asked.Add(2*time.Second), 15*time.Second)
			for i := range 3 {
				q.arrived(got[4+i:5+i], got[1+i].at, 0, 0)
			}
		})
	}
}

// TestLateAnswersToRetries checks what a slow worker can still do with a message that has failed.
func TestLateAnswersToRetries(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{AckWait: time.Second}, "retry_after=2s")
		q.add("a b c")
		slow, other := q.worker("slow", 1), q.worker("other", 2)
		asked := time.Now()
		held := slow.take("a1 b2 c3")
		time.Sleep(1500 * time.Millisecond)
		q.counts(0, 0, 3)
		q.ack(held[0])
		q.must(held[1].Term())
		got := q.expect(other.fetch(3, 2*time.Second), "c3#2")
		q.waited(got, asked.Add(time.Second), 2*time.Second)
		q.nak(held[2]) // The other worker has the message now.
		time.Sleep(moment)
		q.counts(0, 1, 0)
	})
}

// TestRetryAfterIsChanged adds, changes and removes the option while the consumer runs.
func TestRetryAfterIsChanged(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{MaxAckPending: 1}, "")
		q.add("a b")
		w := q.worker("w", 1).consume()
		got := q.expect(w.await(2, moment), "a1")
		q.change("retry_after=2s")
		failed := q.nak(got...)
		q.ack(q.expect(w.await(2, moment), "b2")...)
		q.change("retry_after=1s")
		got = q.expect(w.await(1, 3*time.Second), "a1#2")
		q.waited(got, failed, time.Second)

		failed = q.nak(got...)
		time.Sleep(moment)
		q.change("retry_after=")
		q.counts(0, 1, 0)
		got = q.expect(w.await(1, 3*time.Second), "a1#3")
		q.waited(got, failed, time.Second)
		q.nak(got...)
		q.expect(w.await(1, moment), "a1#4")
	})
}

// TestRetriesThatEndEarly checks that a message that waits for its retry becomes a dead letter when
// it expires, or when it is due after max_deliver was lowered.
func TestRetriesThatEndEarly(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWithLetters(t, api.WorkQueueRetention, jetstream.ConsumerConfig{MaxDeliver: 5}, "retry_after=1s")
		q.add("a")
		w := q.worker("w", 1).consume()
		q.nak(w.await(1, moment)...)
		time.Sleep(moment)
		q.cfg.MaxDeliver = 1
		q.change("")
		q.expect(w.await(1, 1100*time.Millisecond), "")
		q.attempts("1 w nak")
		q.stored("JOBS", 0)

		q.Must(q.App, "STREAM.PURGE.DEAD", nil)
		q.Update("JOBS", func(c *api.StreamConfig) { c.MaxAge, c.Duplicates = time.Second, time.Second })
		q.cfg.MaxDeliver = 5
		q.change("retry_after=1h dead_letter_expired=true")
		q.add("a")
		q.nak(q.expect(w.await(1, moment), "a2")...)
		q.stored("DEAD", 0)
		time.Sleep(2 * time.Second)
		q.attempts("1 w nak")
		q.counts(0, 0, 0)
	})
}
