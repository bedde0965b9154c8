package browser

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// TestConsumersOfAnotherDomain checks that the console lists the consumers of another JetStream
// domain and shows their health, using only requests that any client may send.
func TestConsumersOfAnotherDomain(t *testing.T) {
	c := startSpec(t, procs.Spec{Nodes: 1, JetStream: "domain: hub", Extra: accounts})
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "ORDERS"}, 3)
	makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{Durable: "mail", AckPolicy: jetstream.AckExplicitPolicy})
	stallBilling(t, js)

	p := open(t, c.Nodes[0], 1200)
	p.visit("#/login", "Log in")
	read[bool](p, `document.querySelector("details:has([name=domain])").open = true`)
	p.do("log in", typeIn("domain", "hub"), typeIn("user", "app"), typeIn("password", "pw\r"))
	p.wait(".login-name", "APP in hub")
	p.visit("#/consumers", "Consumers")
	p.wait("main", "Open a stream to see the consumers of APP in hub")
	p.visit("#/streams/APP%20in%20hub/ORDERS", "ORDERS")
	p.wait("main td", "mail")
	p.wait("main td", "stalled: ack limit")
	p.shoot("domain-stream")
	p.visit("#/consumers/APP%20in%20hub/ORDERS/billing", "billing")
	p.wait("main", "2 of 2")
	p.wait("main", "which is the limit")
	p.visit("#/queues", "Queues")
	p.wait(queueCell("ORDERS", "Queue"), "ORDERS / mail")
	p.wait(queueCell("ORDERS", "Running"), "2")
	p.wait(queueCell("ORDERS", "State"), "stalled: ack limit")
}
