package main

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

const (
	jobStream  = "JOBS"
	jobBacklog = 300_000 // messages of a rate
	million    = 1_000_000
)

// jobMessages makes the subject and the header of message i of n.
type jobMessages func(i, n int) (subject string, header nats.Header)

func inTurn(subjects ...string) jobMessages {
	return func(i, _ int) (string, nats.Header) { return subjects[i%len(subjects)], nil }
}

type jobRateRow struct {
	title    string
	options  map[string]string
	messages jobMessages
}

var (
	bySubject  = map[string]string{"weir.fair_by": "subject:2"}
	byHeader   = map[string]string{"weir.fair_by": "header:Tenant"}
	byPriority = map[string]string{"weir.priority_by": "subject:2", "weir.priorities": "high,normal,low"}
)

var jobRates = []jobRateRow{
	{"1,000 tenants that publish in turn", bySubject, inTurn(numbered("jobs.%d", 1000)...)},
	{"1,000 tenants that publish one after the other", bySubject, func(i, n int) (string, nats.Header) { return fmt.Sprint("jobs.", i*1000/n), nil }},
	{"three priorities", byPriority, inTurn("jobs.high", "jobs.normal", "jobs.low")},
}

// jobCaseRow is a large state. The case waits for jobs of the tenant "small", which it publishes
// behind all others.
type jobCaseRow struct {
	title    string
	options  map[string]string
	n        int
	messages jobMessages
	nak      bool // the worker refuses all other jobs, instead of keeping them
}

var jobCases = []jobCaseRow{
	{title: "a job behind a million, by subject", options: bySubject, n: million, messages: inTurn("jobs.large")},
	{title: "a job behind a million, by header", options: byHeader, n: million, messages: func(int, int) (string, nats.Header) {
		return "jobs.large", nats.Header{"Tenant": {"large"}}
	}},
	{title: "100,000 tenants with ten jobs each", options: map[string]string{"weir.fair_by": "subject:2", "weir.tenant_in_flight": "1"}, n: million,
		messages: func(i, n int) (string, nats.Header) { return fmt.Sprint("jobs.", i%(n/10)), nil }},
	{title: "a million retries that wait", options: map[string]string{"weir.retry_after": "1h"}, n: million, messages: inTurn("jobs.large"), nak: true},
}

// jobTrial is a trial on the stream for jobs.
type jobTrial struct {
	*trial
	stream jetstream.Stream
}

func (t *jobTrial) begin() (err error) {
	t.js, err = t.client(nil)
	if err != nil {
		return err
	}
	t.stream, _, err = t.trial.stream(jobStream, t.creating(jetstream.StreamConfig{Name: jobStream, Subjects: []string{"jobs.>"}}))
	return err
}

func (t *jobTrial) close() {
	for _, nc := range t.conns {
		nc.Close()
	}
	t.fail(nil)
}

func (t *jobTrial) fill(n int, messages jobMessages) error {
	for i := 0; i < n; {
		var acks []jetstream.PubAckFuture
		for ; i < n && len(acks) < fillWindow; i++ {
			m := &nats.Msg{Data: t.payload}
			m.Subject, m.Header = messages(i, n)
			ack, err := t.js.PublishMsgAsync(m)
			if err != nil {
				return err
			}
			acks = append(acks, ack)
		}
		for _, ack := range acks {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				return fmt.Errorf("publish: %w", err)
			case <-t.ctx.Done():
				return context.Cause(t.ctx)
			}
		}
	}
	return nil
}

// compare drains a backlog with a plain consumer and with one that has the row's options, in turn.
// It returns the round with the median ratio, because the machine's speed changes more than that
// ratio does. The time includes the creation, after which the second one reads its whole backlog.
func (t *jobTrial) compare(row *jobRateRow, rounds int) (plain, with figure, err error) {
	n := t.count(jobBacklog)
	if err := t.fill(n, row.messages); err != nil {
		return plain, with, err
	}
	pairs := make([][2]figure, rounds)
	for i := range 2 * rounds {
		cfg := consumerConfig{AckPolicy: jetstream.AckExplicitPolicy}
		if i%2 == 1 {
			cfg.Metadata = row.options
		}
		runtime.GC()
		if err := t.measure(func() (int, error) { return t.drainAll(cfg, n) }); err != nil {
			return plain, with, err
		}
		pairs[i/2][i%2] = t.result
		if err := deleteConsumers(t.ctx, t.stream); err != nil {
			return plain, with, err
		}
	}
	slices.SortFunc(pairs, func(a, b [2]figure) int { return cmp.Compare(a[1].rate/a[0].rate, b[1].rate/b[0].rate) })
	return pairs[rounds/2][0], pairs[rounds/2][1], nil
}

func (t *jobTrial) drainAll(cfg consumerConfig, n int) (int, error) {
	handles, err := t.consumers(t.stream, 1, 1, cfg, "")
	if err != nil {
		return 0, err
	}
	c, err := t.consume(handles, func(_ *trial, m jetstream.Msg) (bool, error) { return true, m.Ack() })
	if err == nil {
		err = t.awaitMessages(&c.done, n)
	}
	if err != nil {
		return 0, err
	}
	return c.stop(true)
}

// jobWorker takes the jobs of a case. It acknowledges those of the tenant "small", and reports
// each.
type jobWorker struct {
	js    jetstream.JetStream
	small chan struct{}
}

// measureCase builds the state of a row, and takes its figures.
func (t *jobTrial) measureCase(row *jobCaseRow, c *jobCase) (err error) {
	if err := t.fill(t.count(row.n), row.messages); err != nil {
		return err
	}
	if err := t.publishSmall(t.js); err != nil {
		return err
	}
	before := map[string]int64{}
	for _, n := range t.cluster.Nodes {
		before[n.Name], err = t.memoryOf(n)
		if err != nil {
			return err
		}
	}
	begun := time.Now()
	w, runsOn, err := t.startWorker(row)
	if err != nil {
		return err
	}
	c.first, err = t.awaitSmall(w, begun, false)
	if err != nil {
		return err
	}
	if err := pause(t.ctx, time.Second); err != nil { // the consumer's records reach all replicas
		return err
	}
	c.next, err = t.awaitSmall(w, time.Now(), true)
	if err != nil {
		return err
	}
	c.memory, err = t.memoryOf(runsOn)
	if err != nil {
		return err
	}
	c.memory -= before[runsOn.Name]
	if err := pause(t.ctx, time.Second); err != nil {
		return err
	}
	begun = time.Now()
	runsOn.Kill()
	c.killed, err = t.awaitSmall(w, begun, true)
	return err
}

// startWorker creates the consumer of a row, and a worker that is not on its server. The worker
// keeps the other jobs, which is what limits their tenants, or refuses them.
func (t *jobTrial) startWorker(row *jobCaseRow) (w *jobWorker, runsOn *procs.Node, err error) {
	cfg := consumerConfig{Durable: "workers", AckWait: time.Hour, MaxAckPending: 200_000, Metadata: map[string]string{}}
	if row.options["weir.fair_by"] != "" {
		cfg.Metadata["weir.tenant_in_flight"] = "10"
	}
	for key, value := range row.options {
		cfg.Metadata[key] = value
	}
	created, err := t.stream.CreateConsumer(t.ctx, cfg)
	if err != nil {
		return nil, nil, err
	}
	info := created.CachedInfo()
	w = &jobWorker{small: make(chan struct{}, 16)}
	w.js, err = t.client(info.Cluster)
	if err != nil {
		return nil, nil, err
	}
	handle, err := w.js.Consumer(t.ctx, jobStream, info.Name)
	if err != nil {
		return nil, nil, err
	}
	_, err = handle.Consume(func(m jetstream.Msg) {
		var err error
		switch {
		case m.Subject() == "jobs.small":
			w.small <- struct{}{}
			err = m.Ack()
		case row.nak:
			err = m.Nak()
		}
		if err != nil {
			t.fail(err)
		}
	})
	return w, t.cluster.Named(info.Cluster.Leader), err
}

// publishSmall publishes a job of the tenant "small". It tries again while the stream has no
// leader.
func (t *jobTrial) publishSmall(js jetstream.JetStream) error {
	m, id := &nats.Msg{Subject: "jobs.small", Header: nats.Header{"Tenant": {"small"}}}, nats.NewInbox()
	return t.await("the job is stored", func() bool {
		ctx, cancel := context.WithTimeout(t.ctx, 250*time.Millisecond)
		defer cancel()
		_, err := js.PublishMsg(ctx, m, jetstream.WithMsgID(id), jetstream.WithRetryAttempts(0))
		return err == nil
	})
}

// awaitSmall returns how long after begun the worker has got the next job of the tenant "small".
func (t *jobTrial) awaitSmall(w *jobWorker, begun time.Time, publish bool) (time.Duration, error) {
	if publish {
		if err := t.publishSmall(w.js); err != nil {
			return 0, err
		}
	}
	select {
	case <-w.small:
		return time.Since(begun), nil
	case <-t.ctx.Done():
		return 0, fmt.Errorf("wait for the job: %w", context.Cause(t.ctx))
	}
}

// memoryOf returns the resident memory of a server.
func (t *jobTrial) memoryOf(n *procs.Node) (int64, error) {
	var varz struct {
		Mem int64 `json:"mem"`
	}
	err := n.Get(t.ctx, "/varz", &varz)
	return varz.Mem, err
}
