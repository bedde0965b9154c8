package browser

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// stallBilling creates the consumer billing on ORDERS, with a client that acknowledges nothing. The
// client keeps pulling, or after a minute the problem would be that it is missing.
func stallBilling(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	billing := makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 2})
	client, err := billing.Consume(func(jetstream.Msg) {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Stop)
}

// TestStalledConsumerAmongTenThousand finds the one consumer whose client does not acknowledge, and
// the message that it got.
func TestStalledConsumerAmongTenThousand(t *testing.T) {
	all := 10_000
	if testing.Short() {
		all = 300
	}
	c := startCluster(t, 1, accounts)
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "ORDERS"}, 3)
	var makers sync.WaitGroup
	for first := range 8 {
		makers.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 2*waitLimit)
			defer cancel()
			for i := first; i < all; i += 8 {
				name := fmt.Sprintf("worker-%05d", i)
				_, err := js.CreateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{Durable: name, DeliverPolicy: jetstream.DeliverNewPolicy})
				if err != nil {
					t.Errorf("%s: %v", name, err)
					return
				}
			}
		})
	}
	makers.Wait()
	stallBilling(t, js)

	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	p.visit("#/", "Overview")
	p.wait(".verdict", "Consumer billing on ORDERS is stalled")
	p.wait(".verdict", "2 messages are unacknowledged, which is the limit")
	p.shoot("stuck-overview")
	p.do("open it", click(".verdict a"))
	p.wait("h1", "billing")
	p.wait("main", "2 of 2")
	p.shoot("stuck-consumer")
	p.visit("#/messages/APP/ORDERS", "ORDERS / Messages")
	p.wait("td", "3")
	p.do("open the newest message", click("tbody button"))
	p.wait(".message pre", `"paid": true`)
	p.shoot("messages")
}
