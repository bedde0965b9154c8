package endtoend

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// answer sends a text to the reply subject of a delivery, and returns the time at which it did.
func (q *jobQueue) answer(d delivery, text string) time.Time {
	q.t.Helper()
	sent := time.Now()
	_, err := q.App.Request(d.Reply(), []byte(text), servertest.RequestTime)
	q.must(err)
	return sent
}

// stands checks the state of the only pending job, and how its attempts have ended.
func (q *jobQueue) stands(state api.PendingState, attempts ...string) {
	q.t.Helper()
	list := q.pending(struct{}{}).Messages
	if len(list) != 1 || list[0].State != state || len(list[0].Attempts) != len(attempts) {
		q.t.Fatalf("pending %+v, want one job in the state %s with %q", list, state, attempts)
	}
	for i, a := range list[0].Attempts {
		if a.Ended != attempts[i] {
			q.t.Fatalf("attempts %+v, want %q", list[0].Attempts, attempts)
		}
	}
}

func TestPutOffUsesNoAttempt(t *testing.T) {
	for _, options := range []string{"retry_after=1s", "fair_by=subject:2", "order_by=subject:2 worker_in_flight=1"} {
		virtualtest.Case(t, options, func(t *testing.T) {
			q := startJobs(t)
			q.create(jetstream.ConsumerConfig{MaxDeliver: 2}, options)
			if i := q.info(); !i.Jobs.UncountedNaks || i.Config.Metadata["weir.status.uncounted_naks"] != "" {
				t.Errorf("the consumer does not offer the rule: %v", i.Config.Metadata)
			}
			q.add("a")
			w := q.worker("w", 0).consume()
			got := q.expect(w.await(1, moment), "a1")
			for _, want := range []string{"a1", "a1#2"} {
				for nak, wait := range map[string]time.Duration{
					`-NAK {"delay": "30s", "count": false}`:      30 * time.Second,
					`-NAK {"delay": 2000000000, "count": false}`: 2 * time.Second,
					`-NAK {"count": false}`:                      0,
				} {
					sent := q.answer(got[0], nak)
					got = q.expect(w.await(1, time.Minute), want)
					q.arrived(got, sent, wait, wait)
				}
				q.answer(got[0], `-NAK {"count": true}`)
				if want == "a1" {
					got = q.expect(w.await(1, time.Minute), "a1#2")
				}
			}
			q.expect(w.await(1, time.Minute), "")
			q.counts(0, 0, 0)
		})
	}
}

// TestPutOffSurvives gives the consumer a new runner while the last attempt of a job is put off,
// and another one while it runs again. Neither may take a repeated nak for a new one.
func TestPutOffSurvives(t *testing.T) {
	const nak = `-NAK {"delay": "20s", "count": false, "reason": "busy"}`
	for _, u := range upheavals {
		virtualtest.Case(t, u.name, func(t *testing.T) {
			q := startJobs(t, retaining(api.WorkQueueRetention))
			q.create(jetstream.ConsumerConfig{MaxDeliver: 1}, "retry_after=1s fair_by=subject:2")
			q.add("a")
			first := q.worker("w", 0).takeAll("a1")[0]
			sent := q.answer(first, nak)
			u.happen(q)
			q.answer(first, nak)
			q.answer(first, "+WPI")
			q.stands(api.PendingRetry, "put_off: busy")
			second := q.expect(q.worker("w", 0).fetch(1, 25*time.Second), "a1")
			q.arrived(second, sent, 20*time.Second, 20*time.Second)

			u.happen(q)
			q.answer(first, nak)
			q.answer(first, "-NAK")
			q.stands(api.PendingInFlight, "put_off: busy")
			q.answer(second[0], `-NAK {"count": false}`)
			q.stands(api.PendingDue, "put_off")
			q.ack(q.worker("w", 0).takeAll("a1")...)
			q.counts(0, 0, 0)
		})
	}
}

func TestPutOffTooLate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{AckWait: time.Second}, "retry_after=1h")
		q.add("a")
		w := q.worker("w", 0)
		q.answer(w.takeAll("a1")[0], `-NAK {"count": false}`)
		late := w.takeAll("a1")[0]
		time.Sleep(2 * time.Second)
		q.answer(late, `-NAK {"delay": "1s", "count": false}`)
		q.stands(api.PendingRetry, "ack_wait")
		q.expect(w.fetch(1, 2*time.Second), "a1#2")
	})
}
