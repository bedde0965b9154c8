package browser

import "testing"

// TestPurgeAsksForTheName purges a stream. The user must allow changes and type the stream's name
// first.
func TestPurgeAsksForTheName(t *testing.T) {
	c := startExample(t)
	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	p.visit("#/events", "Events")
	p.wait("main", "The stream ORDERS was created") // an event from before the page was opened
	p.visit("#/streams/APP/ORDERS", "ORDERS")
	p.wait("main", "20 of 100")
	p.press("Purge")
	p.wait(".confirm", "The console is read-only")
	p.do("allow changes", click(".confirm button.main"))
	p.wait(".top", "Changes until")
	p.wait(".loss", "This deletes 20 messages of ORDERS")
	if read[string](p, `String(document.querySelector(".confirm button[type=submit]").disabled)`) != "true" {
		t.Error("the messages can be removed without typing the stream's name")
	}
	p.shoot("purge")
	p.do("type the name", typeInto(".typed input", "ORDERS\r"))
	p.wait("main", "0 of 100")
}
