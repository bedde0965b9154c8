package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// TestHundredEventsASecond has a client refuse a message 100 times a second, and publishes as many
// events that are all different. The page must leave the browser time to answer the user.
func TestHundredEventsASecond(t *testing.T) {
	c := startCluster(t, 1, accounts)
	nc, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "ORDERS"}, 1)
	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	p.visit("#/events", "Events")
	work(t, makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{Durable: "billing"}), 10*time.Millisecond, jetstream.Msg.Nak)
	p.until("a thousand events are one row", `/\d,\d{3} like this/.test(document.querySelector(".events")?.innerText)`)
	if n := read[int](p, `document.querySelectorAll(".events li").length`); n > 10 {
		t.Errorf("%d rows", n)
	}
	p.wait(".events", "The consumer billing on ORDERS was created")
	// Events that arrive live have their account, and so share a row with those of the last hour.
	p.wait(".events li:first-child a", "billing")
	if n := read[int](p, `document.querySelector(".events").innerText.match(/refused message/g).length`); n != 1 {
		t.Errorf("the refusals have %d rows", n)
	}

	every(t, 10*time.Millisecond, func(n int) {
		_ = nc.Publish("$JS.EVENT.ADVISORY.STREAM.CREATED.S", fmt.Appendf(nil, `{"type":"stream_action","id":"%d","stream":"S%d","action":"create"}`, n, n)) // the test may be over
	})
	p.until("a thousand rows", `/stream S\d{4} /.test(document.querySelector(".events").innerText)`)
	// The list is redrawn about once a second, and not for each event.
	const draws = `new Promise((done) => {
		let n = 0;
		new MutationObserver(() => n++).observe(document.querySelector(".events"), { childList: true });
		setTimeout(() => done(n), 3000);
	})`
	if n, rows := read[int](p, draws), read[int](p, `document.querySelectorAll(".events li").length`); n < 1 || n > 8 || rows != 100 {
		t.Errorf("%d rows were drawn %d times in 3 s", rows, n)
	}
	p.do("filter", typeInto("main input[type=search]", "billing"))
	p.until("only the consumer is left", `!document.querySelector(".events").innerText.includes("stream S")`)
}
