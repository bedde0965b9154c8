//go:build ignore

// The application of ../application.md. It needs business.go.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"

	"weir/jobs"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	login := nats.UserInfo(os.Getenv("NATS_USER"), os.Getenv("NATS_PASSWORD"))
	nc, err := jobs.Connect(ctx, os.Getenv("NATS_URL"), login)
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()
	queue, err := jobs.Declare(ctx, nc, "shop", jobs.Settings{})
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		if err := add(ctx, queue); err != nil {
			log.Print(err)
		}
	}()
	if err := work(ctx, queue); err != nil {
		log.Fatal(err)
	}
}

const (
	email   jobs.Kind[Email] = "email"
	invoice jobs.Kind[int]   = "invoice"
	cleanup jobs.Kind[any]   = "cleanup"
)

func work(ctx context.Context, queue *jobs.Queue) error {
	return queue.Work(ctx, jobs.WorkOptions{Concurrency: 10},
		email.Handle(func(ctx context.Context, job *jobs.Job[Email]) error {
			return sendEmail(ctx, job.Data)
		}),
		invoice.Handle(func(ctx context.Context, job *jobs.Job[int]) error {
			made, err := makeInvoice(ctx, job.Data)
			job.SetOutput(made)
			return err
		}),
		cleanup.Handle(func(ctx context.Context, _ *jobs.Job[any]) error { return cleanUp(ctx) }),
	)
}

func add(ctx context.Context, queue *jobs.Queue) error {
	atNight := jobs.RepeatOptions{Cron: "0 4 * * *", Zone: "Europe/Berlin"}
	err1 := cleanup.Repeat(ctx, queue, "nightly", nil, atNight)
	_, err2 := email.Add(ctx, queue, Email{"ada@example.com"}, jobs.AddOptions{})
	_, err3 := email.Add(ctx, queue, Email{"bob@example.com"}, jobs.AddOptions{Delay: time.Hour})
	added, err4 := invoice.Add(ctx, queue, 17, jobs.AddOptions{Track: true})
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return err
	}
	var made Invoice
	if err := queue.Wait(ctx, added.Ref, &made); err != nil {
		return err
	}
	fmt.Printf("invoice: %+v\n", made)
	return nil
}
