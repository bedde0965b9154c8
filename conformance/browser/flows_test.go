package browser

import (
	"strings"
	"testing"
	"time"
)

// TestParentShowsWhatItWaitsFor goes from the list of queues to the dead child of a parent.
func TestParentShowsWhatItWaitsFor(t *testing.T) {
	c := startCluster(t, 1, accounts)
	nc, js := connect(t, c.Nodes[0], "app")
	ask := func(verb, body string) {
		t.Helper()
		m, err := nc.Request("$JS.API.JOB."+verb+".QUEUE_mail.workers", []byte(body), time.Minute)
		if err != nil || strings.Contains(string(m.Data), `"error"`) {
			t.Fatalf("%s: %v, %v", verb, m, err)
		}
	}
	ask("ADMIN.DECLARE", "{}")
	ask("USE.DEAD", `{"start":true}`)
	ask("USE.FLOW", `{"id":"the-flow-of-this-test","job":{"kind":"report","data":0,"children":[{"kind":"cut","data":1},{"kind":"cut","data":2}]}}`)
	workers, err := js.Consumer(t.Context(), "QUEUE_mail", "workers")
	if err != nil {
		t.Fatal(err)
	}
	child, err := workers.Next()
	if err == nil {
		err = child.TermWithReason("no codec")
	}
	if err != nil {
		t.Fatal(err)
	}
	p := open(t, c.Nodes[0], 1440)
	p.login("app")
	p.visit("#/queues", "Queues")
	p.wait(".queues", "For children")
	p.until("only the queue is listed", `document.querySelectorAll(".queues tbody tr").length === 1`)
	p.visit("#/consumers/APP/DEAD_mail/dead-handlers", "dead-handlers")
	p.wait("main", "Ack policy")
	p.visit("#/consumers/APP/QUEUE_mail/workers", "mail")
	p.wait(".totals", "0 done, 1 dead")
	p.do("open the parents", click(".counts a[href$='waiting_for_children']"))
	p.wait("table[aria-label=Jobs]", "report")
	p.shoot("parents")
	p.do("open the parent", click("table[aria-label=Jobs] a"))
	p.wait("main .tag.bad", "dead")
	p.wait("main", "no codec")
	p.shoot("children")
	p.wantAccessible()
}
