package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/server/servertest"
)

// These are the kinds of jobs. A job's payload is its id: the kind, a hyphen and a number.
const (
	plainJob    = "plain"
	slowJob     = "slow"
	flakyJob    = "flaky"   // fails at its first delivery
	failingJob  = "failing" // fails until the workers are mended
	brokenJob   = "broken"  // is terminated
	putOffJob   = "putoff"  // is put off more often than it has attempts
	delayedOnce = "delayed"
	repeatedJob = "repeated"
)

const (
	repeatTime  = 20 * time.Second
	putOffTimes = 6
)

func jobKind[T string | []byte](id T) string {
	kind, _, _ := strings.Cut(string(id), "-")
	return kind
}

// queueApplication is a publisher that adds a job each second to the stream JOBS, and two workers.
type queueApplication struct {
	test       *testing.T
	stopAdding func()
	workers    [2]queueWorker
	turn       chan struct{} // is full while the publisher adds a job, or is kept from it

	mu       sync.Mutex
	added    map[string]time.Time // the acknowledged jobs, with the due times of delayed ones
	finished map[string]time.Time // when a worker has last done or terminated a job
	failed   map[string]bool
	putOff   map[string]int
	isMended bool
}

type queueWorker struct {
	js      jetstream.JetStream
	jobs    jetstream.ConsumeContext // nil before the start
	created time.Time                // of the consumer
}

func startQueueApplication(t *testing.T, c *servertest.Cluster, seed uint64) *queueApplication {
	a := &queueApplication{test: t, added: map[string]time.Time{}, finished: map[string]time.Time{}, failed: map[string]bool{}}
	a.putOff, a.turn = map[string]int{}, make(chan struct{}, 1)
	for i := range a.workers {
		_, a.workers[i].js = c.Connect(i + 1)
	}
	a.startWorkers()
	_, js := c.Connect(0)
	ctx, cancel := context.WithCancel(t.Context())
	var adding sync.WaitGroup
	adding.Go(func() { a.addJobs(ctx, js, rand.New(rand.NewPCG(seed, 1))) })
	a.stopAdding = func() {
		cancel()
		adding.Wait()
	}
	t.Cleanup(func() {
		a.stopAdding()
		for _, w := range a.workers {
			if w.jobs != nil {
				w.jobs.Stop()
			}
		}
		time.Sleep(5 * time.Second) // slow jobs end
	})
	return a
}

func (a *queueApplication) addJobs(ctx context.Context, js jetstream.JetStream, random *rand.Rand) {
	for n := 0; ctx.Err() == nil; n++ {
		kind := oneOf(random, plainJob, plainJob, plainJob, slowJob, flakyJob, failingJob, brokenJob, putOffJob, delayedOnce, delayedOnce)
		if n%50 == 0 {
			kind = repeatedJob
		}
		id, to := fmt.Sprint(kind, "-", n), oneOf(random, "jobs.acme", "jobs.globex", "mail.acme")
		options, due := []jetstream.PublishOpt{jetstream.WithMsgID(id)}, time.Time{}
		_, tenant, _ := strings.Cut(to, ".")
		header := nats.Header{}
		switch kind {
		case delayedOnce:
			due = time.Now().Add(oneOf(random, 5*time.Second, 20*time.Second, 24*time.Hour)).Truncate(time.Second)
			options, to = append(options, jetstream.WithScheduleAt(due), jetstream.WithScheduleTarget(to)), "later."+tenant+"."+id
		case repeatedJob:
			options, to = append(options, jetstream.WithScheduleEvery(repeatTime), jetstream.WithScheduleTarget("jobs.acme")), "later.acme."+id
			if n%100 == 0 {
				header.Set("Weir-Schedule-Skip", "unfinished")
			}
		}
		a.turn <- struct{}{}
		limited, cancel := context.WithTimeout(ctx, servertest.RequestTime)
		if _, err := js.PublishMsg(limited, &nats.Msg{Subject: to, Header: header, Data: []byte(id)}, options...); err == nil { // the stream may lack the subject
			a.mu.Lock()
			a.added[id] = due
			a.mu.Unlock()
		}
		cancel()
		<-a.turn
		time.Sleep(time.Second)
	}
}

// startWorkers starts the workers if their consumer is new.
func (a *queueApplication) startWorkers() {
	for i := range a.workers {
		w := &a.workers[i]
		c, err := w.js.Consumer(a.test.Context(), "JOBS", "workers")
		if errors.Is(err, jetstream.ErrConsumerNotFound) || errors.Is(err, jetstream.ErrStreamNotFound) {
			continue
		} else if err != nil {
			a.test.Fatal(err)
		}
		if w.jobs != nil && c.CachedInfo().Created.Equal(w.created) {
			continue
		} else if w.jobs != nil {
			w.jobs.Drain()
		}
		w.created = c.CachedInfo().Created
		w.jobs, err = c.Consume(func(m jetstream.Msg) { go a.work(m) })
		if err != nil {
			a.test.Fatal(err)
		}
	}
}

// work runs a job. An answer may be lost with the worker's server, and the job then comes again.
func (a *queueApplication) work(m jetstream.Msg) {
	id, kind := string(m.Data()), jobKind(m.Data())
	if kind == slowJob {
		time.Sleep(3 * time.Second)
	}
	about, err := m.Metadata()
	if err != nil {
		a.test.Error(err)
		return
	}
	a.mu.Lock()
	fails := !a.isMended && (kind == failingJob || kind == flakyJob && about.NumDelivered == 1)
	putsOff := kind == putOffJob && a.putOff[id] < putOffTimes
	switch {
	case putsOff:
		a.putOff[id]++
	case fails:
		a.failed[id] = true
	default:
		a.finished[id] = time.Now()
	}
	a.mu.Unlock()
	switch {
	case putsOff:
		_ = a.workers[0].js.Conn().Publish(m.Reply(), []byte(`-NAK {"delay": "1s", "count": false}`))
	case fails:
		_ = m.Nak()
	case kind == brokenJob:
		_ = m.Term()
	default:
		_ = m.Ack()
	}
}

func (a *queueApplication) mend() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isMended = true
}

func (a *queueApplication) acknowledged() map[string]time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.added)
}

func (a *queueApplication) lastRun(id string) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.finished[id]
}

func (a *queueApplication) hasFailed(id string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.failed[id]
}

// isFinished reports whether a job has run, and need not run again.
func (a *queueApplication) isFinished(id string) bool {
	return jobKind(id) != repeatedJob && !a.lastRun(id).IsZero()
}
