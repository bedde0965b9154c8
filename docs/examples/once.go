//go:build ignore

// Stores a result and acknowledges its task in one step.
package main

import (
	"context"
	"errors"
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
	for name, subject := range map[string]string{"TASKS": "tasks.>", "RESULTS": "results.>"} {
		config := jetstream.StreamConfig{Name: name, Subjects: []string{subject}, Replicas: 3}
		if _, err := js.CreateOrUpdateStream(ctx, config); err != nil {
			log.Fatal(err)
		}
	}
	workers, err := js.CreateOrUpdateConsumer(ctx, "TASKS", jetstream.ConsumerConfig{Durable: "workers"})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := js.Publish(ctx, "tasks.add", []byte("2 + 3")); err != nil {
		log.Fatal(err)
	}

	task, err := workers.Next()
	if err != nil {
		log.Fatal(err)
	}
	result := nats.NewMsg("results.add")
	result.Data = []byte("5")
	result.Header.Set("Weir-Ack", task.Reply()) // acknowledges the task
	ack, err := js.PublishMsg(ctx, result)
	var refused *jetstream.APIError
	switch {
	case errors.As(err, &refused) && refused.ErrorCode == 60001:
		fmt.Println("another worker has finished the task")
	case err != nil:
		log.Fatal(err)
	default:
		fmt.Println("task done, result stored as message", ack.Sequence)
	}
}
