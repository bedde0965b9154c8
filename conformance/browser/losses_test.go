package browser

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// TestMessagesLostToALimit lets a stream delete 40 messages that two consumers have not finished.
// One of them may skip messages.
func TestMessagesLostToALimit(t *testing.T) {
	c := startCluster(t, 1, accounts)
	_, js := connect(t, c.Nodes[0], "app")
	orders := jetstream.StreamConfig{Name: "ORDERS", MaxMsgs: 10}
	makeStream(t, js, orders, 1)
	makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{Durable: "ticker", Metadata: map[string]string{"weir.may_skip": "true", "weir.max_wait": "1h"}})
	if _, err := makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{Durable: "billing"}).Next(jetstream.FetchMaxWait(waitLimit)); err != nil {
		t.Fatal(err)
	}
	makeStream(t, js, orders, 49)
	p := open(t, c.Nodes[0], 1440)
	p.login("app")
	p.wait(".causes .bad", "Consumer billing on ORDERS")
	p.wait(".causes .bad", "To silence this without fixing it:")
	p.atBothWidths("lost-overview")
	p.visit("#/consumers?sort=lost", "Consumers")
	p.wait("td .tag.bad", "loses messages")
	p.wait("td[data-title=Lost] .bad", "40")
	p.wait("td[data-title=Lost] .idle", "40")
	p.atBothWidths("lost-list")
	p.visit("#/consumers/APP/ORDERS/billing", "billing")
	p.wait(".pace .bad", "Not without losses")
	p.wait(".facts", "Deleted by a limit, undelivered\n39\nDeleted after delivery, no ack\n1")
	p.atBothWidths("lost-consumer")
	p.visit("#/consumers/APP/ORDERS/ticker", "ticker")
	p.wait("main", "It may skip messages")
	p.wait(".pace", "of 60 min")
	p.atBothWidths("lost-may-skip")
	p.visit("#/events", "Events")
	p.wait(".events", "The stream deleted message 1 before a client of the consumer billing")
}
