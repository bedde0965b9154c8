package browser

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// TestFindAndPublishMessages searches by text, publishes the message that it found again, and
// follows the live tail.
func TestFindAndPublishMessages(t *testing.T) {
	c := startExample(t)
	_, js := connect(t, c.Nodes[0], "app")
	if _, err := js.Publish(t.Context(), "ORDERS.late", []byte(`{"order":"needle"}`), jetstream.WithMsgID("once")); err != nil {
		t.Fatal(err)
	}
	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	p.visit("#/messages/APP/ORDERS", "ORDERS / Messages")
	p.wait("[role=status]", "searched 21 of 21")
	p.do("search", typeInto("[name=text]", "NEEDLE\r"))
	p.until("wait for the only message", `document.querySelectorAll("tbody tr").length === 1 && location.hash.includes("text=NEEDLE")`)
	p.do("open it", click("tbody button"))
	p.wait(".message pre", `"order": "needle"`)
	p.until("the address names it", `location.hash.includes("seq=21")`)

	p.do("publish again", click(".message .action"), click(".confirm button.main"))
	p.wait(".confirm label", "Payload")
	p.do("publish", click(".confirm button.main"))
	p.wait("dialog [role=status]", "Stored in ORDERS as message 22")
	p.do("close", click(".confirm button.main"))

	p.visit("#/messages/APP/ORDERS?tail=on&text=fresh", "ORDERS / Messages")
	p.wait("main", "New messages appear here")
	if _, err := js.Publish(t.Context(), "ORDERS.late", []byte("a fresh one")); err != nil {
		t.Fatal(err)
	}
	p.wait("td", "a fresh one")
	p.shoot("messages-tail")
}

// TestSearchSeesTheLastMessage opens the list of messages right after a publish. Another page has
// just asked for the stream's state, and the server shares such answers for a second.
func TestSearchSeesTheLastMessage(t *testing.T) {
	c := startCluster(t, 1, accounts)
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "ORDERS"}, 1)
	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	p.visit("#/messages/APP/ORDERS?text=order", "ORDERS / Messages")
	p.wait("td", "ORDERS.new")
	if _, err := js.Publish(t.Context(), "ORDERS.late", nil); err != nil {
		t.Fatal(err)
	}
	p.visit("#/messages/APP/ORDERS", "ORDERS / Messages")
	p.wait("td", "ORDERS.late")
}
