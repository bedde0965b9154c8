//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// ordered has workers process the messages of a few keys in order. Each message is delivered only
// after the earlier ones of its key were acknowledged or terminated, except that inFlight messages
// of a key may be open at a time. No two workers have messages of a key at a time.
type ordered struct {
	gauge
	inFlight int

	mu        sync.Mutex
	published map[string]outcome
	backlog   map[string]int // by key: acknowledged publishes, less the answered messages
	came      []turn
	answered  map[uint64]time.Duration // by message: when its first ack or term was sent
	confirmed map[uint64]time.Duration // by message: when its ack was first confirmed
}

// turn is a delivery of an ordered message.
type turn struct {
	Seq, Delivery uint64 // Delivery is the consumer sequence
	Key           string
	Worker        int
	Pulled, At    time.Duration
	Done          time.Duration // when the worker answered; 0: never
	Server        string
}

const (
	orderedWait = 2 * time.Second // the consumer's ack wait
	// orderedBacklog bounds the backlog of a key. Workers finish about nine messages of a key each
	// second, so they could not otherwise catch up after a long run.
	orderedBacklog = 200
)

func (o *ordered) setup(js jetstream.JetStream, replicas func() int) error {
	o.published, o.answered, o.confirmed = map[string]outcome{}, map[uint64]time.Duration{}, map[uint64]time.Duration{}
	o.backlog, o.inFlight = map[string]int{}, 1+2*int(*seed%2)
	ctx := context.Background()
	s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERED", Subjects: []string{"ordered.*"}, Replicas: replicas(), Duplicates: time.Hour})
	if err == nil {
		_, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{
			Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, AckWait: orderedWait,
			Metadata: map[string]string{"weir.order_by": "subject:2", "weir.order_in_flight": fmt.Sprint(o.inFlight)},
		})
	}
	return err
}

func (o *ordered) clients(r *run) {
	for p := range 3 {
		_, js := r.js(*nodes)
		rng := random(p)
		r.wg.Go(func() {
			for i := 0; !r.over(); i++ {
				key := fmt.Sprint("ordered.", min(rng.IntN(6), rng.IntN(6))) // some keys are busier
				o.publish(r, js, key, fmt.Sprintf("%d-%d", p, i))
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	for w := range *nodes + 2 {
		_, js := r.js(w)
		r.wg.Go(func() { o.work(r, js, w, r.over) })
	}
}

// publish sends a message unless the backlog of its key is full.
func (o *ordered) publish(r *run, js jetstream.JetStream, key, data string) {
	o.mu.Lock()
	full := o.backlog[key] >= orderedBacklog
	o.mu.Unlock()
	if full {
		return
	}
	result := put(r, js, key, data)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.published[data] = result
	if result == acked {
		o.backlog[key]++
	}
}

func (o *ordered) work(r *run, js jetstream.JetStream, worker int, stop func() bool) {
	rng := random(worker)
	var busy sync.WaitGroup // messages being processed while more are pulled
	defer busy.Wait()
	pull(r, js, "ORDERED", "workers", stop, func(m jetstream.Msg, d delivery) {
		meta, err := m.Metadata()
		must(err)
		t := turn{Seq: meta.Sequence.Stream, Delivery: meta.Sequence.Consumer, Key: m.Subject(), Worker: worker, Pulled: d.Pulled, At: d.At, Server: d.Server}
		answer, took := rng.IntN(25), time.Duration(rng.IntN(60))*time.Millisecond
		o.ok(r)
		do := func() {
			time.Sleep(took)
			t.Done = r.now()
			o.answer(r, m, &t, answer)
			o.mu.Lock()
			defer o.mu.Unlock()
			o.came = append(o.came, t)
		}
		if o.inFlight > 1 {
			busy.Go(do)
		} else {
			do()
		}
	})
}

func (o *ordered) answer(r *run, m jetstream.Msg, t *turn, answer int) {
	switch answer {
	case 0: // the worker forgets the message
		t.Done = 0
		return
	case 1:
		_ = m.Nak() // a lost nak equals a forgotten message
		return
	}
	o.mu.Lock()
	if _, again := o.answered[t.Seq]; !again {
		o.answered[t.Seq] = t.Done
		o.backlog[t.Key]--
	}
	o.mu.Unlock()
	switch answer {
	case 2:
		_ = m.Term()
	case 3, 4, 5, 6:
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		if ackIsConfirmed(ctx, m) {
			o.mu.Lock()
			defer o.mu.Unlock()
			if _, again := o.confirmed[t.Seq]; !again {
				o.confirmed[t.Seq] = r.now()
			}
		}
	default:
		_ = m.Ack()
	}
}

func (o *ordered) history() any {
	return map[string]any{"came": o.came, "answered": o.answered, "confirmed": o.confirmed, "published": o.published}
}

func (o *ordered) check(r *run, js jetstream.JetStream) string {
	whole := finish(r, "ORDERED", "workers", nothing, func(js jetstream.JetStream, w int, stop func() bool) { o.work(r, js, w, stop) })
	stored, err := readAll(js, "ORDERED")
	if err != nil {
		r.bad("final read failed", "ORDERED: %v", err)
		return "not read"
	}
	keys, known := map[string][]uint64{}, map[string]bool{}
	for _, e := range stored {
		keys[e.Subject] = append(keys[e.Subject], e.Seq)
		known[e.Data] = true
		if _, done := o.answered[e.Seq]; whole && !done {
			r.bad("ordered message gone without an ack", "%+v", e)
		}
	}
	for data, result := range o.published {
		if result == acked && !known[data] {
			r.bad("lost after its ack", "%s in ORDERED", data)
		}
	}
	slices.SortFunc(o.came, func(a, b turn) int { return cmp.Compare(a.Delivery, b.Delivery) })
	for i, t := range o.came {
		var open []uint64
		for _, earlier := range keys[t.Key] {
			if earlier >= t.Seq {
				break
			}
			if at, done := o.answered[earlier]; !done || at > t.At {
				open = append(open, earlier)
			}
		}
		if len(open) >= o.inFlight {
			r.bad("delivered before earlier ones of its key were done", "%v before %+v", open, t)
		}
		if at, ok := o.confirmed[t.Seq]; ok && t.Pulled > at {
			r.bad("ordered message delivered after its ack was confirmed", "confirmed at %v: %+v", at, t)
		}
		for _, later := range o.came[i+1:] {
			if o.overlaps(t, later) {
				r.bad("two workers had messages of a key", "%+v, then %+v", t, later)
			}
		}
	}
	return fmt.Sprintf("%d stored of %d keys, up to %d in flight, %d deliveries, %d confirmed; %s", len(stored), len(keys), o.inFlight, len(o.came), len(o.confirmed), o.longest(r, "ORDERED"))
}

// overlaps reports whether another worker received a later delivery of the key while a worker held
// t. The server sent t after the worker's pull, so its ack wait lasted at least until orderedWait
// after that pull. An ack for an earlier delivery of t may arrive late, and frees the key, too.
func (o *ordered) overlaps(t, later turn) bool {
	end := t.Pulled + orderedWait
	if t.Done != 0 {
		end = min(end, t.Done)
	}
	if at, ok := o.answered[t.Seq]; ok && later.Seq != t.Seq {
		end = min(end, at)
	}
	return later.Key == t.Key && later.Worker != t.Worker && later.At < end
}
