package browser

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// TestServerIsReplaced follows the repair of a stream whose server stays offline. Afterwards that
// server no longer holds up a rolling restart.
func TestServerIsReplaced(t *testing.T) {
	c := startSpec(t, procs.Spec{Nodes: 4, JetStream: `replace_offline_after: "45s"`, Extra: accounts})
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "ORDERS", Replicas: 3}, 5)
	s, err := js.Stream(t.Context(), "ORDERS")
	if err != nil {
		t.Fatal(err)
	}
	group := s.CachedInfo().Cluster
	lost := group.Replicas[0].Name
	p := open(t, c.Named(group.Leader), 1440)
	p.login("sys")
	c.Named(lost).Kill()
	p.wait(".notes", lost+" is replaced in")
	p.atBothWidths("repair-announced")
	p.visit("#/servers", "Servers")
	p.wait("td .tag.warn", "offline and replaced")
	p.atBothWidths("repair-done")
	p.visit("#/events", "Events")
	p.wait(".events", "A replica of the stream ORDERS has moved from "+lost)
	p.atBothWidths("repair-events")
	p.visit("#/restart?since=9999999999999", "Rolling restart")
	p.wait(".step h2", "Restart n")
}
