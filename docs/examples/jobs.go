//go:build ignore

// A worker for ../queues.md, on the library of ../application.md. Put your code into work.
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

type task struct {
	Seconds float64
	Fail    bool
}

// work does one job. This example takes some seconds, and fails if the job says so.
func work(ctx context.Context, job *jobs.Job[task]) error {
	if job.Data.Fail {
		return errors.New("the service is down")
	}
	select {
	case <-time.After(time.Duration(job.Data.Seconds * float64(time.Second))):
		log.Printf("%s: done", job.Subject)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	host, _ := os.Hostname()
	name := fmt.Sprintf("worker-%s-%d", host, os.Getpid())
	nc, err := jobs.Connect(ctx, os.Getenv("NATS_URL"), nats.Name(name))
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()
	log.Print(name, " is ready")
	anyKind := jobs.Kind[task]("")
	if err := jobs.New(nc, jobs.Config{}).Work(ctx, jobs.WorkOptions{}, anyKind.Handle(work)); err != nil {
		log.Fatal(err)
	}
}
