//go:build ignore

// A worker for the stream JOBS of ../jobs.md. Put your code into work.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// errPermanent marks a failure that no retry can cure.
var errPermanent = errors.New("permanent")

// work does one job. This example takes some seconds, and fails if the job says so.
func work(ctx context.Context, data []byte) error {
	var job struct {
		Seconds float64
		Fail    bool
	}
	if err := json.Unmarshal(data, &job); err != nil {
		return fmt.Errorf("%w: %v", errPermanent, err)
	}
	if job.Fail {
		return errors.New("the service is down")
	}
	select {
	case <-time.After(time.Duration(job.Seconds * float64(time.Second))):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func main() {
	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	host, _ := os.Hostname()
	name := fmt.Sprintf("worker-%s-%d", host, os.Getpid())
	nc, err := nats.Connect(os.Getenv("NATS_URL"), nats.Name(name), nats.MaxReconnects(-1))
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		log.Fatal(err)
	}
	config := jetstream.ConsumerConfig{
		Durable:       "workers",
		FilterSubject: "jobs.>",
		AckPolicy:     jetstream.AckExplicitPolicy,
		AckWait:       30 * time.Second,
		MaxDeliver:    5,
		Metadata: map[string]string{
			"weir.worker_in_flight":          "4",
			"weir.ack_wait_after_disconnect": "5s",
			"weir.retry_after":               "1s,30s,10m",
			"weir.fair_by":                   "subject:2",
			"weir.dead_letter":               "dead.jobs",
		},
	}
	consumer, err := js.Consumer(stopping, "JOBS", "workers") // one that exists stays as it is
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		consumer, err = js.CreateConsumer(stopping, "JOBS", config)
	}
	if err != nil {
		log.Fatal(err)
	}

	var running sync.WaitGroup // the server limits the jobs, so each can have a goroutine
	jobs, err := consumer.Consume(
		func(job jetstream.Msg) { running.Go(func() { run(nc, job) }) },
		jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) { log.Print(err) }),
	)
	if err != nil {
		log.Fatal(err)
	}
	log.Print(name, " is ready")
	closed := jobs.Closed()
	context.AfterFunc(stopping, jobs.Drain) // after a signal, take no more jobs
	<-closed
	running.Wait()
	if stopping.Err() == nil {
		log.Fatal("the consumer has ended")
	}
}

// run does a job, and tells the server how it has ended.
func run(nc *nats.Conn, job jetstream.Msg) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	go func() { // a long job stays with this worker, until the hour is over
		for time.Sleep(2 * time.Second); ctx.Err() == nil; time.Sleep(2 * time.Second) {
			job.InProgress() // if one is lost, the next one counts
		}
	}()

	err := work(ctx, job.Data())
	switch {
	case err == nil:
		log.Printf("%s: done", job.Subject())
		err = job.Ack()
	case errors.Is(err, errPermanent):
		log.Printf("%s: given up: %v", job.Subject(), err)
		err = job.TermWithReason(err.Error())
	default:
		log.Printf("%s: failed: %v", job.Subject(), err)
		reason, _ := json.Marshal(map[string]string{"reason": err.Error()})
		err = nc.Publish(job.Reply(), append([]byte("-NAK "), reason...)) // job.Nak, with a reason
	}
	if err != nil {
		log.Print(err)
	}
}
