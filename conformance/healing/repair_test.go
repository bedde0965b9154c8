package healing

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/workload"
)

// TestThreeOfFiveDie kills the leader of the busy stream three times.
func TestThreeOfFiveDie(t *testing.T) {
	c := start(t, 5, `replace_offline_after: "2s"`)
	c.addStreams(10, jetstream.FileStorage, 4)
	c.addStreams(2, jetstream.MemoryStorage, 4)
	for death := range 3 {
		c.untilWhole()
		victim := workload.LeaderOf(c.ctx, t, c.Cluster, c.js, "WORK")
		c.publishers.NextPhase()
		victim.Kill()
		c.untilStatusSays([]string{
			"Other servers have taken over its replicas", // four voters would need three, as five do
			"are offline and were replaced",
			"13 replicas of " + victim.Name + " cannot be replaced",
		}[death])
	}
	c.finish()
	c.checkWaits()
}

// TestAllServersAreReplaced waits for nothing but weir status --can-stop before each kill.
func TestAllServersAreReplaced(t *testing.T) {
	c := start(t, 3, `replace_offline_after: "2s"`)
	c.addStreams(10, jetstream.FileStorage, 4)
	c.addStreams(2, jetstream.MemoryStorage, 4)
	for _, old := range slices.Clone(c.Nodes) {
		c.publishers.NextPhase()
		c.join()
		c.untilCanStop(old)
		old.Kill()
	}
	c.untilWhole()
	c.untilStatusSays("Servers n1, n2 and n3 are offline and were replaced")
	c.finish()
	c.checkWaits()
}

// TestReplacedServerReturns starts a server with its disk after others have got its replicas.
func TestReplacedServerReturns(t *testing.T) {
	c := start(t, 4, `replace_offline_after: "2s"`)
	c.addStreams(8, jetstream.FileStorage, 4)
	c.publishers.NextPhase()
	n1 := c.Nodes[0]
	n1.Kill()
	c.untilStatusSays("Server n1 is offline and was replaced")
	before := c.untilWhole()
	c.must(n1.Start())
	c.must(n1.Ready(c.ctx))
	c.untilStatusSays("nothing needs attention on 4 servers")
	if after := c.untilWhole(); !maps.Equal(before.servers, after.servers) {
		t.Errorf("streams were on %v, and are on %v", before.servers, after.servers)
	}
	c.finish()
	c.checkWaits()
}

func TestMaintenanceMovesNothing(t *testing.T) {
	const longer = 8 * time.Second // than replace_offline_after
	c := start(t, 4, `replace_offline_after: "5s"`)
	c.addStreams(8, jetstream.FileStorage, 4)
	before := c.untilWhole()
	check := func(what string) {
		t.Helper()
		c.must(c.Ready(c.ctx))
		if after := c.untilWhole(); !maps.Equal(before.servers, after.servers) || c.moves() > 0 {
			t.Fatalf("%d moves after %s; streams were on %v, and are on %v", c.moves(), what, before.servers, after.servers)
		}
	}
	c.publishers.NextPhase()
	for _, n := range c.Nodes {
		c.untilCanStop(n)
		c.must(n.Stop(c.ctx))
		c.must(n.Start())
	}
	check("a rolling restart")
	c.checkWaits()

	c.Kill()
	c.pass(longer)
	c.must(c.Start(c.ctx))
	c.pass(longer)
	check("a restart of all")

	n1 := c.Nodes[0]
	hold := func(flags ...string) {
		if out, err := c.weir(append([]string{"hold", n1.Name}, flags...)...); err != nil {
			t.Fatal(out)
		}
	}
	hold("--for", "1h")
	n1.Kill()
	c.pass(longer)
	c.untilStatusSays("n1 is not replaced: it is on hold")
	c.must(n1.Start())
	check("a hold")

	n1.Kill()
	hold("--end")
	c.untilWhole()
	if c.moves() == 0 {
		t.Error("the logs show no move after the end of the hold")
	}
	c.finish()
}
