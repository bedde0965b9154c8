package main

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// The test gives the answers of each release in the name of n1. A server calls an upgrade finished
// if the cluster has its own format, whatever the other servers run.
func TestUpgradeWhileReleasesDiffer(t *testing.T) {
	withContexts(t)
	virtualtest.Run(t, func(t *testing.T) {
		d := newDesk(t)
		startAt(t, "n1", 4222)
		nc, err := nats.Connect(localAddress, nats.SetCustomDialer(virtualtest.StockDialer(t)), nats.SkipHostLookup())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		for i, c := range []struct{ own, other, want string }{
			{base.OldestPeer, base.Version, "is not finished. The servers can go back to " + base.OldestPeer},
			{base.OldestPeer, "", "Some servers do not answer"},
			{base.OldestPeer, base.OldestPeer, "All servers run " + base.OldestPeer + ". They cannot go back to a release before it"},
			{base.Version, base.OldestPeer, "The cluster runs different releases"},
		} {
			answer := base.JSON(api.Upgrade{Finished: true, Servers: []api.UpgradeServer{{Name: "n1", Release: c.own}, {Name: "n2", Release: c.other}}})
			prefix := fmt.Sprint("played", i)
			_, err := nc.Subscribe(prefix+".>", func(m *nats.Msg) {
				if err := m.Respond(answer); err != nil {
					t.Error(err)
				}
			})
			if err != nil || nc.Flush() != nil {
				t.Fatal("the test cannot subscribe: ", err)
			}
			d.saveContext("played", settings{"url": localAddress, "jetstream_api_prefix": prefix})
			status, out := d.run("upgrade --context played")
			expectOutput(t, status, oneLine(out), 0, c.want)
			if c.other == base.Version {
				d.want("upgrade finish --context played", 1, `"n1" runs Weir `+base.OldestPeer+"; upgrade it first")
			} else {
				d.want("upgrade finish --json --context played", 0, string(answer))
			}
		}
	})
}
