//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// buffered has slow workers with the stock client's buffer of 500 messages, behind a backlog. Their
// buffers hold work for many ack waits. They hand over with Weir-Ack, so in the end each job has
// one result, and with an order by key the results of each key are in order.
//
// An ephemeral consumer of the results has a client that waits patiently for its server.
type buffered struct {
	gauge
	ordered bool

	patient *nats.Conn
	mu      sync.Mutex
	runs    int
	watched map[string]bool // results that the patient client has received
}

const (
	bufferedJobs = 1200
	bufferedKeys = 400
	bufferedWork = 25 * time.Millisecond
)

func (b *buffered) setup(js jetstream.JetStream, replicas func() int) error {
	b.ordered, b.watched = *seed%2 == 0, map[string]bool{}
	ctx := context.Background()
	s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "BACKLOG", Subjects: []string{"backlog.*"}, Replicas: replicas()})
	if err != nil {
		return err
	}
	for i := 0; i < bufferedJobs && err == nil; i++ {
		_, err = js.Publish(ctx, fmt.Sprint("backlog.", i%bufferedKeys), []byte(strconv.Itoa(i)))
	}
	workers := jetstream.ConsumerConfig{Durable: "workers", AckWait: 2 * time.Second}
	if b.ordered {
		workers.Metadata = map[string]string{"weir.order_by": "subject:2"}
	}
	_, errConsumer := s.CreateConsumer(ctx, workers)
	_, errStream := js.CreateStream(ctx, jetstream.StreamConfig{Name: "WORKED", Subjects: []string{"worked.*"}, Replicas: replicas()})
	return errors.Join(err, errConsumer, errStream, b.watch())
}

// watch makes the ephemeral consumer. Its client has the default of minutes between pings.
func (b *buffered) watch() (err error) {
	b.patient, err = nats.Connect("nats://"+addr(1)+":4222", nats.NoReconnect())
	if err != nil {
		return err
	}
	js, err := b.patient.JetStream()
	if err == nil {
		_, err = js.Subscribe("worked.*", func(m *nats.Msg) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.watched[string(m.Data)] = true
		}, nats.AckWait(2*time.Second), nats.InactiveThreshold(2*time.Second))
	}
	return err
}

func (b *buffered) clients(r *run) {
	for w := range 3 {
		_, js := r.js(w)
		r.wg.Go(func() { b.work(r, js, r.over) })
	}
}

func (b *buffered) work(r *run, js jetstream.JetStream, stop func() bool) {
	for ; !stop(); time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		c, err := js.Consumer(ctx, "BACKLOG", "workers")
		cancel()
		if err != nil {
			continue
		}
		jobs, err := c.Messages()
		must(err)
		for !stop() {
			job, err := jobs.Next(jetstream.NextMaxWait(5 * time.Second))
			if err != nil {
				break
			}
			time.Sleep(bufferedWork)
			b.finish(r, js, job)
		}
		jobs.Stop()
	}
}

func (b *buffered) finish(r *run, js jetstream.JetStream, job jetstream.Msg) {
	result := &nats.Msg{Subject: "worked" + strings.TrimPrefix(job.Subject(), "backlog"), Data: job.Data(), Header: nats.Header{"Weir-Ack": {job.Reply()}}}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	// Otherwise the job is redelivered, or already has its result.
	if _, err := js.PublishMsg(ctx, result); err == nil {
		b.ok(r)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.runs++
}

func (b *buffered) history() any { return map[string]any{"runs": b.runs, "watched": b.watched} }

// onlyStandstills matches lists of faults in which no server ends, so that the patient client keeps
// its connection.
var onlyStandstills = regexp.MustCompile(`^((pause|pause-leader|hang|hang-leader|isolate|isolate-leader|stepdown|none)(@[^,]*)?,?)+$`)

func (b *buffered) check(r *run, js jetstream.JetStream) string {
	defer b.patient.Close()
	whole := finish(r, "BACKLOG", "workers", nothing, func(js jetstream.JetStream, _ int, stop func() bool) { b.work(r, js, stop) })
	results, err := readAll(js, "WORKED")
	if err != nil {
		r.bad("final read failed", "WORKED: %v", err)
		return "not read"
	}
	seen, newest := map[int]bool{}, map[string]int{}
	for _, e := range results {
		job, err := strconv.Atoi(e.Data)
		must(err)
		if seen[job] {
			r.bad("a job has two results", "%+v", e)
		}
		if b.ordered && job < newest[e.Subject] {
			r.bad("result after a newer one of its key", "%+v after %d", e, newest[e.Subject])
		}
		seen[job], newest[e.Subject] = true, job
	}
	if whole && len(seen) != bufferedJobs {
		r.bad("jobs without a result", "%d of %d", bufferedJobs-len(seen), bufferedJobs)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if onlyStandstills.MatchString(*only) && len(b.watched) != len(seen) {
		r.bad("an ephemeral consumer did not continue", "%d of %d results, connected: %t", len(b.watched), len(seen), b.patient.IsConnected())
	}
	return fmt.Sprintf("%d results in %d runs, in order: %t, %d watched", len(results), b.runs, b.ordered, len(b.watched))
}
