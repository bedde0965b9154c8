package jsroute

import (
	"slices"
	"testing"
	"testing/synctest"

	"weir/internal/base"
	"weir/internal/jetstream/jsroute/routetest"
)

// TestRelayAnswersForLostNode: clients of a server without JetStream hear as well when the node is
// lost where their pulls wait, and their last acks go to another one.
func TestRelayAnswersForLostNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		relay := NewRelay(routetest.Self, Config{
			Router: w.cfg.Router, Accounts: w.cfg.Accounts, Links: w.cluster, Clock: base.SystemClock, Logger: base.NopLogger{},
			RepeatOf: repeatOf,
		})
		relay.PeerUp(2, "", false)
		relay.PeerUp(3, "", false)
		for _, r := range []Request{
			{Subject: pullSubject, Reply: "inbox", Body: []byte(`{"batch":5,"expires":60000000000}`)},
			{Subject: "$JS.ACK.S.C.1.8.8.0.0", Reply: "confirm"},
		} {
			r.Account, r.Origin = "A", routetest.Self
			relay.send(&r, 2)
		}
		relay.PeerDown(2)
		relay.RequestsLost(2)
		w.expect("the pull", 408)
		var to []base.NodeID
		for _, f := range w.cluster.Sent() {
			to = append(to, f.To)
		}
		if !slices.Equal(to, []base.NodeID{2, 2, 3}) {
			t.Errorf("requests went to nodes %v", to)
		}
	})
}
