package browser

import (
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// TestRateFindsTheClientThatFloods has a client that has published much and is idle now, and one
// that has published less and continues.
func TestRateFindsTheClientThatFloods(t *testing.T) {
	c := startCluster(t, 1, accounts)
	publish := func(nc *nats.Conn, n int) {
		for range n {
			if err := nc.Publish("jobs", nil); err != nil {
				t.Error(err)
				return
			}
		}
	}
	named := func(name string) *nats.Conn {
		nc, err := nats.Connect(c.Nodes[0].URL(), nats.UserInfo("app", "pw"), nats.Name(name), nats.Timeout(waitLimit))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		return nc
	}
	veteran, flooder := named("veteran"), named("flooder")
	publish(veteran, 300_000)
	var flooding sync.WaitGroup
	flooding.Go(func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				publish(flooder, 20)
			case <-t.Context().Done():
				return
			}
		}
	})
	t.Cleanup(flooding.Wait)

	p := open(t, c.Nodes[0], 1440)
	p.login("app")
	p.visit("#/clients?sort=msgs_from", "Clients")
	p.wait("tbody tr:first-child", "veteran")
	p.visit("#/clients?sort=rate", "Clients")
	p.until("wait for the rates", `(() => {
		const rows = Array.from(document.querySelectorAll("tbody tr"), (row) => [row.cells[0].innerText, row.querySelector("[data-title='Publish rate']").innerText]);
		return rows.length === 2 && rows[0][0] === "flooder" && parseInt(rows[0][1]) > 0 && rows[1][1] === "0/s";
	})()`)
	p.atBothWidths("clients-by-rate")
}
