//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A workload creates its streams, runs clients until the run is over, and checks their history once
// the cluster is healthy again.
type workload interface {
	setup(js jetstream.JetStream, replicas func() int) error
	clients(r *run)
	check(r *run, js jetstream.JetStream) string
	history() any
}

// workloads are in the order in which they are set up: copies needs the stream of append.
var workloads = []namedWorkload{
	{"append", &appends{}}, {"register", &register{}}, {"queue", &queue{}}, {"limit", &limit{}}, {"copies", &copies{}},
	{"order", &ordered{}}, {"letters", &letters{}}, {"handover", &handOver{}}, {"buffered", &buffered{}}, {"full", &full{}},
	{"jobs", &jobs{}},
}

type namedWorkload struct {
	name string
	workload
}

// chosenWorkloads returns the workloads that a list with commas names, or all for an empty list.
func chosenWorkloads(list string) ([]namedWorkload, error) {
	if list == "" {
		return workloads, nil
	}
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.ContainsFunc(workloads, func(w namedWorkload) bool { return w.name == name }) {
			return nil, fmt.Errorf("unknown workload %q", name)
		}
	}
	if slices.Contains(names, "copies") && !slices.Contains(names, "append") {
		return nil, errors.New("the workload copies needs append")
	}
	return slices.DeleteFunc(slices.Clone(workloads), func(w namedWorkload) bool { return !slices.Contains(names, w.name) }), nil
}

// random is the source of one client's random choices.
func random(client int) *rand.Rand { return rand.New(rand.NewPCG(*seed, uint64(1000+client))) }

// outcome is what a client knows about a write.
type outcome int

const (
	unknown outcome = iota // no answer, or an answer that leaves the outcome open
	acked
	refused // the answer says that the write was not stored
)

// outcomeOf returns the outcome that the error of a publish implies. "No responders" counts as a
// refusal, because client libraries then publish again, even without a message id.
func outcomeOf(err error) outcome {
	var api *jetstream.APIError
	switch {
	case err == nil:
		return acked
	case errors.Is(err, jetstream.ErrNoStreamResponse), errors.Is(err, nats.ErrNoResponders):
		return refused
	case errors.As(err, &api) && api.Description == "maximum bytes exceeded":
		return refused
	case errors.As(err, &api) && (api.ErrorCode == 10071 || api.ErrorCode == 10164 || api.ErrorCode == 10176): // preconditions, incomplete batch
		return refused
	}
	return unknown
}

// put publishes a message until it is acknowledged or the run is over, and returns its outcome.
func put(r *run, js jetstream.JetStream, subject, data string) outcome {
	result := refused
	for tries := 0; result != acked && (tries == 0 || !r.over()); tries++ {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		_, err := js.Publish(ctx, subject, []byte(data), jetstream.WithMsgID(data))
		cancel()
		if o := outcomeOf(err); o != refused {
			result = o
		}
	}
	return result
}

// pull passes each message of a consumer to do, with the time at which its pull was sent, until
// stop returns true.
func pull(r *run, js jetstream.JetStream, stream, consumer string, stop func() bool, do func(jetstream.Msg, delivery)) {
	for ; !stop(); time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		cons, err := js.Consumer(ctx, stream, consumer)
		cancel()
		for err == nil && !stop() {
			pulled := r.now()
			var got jetstream.MessageBatch
			if got, err = cons.Fetch(1, jetstream.FetchMaxWait(2*time.Second)); err != nil {
				break
			}
			for m := range got.Messages() {
				meta, _ := m.Metadata()
				do(m, delivery{string(m.Data()), pulled, r.now(), meta.NumDelivered, js.Conn().ConnectedServerName()})
			}
			err = got.Error()
		}
	}
}

// ackIsConfirmed acknowledges a message. With -home it asks for no confirmation, because that would
// keep the consumer from moving to its workers.
func ackIsConfirmed(ctx context.Context, m jetstream.Msg) bool {
	if *home > 0 {
		_ = m.Ack() // a lost ack equals one that is not confirmed
		return false
	}
	return m.DoubleAck(ctx) == nil
}

// finish runs workers until a consumer has no messages left after the faults, and reports whether
// that happened in time. left counts further messages that are on their way to another stream.
func finish(r *run, stream, consumer string, left func(js jetstream.JetStream) uint64, work func(js jetstream.JetStream, worker int, stop func() bool)) bool {
	// How long the consumer must stay empty; longer than a message is under way.
	const quiet = 3 * time.Second
	var stopped sync.WaitGroup
	end, empty := r.now()+*heal, time.Duration(0)
	var mu sync.Mutex
	done := func() bool {
		mu.Lock()
		defer mu.Unlock()
		return empty != 0 && r.now()-empty > quiet || r.now() > end
	}
	for w := range 3 {
		_, js := r.js(*nodes)
		stopped.Go(func() { work(js, 100+w, done) })
	}
	_, js := r.js(*nodes)
	last := ""
	for ; !done(); time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		c, err := js.Consumer(ctx, stream, consumer)
		cancel()
		n := uint64(1)
		if err == nil {
			i := c.CachedInfo()
			n = i.NumPending + uint64(i.NumAckPending) + left(js)
			last = fmt.Sprintf("%+v", i)
		}
		mu.Lock()
		if n > 0 {
			empty = 0
		} else if empty == 0 {
			empty = r.now()
		}
		mu.Unlock()
	}
	stopped.Wait()
	if empty == 0 {
		r.bad("messages are left", "in %s after %v: %s", stream, *heal, last)
	}
	return empty != 0
}

func nothing(jetstream.JetStream) uint64 { return 0 }
