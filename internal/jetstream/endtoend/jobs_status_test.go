package endtoend

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
)

// pending requests a page of the consumer's pending messages.
func (q *jobQueue) pending(request any) *api.ConsumerPendingResponse {
	q.t.Helper()
	doc := new(api.ConsumerPendingResponse)
	q.Must(q.App, "CONSUMER.PENDING.JOBS.pool", request).Into(q.t, doc)
	return doc
}

// TestPendingJobs checks who holds each message since when, and when it is due, wherever the
// consumer runs.
func TestPendingJobs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "retry_after=0s,10m")
		q.add("a b c d e")
		w, other := q.worker("w", 1), q.worker("other", 2)
		held := w.take("a1 b2 c3 d4")
		time.Sleep(time.Second)
		q.must(held[0].InProgress())
		progress := q.nak(held[1:3]...)
		time.Sleep(moment)
		again := other.take("b2#2 c3#2")
		time.Sleep(time.Second)
		failed := q.nak(again[1], held[3])
		time.Sleep(moment)
		near := func(what string, got *time.Time, want time.Time, late time.Duration) {
			t.Helper()
			if got == nil || got.Before(want.Add(-moment)) || got.After(want.Add(late+moment)) {
				t.Errorf("%s: %v, want %v", what, got, want)
			}
		}
		for moves := range 3 {
			list := q.pending(nil).Messages
			var got []string
			for _, m := range list {
				got = append(got, fmt.Sprint(m.Seq, " ", m.Subject, " ", m.Deliveries, " ", m.State))
				if m.Client != nil {
					got = append(got, m.Client.Name+"@"+m.Client.Server)
				}
			}
			const want = "1 JOBS.a 1 in_flight, w@n2, 2 JOBS.b 2 in_flight, other@n3, 3 JOBS.c 2 retry, 4 JOBS.d 1 due"
			if text := strings.Join(got, ", "); text != want {
				t.Fatalf("pending: %s, want %s", text, want)
			}
			if moves == 0 { // The next runner knows only the time of the "in progress".
				near("delivery of 1", list[0].Delivered, held[0].at, 0)
			}
			near("1 is due", list[0].Due, progress.Add(time.Hour), 0)
			near("delivery of 2", list[1].Delivered, again[0].at, 0)
			near("2 is due", list[1].Due, again[0].at.Add(time.Hour), 0)
			near("3 is due", list[2].Due, failed.Add(10*time.Minute), time.Minute)
			time.Sleep(time.Second)
			plannedMove.happen(q)
			time.Sleep(moment)
		}
	})
}

// TestPagesOfPendingJobs lists the pending messages of a consumer without options.
func TestPagesOfPendingJobs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const n = 1100
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{MaxAckPending: -1}, "")
		if doc := q.pending(nil); doc.Messages == nil || len(doc.Messages) != 0 {
			t.Errorf("answer %+v, want an empty list", doc)
		}
		q.add(fmt.Sprint("a*", n))
		q.ack(q.worker("w", 1).fetch(n, time.Second)[1])
		for request, want := range map[string]string{
			"":                            "100 from 1, next 102",
			`{"from_seq":2,"limit":3}`:    "3 from 3, next 6",
			`{"limit":5000}`:              "1000 from 1, next 1002",
			`{"from_seq":1099,"limit":2}`: "2 from 1099, next 0",
		} {
			doc := q.pending(request)
			if got := fmt.Sprintf("%d from %d, next %d", len(doc.Messages), doc.Messages[0].Seq, doc.Next); got != want || doc.Total != n-1 {
				t.Errorf("%s: %s of %d, want %s", request, got, doc.Total, want)
			}
		}
		q.Refused(q.App, "CONSUMER.PENDING.JOBS.pool", `{"limit":"all"}`, 10025)
		q.Refused(q.App, "CONSUMER.PENDING.JOBS.none", nil, 10014)
		q.Refused(q.App, "CONSUMER.PENDING.NONE.pool", nil, 10059)
		q.Refused(q.As(t, "app2", 1), "CONSUMER.PENDING.JOBS.pool", nil, 10059)
	})
}

// TestLargestTenants checks that consumer info, the list of consumers and /consumerz name the ten
// tenants with the largest backlogs, whatever text their names have.
func TestLargestTenants(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "fair_by=header:Key")
		names := []string{"small", "smaller", "a b", `"x", 5`, "\x1b[2J", "é", "*", "a.>", "A B", `\`, "\xff", strings.Repeat("long", 100)}
		var want []api.Backlog
		for i, name := range names {
			q.add(fmt.Sprint("a*", i+1), "Key="+name)
			want = slices.Insert(want, 0, api.Backlog{Name: strings.ToValidUTF8(name[:min(len(name), 256)], "\uFFFD"), Messages: uint64(i + 1)})
		}
		time.Sleep(moment)
		var list struct{ Consumers []api.ConsumerInfo }
		q.Must(q.App, "CONSUMER.LIST.JOBS", nil).Into(t, &list)
		z, err := q.Servers[q.runner()].Monitor().Consumerz(monitor.ConsumerzOptions{})
		q.must(err)
		for _, j := range []*api.ConsumerJobs{q.info().Jobs, list.Consumers[0].Jobs, z.Consumers[0].Jobs} {
			if j.TenantsWaiting != len(names) || !slices.Equal(j.Tenants, want[:10]) {
				t.Errorf("%d tenants wait, the largest are %+v", j.TenantsWaiting, j.Tenants)
			}
		}
		if text := q.info().Config.Metadata["weir.status.largest_tenants"]; !strings.Contains(text, `"\x1b[2J" 5`) {
			t.Errorf("metadata %q", text)
		}
	})
}

// TestRateIsNoProblem checks that a consumer with a backlog is not reported as stalled while it
// keeps to a low rate.
func TestRateIsNoProblem(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{MaxAckPending: 1, AckWait: time.Second}, "rate=1/m")
		q.add("a*10")
		q.worker("w", 1).handle(func(d delivery) { d.Ack() })
		m := q.Servers[q.runner()].Monitor()
		for range 13 {
			time.Sleep(10 * time.Second)
			if list := m.Problemz(monitor.ProblemzOptions{}).Problems; len(list) > 0 {
				t.Fatalf("problems %+v", list)
			}
		}
		q.counts(7, 0, 0)
		q.heldBack(api.HeldByRate)
	})
}
