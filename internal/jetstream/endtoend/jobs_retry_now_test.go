package endtoend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// retryNow makes the request, and checks how many jobs have become due.
func (q *jobQueue) retryNow(request string, want int) {
	q.t.Helper()
	var doc api.ConsumerRetryResponse
	q.Must(q.App, "CONSUMER.RETRY.JOBS.pool", request).Into(q.t, &doc)
	if doc.Retried != want {
		q.t.Errorf("%q has retried %d jobs, want %d", request, doc.Retried, want)
	}
}

// TestRetryNow retries one job and then all. Jobs in flight stay, and the change outlasts a kill.
func TestRetryNow(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		for _, options := range []string{"", "retry_after=1h fair_by=subject", "retry_after=1h order_by=subject"} {
			q.recreate(jetstream.ConsumerConfig{}, options)
			q.add("a b c d")
			q.moveTo(1)
			w := q.worker("w", 0)
			for _, job := range w.take("a1 b2 c3 d4")[:3] {
				q.must(job.NakWithDelay(time.Hour))
			}
			time.Sleep(moment)
			q.Refused(q.App, "CONSUMER.RETRY.JOBS.pool", `{"sequence":2}`, 10025)
			q.retryNow(`{"seq":4}`, 0)
			q.retryNow(`{"seq":99}`, 0)
			q.retryNow(`{"seq":2}`, 1)
			w.takeAll("b2#2")
			q.retryNow("", 2)
			killedRunner.happen(q)
			q.expect(bySequence(w.fetch(5, time.Second)), "a1#2 c3#2")
		}
		q.Refused(q.App, "CONSUMER.RETRY.JOBS.none", nil, 10014)
		q.Refused(q.As(t, "app2", 1), "CONSUMER.RETRY.JOBS.pool", nil, 10059)
	})
}

// TestReasonsOfNaks finds the reasons in the list of pending jobs, and then in the dead letter.
func TestReasonsOfNaks(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWorkQueue(t)
		for _, options := range []string{"", "worker_in_flight=1", "dead_letter=DEAD.x"} {
			q.recreate(jetstream.ConsumerConfig{MaxDeliver: 3}, options)
			q.add("a")
			w := q.worker("w", 0)
			q.must(w.Publish(w.take("a1")[0].Reply(), []byte("-NAK no\r\nroute")))
			q.must(w.Publish(w.take("a1#2")[0].Reply(), []byte(`-NAK {"delay":1000000000,"reason":"Müller"}`)))
			w.takeAll("")
			plannedMove.happen(q)
			var got []string
			for _, a := range q.pending(nil).Messages[0].Attempts {
				got = append(got, fmt.Sprint(a.Delivery, " ", a.Ended))
			}
			if text := strings.Join(got, ", "); text != "1 nak: no  route, 2 nak: Müller" {
				t.Errorf("%q: the attempts are %q", options, text)
			}
			q.nak(q.expect(w.fetch(1, 2*time.Second), "a1#3")...)
			time.Sleep(time.Second)
		}
		dead, err := q.JS.Stream(q.Ctx, "DEAD")
		q.must(err)
		letter, err := dead.GetMsg(q.Ctx, 1)
		q.must(err)
		if got := letter.Header.Values("Weir-Dead-Attempt"); len(got) != 3 || !strings.Contains(got[1], `"ended":"nak: M\u00fcller"`) {
			t.Errorf("the letter has the attempts %q", got)
		}
	})
}
