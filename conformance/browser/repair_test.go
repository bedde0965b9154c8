package browser

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// TestRepairAConsumer finds the client that does not acknowledge, skips a message, raises the
// limit, begins again from the first message, and deletes the consumer.
func TestRepairAConsumer(t *testing.T) {
	c := startCluster(t, 3, accounts+"console { actions: true }\n")
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "ORDERS", Replicas: 3}, 9)
	makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 2})
	worker, err := nats.Connect(c.Nodes[2].URL(), nats.UserInfo("app", "pw"), nats.Name("worker-7"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(worker.Close)
	workers, err := jetstream.New(worker, jetstream.WithDefaultTimeout(waitLimit))
	if err != nil {
		t.Fatal(err)
	}
	billing, err := workers.Consumer(t.Context(), "ORDERS", "billing")
	if err != nil {
		t.Fatal(err)
	}
	if batch, err := billing.Fetch(2, jetstream.FetchMaxWait(waitLimit)); err != nil {
		t.Fatal(err)
	} else {
		for range batch.Messages() {
		}
	}

	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	p.visit("#/consumers/APP/ORDERS/billing", "billing")
	p.wait("table[aria-label='Deliveries by client'] td", "worker-7")
	p.wait("table[aria-label='Deliveries by client'] td", "n3")
	p.shoot("consumer")

	p.press("Skip")
	p.do("allow changes", click(".confirm button.main"))
	p.wait(".confirm", "gives up message 1")
	p.do("skip", click(".confirm button.danger"))
	p.until("wait for the end of the dialog", `!document.querySelector("dialog")`)
	p.wait("main dd", "1 of 2")

	p.press("Edit")
	read[bool](p, `(document.querySelector("[name=max_ack_pending]").value = "50") === "50"`)
	p.do("edit", click(".confirm button.main"))
	p.wait("main dd", "1 of 50")

	p.press("Reset")
	p.do("reset", click(".confirm button.main"))
	p.wait("main dd", "9 messages")

	p.press("Delete")
	p.do("delete", typeInto(".confirm input", "billing\r"))
	p.until("wait for the page of the stream", `document.title.startsWith("ORDERS")`)
	p.wait("main", "There are no consumers")
}

// press presses the button in the page that opens a dialog with a title.
func (p *tab) press(text string) {
	p.t.Helper()
	p.until("find the button "+text, `Array.from(document.querySelectorAll("main button")).some((b) => b.textContent === "`+text+`…")`)
	read[bool](p, `(document.querySelectorAll("main details.more").forEach((d) => { d.open = d.textContent.includes("`+text+`…"); }), true)`)
	read[bool](p, `(Array.from(document.querySelectorAll("main button")).find((b) => b.innerText === "`+text+`…").click(), true)`)
	p.wait("dialog h2", text)
	p.measured()
}

// measured waits until the open dialog has asked the server for all that it shows.
func (p *tab) measured() {
	p.t.Helper()
	p.until("wait for the dialog's answers", `!document.querySelector("dialog [data-counting]") && !document.querySelector("dialog").innerText.includes("Loading…")`)
}
