package runner

import (
	"fmt"
	"testing"

	"weir/internal/protocol/api"
)

var byTenant = api.ConsumerConfig{AckPolicy: api.AckExplicit, Metadata: map[string]string{"weir.fair_by": "subject"}}

// TestTooManyTenants lowers the limit of backlogs to two. The third tenant waits in the order of
// the stream until one of the others has no backlog.
func TestTooManyTenants(t *testing.T) {
	bubble(t, byTenant, func(w *world) {
		w.settle()
		w.run.sharing.maxBacklogs = 2
		for _, tenant := range []string{"a", "a", "a", "b", "b", "c"} {
			w.publish(tenant, "x")
		}
		if held := w.run.Status().HeldBack; held != api.HeldByTooManyTenants {
			t.Errorf("held back by %q", held)
		}
		got := ""
		w.onMsg = func(_, ack string) { got += w.store.list[seqOf(ack)-1].Subject }
		for range 6 {
			w.pull("in", "1")
		}
		if got != "ababca" {
			t.Errorf("the tenants were served as %s", got)
		}
	})
}

func seqOf(ack string) uint64 {
	a, _ := ParseAckTokens(ack[len("$JS.ACK.S.C."):])
	return a.Stream
}

// TestBacklogIsReadOnce moves a consumer whose tenants have a backlog by header. The next runner
// reads nothing to serve a tenant behind it, and at most twice to deliver all of it.
func TestBacklogIsReadOnce(t *testing.T) {
	const n = 6000
	cfg := api.ConsumerConfig{AckPolicy: api.AckExplicit, Metadata: map[string]string{"weir.priority_by": "header:P", "weir.priorities": "high", "weir.fair_by": "subject"}}
	bubble(t, cfg, func(w *world) {
		w.settle()
		for i := range n {
			w.store.add(fmt.Sprint("t", i%50), "x")
		}
		w.store.list[w.store.add("late", "x")-1].Header = []byte("NATS/1.0\r\nP: high\r\n\r\n")
		w.run.Stored()
		w.after(lazyPositionInterval)
		var got []uint64
		w.onMsg = func(_, ack string) { got = append(got, seqOf(ack)) }
		w.store.looked = 0
		w.takeOver()
		w.pull("in", "1")
		if len(got) != 1 || got[0] != n+1 || w.store.looked > 5 {
			t.Fatalf("got %v after %d reads", got, w.store.looked)
		}
		w.pull("in", fmt.Sprint(n))
		if len(got) != n+1 || w.store.looked > 3*n {
			t.Errorf("got %d messages after %d reads", len(got), w.store.looked)
		}
	})
}

// TestAckOfLostTurn loses a runner whose delivery is not committed. The next runner will
// deliver the message again, so it must not confirm the ack.
func TestAckOfLostTurn(t *testing.T) {
	bubble(t, byTenant, func(w *world) {
		w.publish("a", "1", "2")
		w.publish("b", "3")
		w.pull("in", "2")
		w.set(func() { w.stalled = true })
		w.pull("in", "1")
		w.want("0 in a 1.1.1.T.2 1", "0 in b 1.3.2.T.1 3", "0 in a 1.2.3.T.0 2")
		w.takeOver()
		w.set(func() { w.stalled = false })
		w.ack(1, 2, 3, "+ACK", "lost")
		w.ack(1, 3, 2, "+ACK", "known")
		w.pull("in", "1")
		w.want("0 known  ", "0 in a 1.2.3.T.0 2")
	})
}

// TestDeletedBacklog deletes the messages of one tenant, some of which its queue has forgotten. The
// tenant's backlog ends although no client pulls.
func TestDeletedBacklog(t *testing.T) {
	bubble(t, byTenant, func(w *world) {
		w.settle()
		w.run.keys.maxSeqs = 1
		for range 3 * minKeySeqs {
			w.publish("a", "x")
			w.publish("b", "x")
		}
		for seq := uint64(2); seq <= 6*minKeySeqs; seq += 2 {
			w.store.remove(seq)
		}
		w.run.Stored()
		w.after(prunePause + lazyPositionInterval)
		if b := w.state.Backlog(); b.Tenants != 1 || w.state.NumPassedOver() != 3*minKeySeqs {
			t.Errorf("backlog %+v", b)
		}
	})
}

// TestWiderFilterFindsTenant widens the filter of a work queue's consumer. A tenant whose message
// the consumer had passed has a backlog then.
func TestWiderFilterFindsTenant(t *testing.T) {
	cfg := byTenant
	cfg.FilterSubjects = []string{"a", "b"}
	bubble(t, cfg, func(w *world) {
		for _, tenant := range []string{"a", "a", "c", "b"} {
			w.publish(tenant, "x")
		}
		w.pull("in", "2")
		w.after(lazyPositionInterval)
		wider := w.cfg
		wider.FilterSubjects = []string{"a", "b", "c"}
		w.set(func() {
			w.state.Update(wider, true)
			w.state.Refiltered, w.isWorkQueue = 4, true
		})
		w.takeOver()
		w.lines()
		if n := w.sentOf(9); n != 2 {
			t.Errorf("%d messages are delivered, want those of a and c", n)
		}
	})
}
