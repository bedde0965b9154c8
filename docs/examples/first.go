//go:build ignore

// Stores a message in the stream ORDERS of ../get-started.md.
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
	ack, err := js.Publish(context.Background(), "orders.us", []byte("two pallets"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("stored as message", ack.Sequence)
}
