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
		for i, c := range []struct{ name, own, other, backTo, want string }{
			{"n1", "0.9.0", base.Version, "", "is not finished. The servers can go back to 0.9.0"},
			{"n1", "0.8.0", "0.7.0", "0.7.0", "different releases. The servers can still go back to 0.7.0"},
			{"n1", "0.7.0", "0.8.0", "", "different releases. The servers can still go back to 0.7.0"},
			{"n1", "0.6.0", "0.8.0", "", "different releases. The servers can still go back to 0.6.0"},
			{"n1", "0.7.0", "", "", "do not answer. The servers can still go back to 0.7.0"},
			{"n1", "0.7.0", "0.7.0", "", "All servers run 0.7.0. They cannot go back to a release before it"},
			{"hub", "0.7.0", "0.8.0", "", "different releases. To see how far"},
		} {
			answer := base.JSON(api.Upgrade{Finished: true, BackTo: c.backTo, Servers: []api.UpgradeServer{{Name: c.name, Release: c.own}, {Name: "n2", Release: c.other}}})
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
				d.want("upgrade finish --context played", 1, `"n1" runs Weir 0.9.0; upgrade it first`)
			} else {
				d.want("upgrade finish --json --context played", 0, string(answer))
			}
		}
	})
}
