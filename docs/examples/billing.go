//go:build ignore

// Adds a job to the queue of app.go for each order, as ../processing.md describes it.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/jobs"
)

const invoice jobs.Kind[uint64] = "invoice"

func main() {
	log.Fatal(bill(context.Background()))
}

func bill(ctx context.Context) error {
	login := nats.UserInfo(os.Getenv("NATS_USER"), os.Getenv("NATS_PASSWORD"))
	nc, err := jobs.Connect(ctx, os.Getenv("NATS_URL"), login)
	if err != nil {
		return err
	}
	defer nc.Close()
	shop, err := jobs.Open(ctx, nc, "shop", jobs.OpenOptions{})
	if err != nil {
		return err
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	billing, err := js.Consumer(ctx, "ORDERS", "billing")
	if err != nil {
		return err
	}
	orders, err := billing.Messages()
	if err != nil {
		return err
	}
	for {
		order, err := orders.Next()
		if err != nil {
			return err
		}
		if err := addInvoice(ctx, shop, order); err != nil {
			log.Print(err) // the order comes again
		}
	}
}

func addInvoice(ctx context.Context, shop *jobs.Queue, order jetstream.Msg) error {
	delivery, err := order.Metadata()
	if err != nil {
		return err
	}
	number := delivery.Sequence.Stream
	once := jobs.AddOptions{IdempotencyKey: fmt.Sprint("order-", number)}
	if _, err := invoice.Add(ctx, shop, number, once); err != nil {
		return err
	}
	return order.Ack()
}
