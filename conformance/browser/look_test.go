package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// TestFailingBackupsAreAWarningEverywhere also checks that they leave the streams healthy.
func TestFailingBackupsAreAWarningEverywhere(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backups")
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, 1, accounts+fmt.Sprintf("backups { to: %q, every: 10s }\n", dir))
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "ORDERS"}, 5)
	p := open(t, c.Nodes[0], 1440)
	p.login("app")
	p.wait(".causes .warn", "is not backed up")
	p.wait(".menu a[href='#/backups'] .warn", "1")
	p.visit("#/backups", "Backups")
	p.wait("td .tag.warn", "backups fail")
	p.atBothWidths("backups-fail")
	p.visit("#/streams", "Streams")
	p.wait("td .tag.ok", "healthy")
}

// TestRulesOfTheLook calls the functions that choose ticks, counts and colours.
func TestRulesOfTheLook(t *testing.T) {
	p := open(t, startCluster(t, 1, accounts).Nodes[0], 1200)
	const growing = `num_pending: 90, num_ack_pending: 1, oldest_age: 6e10, rates: { acked: 1, given_up: 0, backlog: 2 }`
	const group = `{ severity: "warning", count: 2, problems: [{ kind: "k", server: "n1" }, { kind: "k", server: "n2" }] }`
	for _, c := range []struct{ module, call, want string }{
		{"lib/graph", "valueTicks(0)", "0 1"},
		{"lib/graph", "valueTicks(37)", "0 10 20 30 40"},
		{"lib/graph", "valueTicks(4100)", "0 2000 4000 6000"},
		{"lib/graph", "byteTicks(37e6).map((n) => n / 2 ** 20)", "0 10 20 30 40"},
		{"lib/graph", "timeTicks(21 * 60000, 81 * 60000).map((t) => t / 60000)", "30 45 60 75"},
		{"lib/graph", "timeTicks(7000, 307000).map((t) => t / 60000)", "1 2 3 4 5"},
		{"data/problems", "troublesByPage([" + group + "," + group + "]).servers", "2 warn"},
		{"data/consumerstate", `outlook({ state: "active", ` + growing + `})`, "For now its backlog grows by 2/s idle"},
		{"data/consumerstate", `outlook({ state: "falling_behind", problem: { severity: "warning" }, ` + growing + `})`, "No: its backlog grows by 2/s warn"},
	} {
		if got := read[string](p, fmt.Sprintf(`import("./%s.js").then((m) => Object.values(m.%s).join(" "))`, c.module, c.call)); got != c.want {
			t.Errorf("%s: %s, want %s", c.call, got, c.want)
		}
	}
}

// TestAccountAndItsClientsOnAPhone goes from the menu to an account that is near its limit of
// connections, and on to its clients.
func TestAccountAndItsClientsOnAPhone(t *testing.T) {
	c := startCluster(t, 1, `accounts {
		APP { jetstream { max_file: 5MB }, limits { max_connections: 50 }, users: [ { user: app, password: pw } ] }
		OTHER { limits { max_connections: 7 } }
	}`)
	for range 44 {
		connect(t, c.Nodes[0], "app")
	}
	p := open(t, c.Nodes[0], 390)
	p.login("app")
	p.do("open the menu", click(".menu > button"))
	p.until("all pages are in sight", `Array.from(document.querySelectorAll(".menu li a"), (a) => a.getBoundingClientRect()).every((r) => r.width > 0 && r.right <= 390 && r.bottom < 600)`)
	p.shoot("menu-phone")
	p.do("go to the accounts", click(".menu a[href='#/accounts']"))
	p.wait("tr:has(.tag.warn)", "45 of 50")
	p.do("open the account", click("td a"))
	p.wait(".card", "0 B of 5 MiB")
	p.do("show its clients", click("main a[href^='#/clients']"))
	p.wait("main nav", "1 to 15 of 44")
	if high := read[int](p, "document.documentElement.scrollHeight"); high > 1800 {
		t.Errorf("the clients take %d pixels", high)
	}
	const hasLibrary = `document.querySelector("td[data-title=Library]").checkVisibility()`
	p.until("minor columns are hidden", "!"+hasLibrary)
	p.do("show all columns", click(".head button"))
	p.until("minor columns are shown", hasLibrary)
	p.visit("#/accounts/OTHER", "OTHER")
	p.wait("main", "There is no such account, or you are not logged in to it")
}

// TestRangeOfGraphs gives a server's page an hour of history, whose peak is ten minutes old.
func TestRangeOfGraphs(t *testing.T) {
	p := open(t, startCluster(t, 1, accounts).Nodes[0], 1440)
	read[bool](p, `const send = fetch, at = Array.from({ length: 360 }, (_, i) => Date.now() - (359 - i) * 10000);
		window.fetch = async (path, request) => {
			const answer = await send(path, request);
			if (!path.endsWith("historyz")) return answer;
			const names = ["cpu", "mem", "connections", "storage", "in_client_msgs", "out_client_msgs", "in_client_bytes", "out_client_bytes"];
			return Response.json({ ...await answer.json(), at, values: Object.fromEntries(names.map((name) => [name, at.map((_, i) => i === 300 ? 80 : 7)])) });
		}; true`)
	p.visit("#/servers/n1", "n1")
	p.wait("figure[aria-label=Clients]", "highest 80")
	p.do("choose five minutes", click(".range [value='5m']"))
	p.wait("figure[aria-label=Clients]", "highest 7")
	if got := read[string](p, "location.hash"); got != "#/servers/n1?range=5m" {
		t.Error(got)
	}
}
