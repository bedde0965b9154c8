//go:build ignore

// Terminates an order, and reads its dead letter.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func main() {
	nc, err := nats.Connect(nats.DefaultURL)
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	letters, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
		Name: "LETTERS", Subjects: []string{"letters.>"}, Replicas: 3,
	})
	if err != nil {
		log.Fatal(err)
	}
	worker, err := js.CreateOrUpdateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{
		Durable:    "invoices",
		AckPolicy:  jetstream.AckExplicitPolicy,
		MaxDeliver: 5,
		Metadata:   map[string]string{"weir.dead_letter": "letters.orders"},
	})
	if err != nil {
		log.Fatal(err)
	}

	order, err := worker.Next()
	if err != nil {
		log.Fatal(err)
	}
	if err := order.TermWithReason("no such customer"); err != nil {
		log.Fatal(err)
	}

	reader, err := letters.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	letter, err := reader.Next()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s: %s\n", letter.Headers().Get("Weir-Dead-Reason"), letter.Data())
}
