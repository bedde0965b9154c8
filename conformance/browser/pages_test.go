package browser

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
)

// visited is the address of a page with a part of its title.
type visited struct{ address, title string }

var allPages = []visited{
	{"#/", "Overview"},
	{"#/login", "Log in"},
	{"#/servers", "Servers"},
	{"#/servers/n1", "n1"},
	{"#/servers/n1?tab=links", "n1"},
	{"#/servers/n1?tab=details", "n1"},
	{"#/streams", "Streams"},
	{"#/streams/APP/ORDERS", "ORDERS"},
	{"#/streams/APP/ORDERS?tab=subjects", "ORDERS"},
	{"#/streams/APP/ORDERS?tab=replicas", "ORDERS"},
	{"#/streams/APP/ORDERS?tab=configuration", "ORDERS"},
	{"#/messages/APP/ORDERS", "ORDERS / Messages"},
	{"#/messages/APP/ORDERS?seq=7", "ORDERS / Messages"},
	{"#/consumers", "Consumers"},
	{"#/consumers/APP/ORDERS/billing", "billing"},
	{"#/queues", "Queues"},
	{"#/queues/APP/ORDERS/billing", "ORDERS / billing"},
	{"#/queues/APP/ORDERS/invoices?tab=dead", "ORDERS / invoices"},
	{"#/letters", "Dead letters"},
	{"#/letters/APP/ORDERS/invoices", "invoices"},
	{"#/kv", "Key-value"},
	{"#/kv/APP/settings", "settings"},
	{"#/kv/APP/settings?key=shop.open", "settings"},
	{"#/objects", "Objects"},
	{"#/objects/APP/files", "files"},
	{"#/restart", "Rolling restart"},
	{"#/restart?since=1", "Rolling restart"},
	{"#/restart?since=9999999999999", "Rolling restart"},
	{"#/clients", "Clients"},
	{"#/find?text=ORD", "Find"},
	{"#/accounts", "Accounts"},
	{"#/accounts/APP", "APP"},
	{"#/clients?account=APP&columns=all", "Clients"},
	{"#/backups", "Backups"},
	{"#/events", "Events"},
	{"#/no-such-page", "Not found"},
}

// pictureName turns the address of a page into a file name.
func pictureName(address string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune("#/?=", r) {
			return '-'
		}
		return r
	}, address)
}

// settled waits until a page has received all its data.
func (p *tab) settled() {
	p.t.Helper()
	p.until("wait for the answers", `!/Loading…|Searching…/.test(document.querySelector("main").innerText)`)
}

// TestPagesFitAPhone looks for anything that is wider than a small phone.
func TestPagesFitAPhone(t *testing.T) {
	c := startExample(t)
	addStores(t, c)
	p := open(t, c.Nodes[0], 360)
	p.login("app")
	p.login("sys")
	for _, at := range allPages {
		p.visit(at.address, at.title)
		p.settled()
		p.shoot("phone-" + pictureName(at.address))
		if problem := read[string](p, `document.querySelector("main .problem")?.innerText ?? ""`); problem != "" {
			t.Errorf("%s says: %s", at.address, problem)
		}
		if wide := read[int](p, "document.documentElement.scrollWidth"); wide != 360 {
			t.Errorf("%s is %d pixels wide on a phone of 360", at.address, wide)
		}
		if read[bool](p, `document.querySelector("main :is(script, img, iframe)") !== null`) {
			t.Errorf("%s has elements that strangers wrote", at.address)
		}
	}
}

// TestPagesAreAccessible runs axe-core on each page, in light and dark. AXE is the path of its
// axe.min.js.
func TestPagesAreAccessible(t *testing.T) {
	file := os.Getenv("AXE")
	if file == "" {
		t.Skip("AXE does not say where axe.min.js of the npm package axe-core is")
	}
	axe, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	c := startExample(t)
	addStores(t, c)
	for _, scheme := range []string{"light", "dark"} {
		p := open(t, c.Nodes[0], 1200)
		p.prefer(scheme)
		p.login("app")
		p.login("sys")
		read[bool](p, string(axe)+"; true")
		for _, at := range allPages {
			p.visit(at.address, at.title)
			p.settled()
			p.shoot(scheme + "-" + pictureName(at.address))
			for _, f := range p.axe() {
				t.Errorf("%s, %s: %s", at.address, scheme, f)
			}
		}
	}
}

// axe returns the accessibility violations that axe-core finds on the page.
func (p *tab) axe() (findings []string) {
	p.t.Helper()
	text := read[string](p, `axe.run().then((r) => JSON.stringify(r.violations.map((v) => ({ id: v.id, help: v.help,
		nodes: v.nodes.map((n) => n.html + " " + n.failureSummary) }))))`)
	var found []struct {
		ID, Help string
		Nodes    []string
	}
	if err := json.Unmarshal([]byte(text), &found); err != nil {
		p.t.Fatal(err)
	}
	for _, f := range found {
		findings = append(findings, fmt.Sprintf("%s: %s: %s", f.ID, f.Help, f.Nodes[0]))
	}
	return findings
}
