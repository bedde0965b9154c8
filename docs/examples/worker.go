//go:build ignore

// Processes the orders of each customer in order.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func main() {
	nc, err := nats.Connect(nats.DefaultURL, nats.PingInterval(5*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		log.Fatal(err)
	}
	worker, err := js.CreateOrUpdateConsumer(context.Background(), "ORDERS", jetstream.ConsumerConfig{
		Durable:   "shipping",
		AckPolicy: jetstream.AckExplicitPolicy,
		Metadata:  map[string]string{"weir.order_by": "subject:2"},
	})
	if err != nil {
		log.Fatal(err)
	}
	orders, err := worker.Messages()
	if err != nil {
		log.Fatal(err)
	}
	for {
		order, err := orders.Next()
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s: %s\n", order.Subject(), order.Data())
		if err := order.Ack(); err != nil { // the customer's next order can be delivered
			log.Print(err)
		}
	}
}
