//go:build linux

package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// letters has workers that acknowledge parcels or give them up. In the end each parcel is either
// acknowledged or has one letter. The seed decides what else happens to them:
//
//   - the parcels are a work queue, which is empty in the end
//   - letters are sent back, and their parcels come again
//   - parcels leave their stream by a limit while workers have them
type letters struct {
	gauge
	kind lettersKind

	mu        sync.Mutex
	published map[string]outcome
	came      map[string]int             // the number of deliveries, by parcel
	most      uint64                     // the highest delivery count of any message
	sent      map[string]map[uint64]bool // the acks that were sent, by parcel and sequence
	confirmed map[string]map[uint64]bool // the acks that were confirmed
}

type lettersKind uint64

const (
	workQueue lettersKind = iota
	sentBack
	evicted
	lettersKinds
)

const maxDeliver = 3

func (l *letters) setup(js jetstream.JetStream, replicas func() int) error {
	l.kind = lettersKind(*seed) % lettersKinds
	l.published, l.came = map[string]outcome{}, map[string]int{}
	l.sent, l.confirmed = map[string]map[uint64]bool{}, map[string]map[uint64]bool{}
	ctx := context.Background()
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "LETTERS", Subjects: []string{"letters.*"}, Replicas: replicas()}); err != nil {
		return err
	}
	parcels := jetstream.StreamConfig{Name: "PARCELS", Subjects: []string{"parcels.*"}, Replicas: replicas(), Duplicates: time.Hour}
	worker := jetstream.ConsumerConfig{
		Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Second, MaxDeliver: maxDeliver, MaxAckPending: 200,
		Metadata: map[string]string{"weir.dead_letter": "letters.parcels"},
	}
	switch l.kind {
	case workQueue:
		parcels.Retention = jetstream.WorkQueuePolicy
	case evicted:
		parcels.MaxMsgs = 20
		worker.Metadata["weir.dead_letter_expired"] = "true"
	}
	if *seed%2 == 0 {
		worker.Metadata["weir.order_by"] = "subject:2"
	}
	s, err := js.CreateStream(ctx, parcels)
	if err == nil {
		_, err = s.CreateConsumer(ctx, worker)
	}
	return err
}

func (l *letters) clients(r *run) {
	for p := range 2 {
		_, js := r.js(*nodes)
		rng := random(p)
		r.wg.Go(func() {
			for i := 0; !r.over(); i++ {
				parcel := fmt.Sprintf("%d-%d", p, i)
				result := put(r, js, fmt.Sprint("parcels.", rng.IntN(30)), parcel)
				l.mu.Lock()
				l.published[parcel] = result
				l.mu.Unlock()
				time.Sleep(30 * time.Millisecond)
			}
		})
	}
	for w := range *nodes + 2 {
		_, js := r.js(w)
		r.wg.Go(func() { l.work(r, js, w, r.over) })
	}
	if l.kind == sentBack {
		nc := r.dial(*nodes)
		r.wg.Go(func() {
			for r.sleepUntil(r.now() + 500*time.Millisecond) {
				// The next request continues.
				_, _ = nc.Request("$JS.API.STREAM.MSG.RETURN.LETTERS", nil, 5*time.Second)
			}
		})
	}
}

func (l *letters) work(r *run, js jetstream.JetStream, worker int, stop func() bool) {
	rng := random(worker)
	pull(r, js, "PARCELS", "workers", stop, func(m jetstream.Msg, d delivery) {
		meta, err := m.Metadata()
		must(err)
		l.mu.Lock()
		l.came[d.Job]++
		l.most = max(l.most, d.Times)
		l.mu.Unlock()
		l.ok(r)
		switch rng.IntN(8) {
		case 0, 1: // the worker forgets the parcel
			return
		case 2:
			_ = m.Nak() // a lost nak equals a forgotten parcel
			return
		case 3, 4:
			_ = m.TermWithReason("unfit")
			return
		}
		l.note(l.sent, d.Job, meta.Sequence.Stream)
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		if ackIsConfirmed(ctx, m) {
			l.note(l.confirmed, d.Job, meta.Sequence.Stream)
		}
	})
}

func (l *letters) note(acks map[string]map[uint64]bool, parcel string, seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if acks[parcel] == nil {
		acks[parcel] = map[uint64]bool{}
	}
	acks[parcel][seq] = true
}

func (l *letters) history() any {
	return map[string]any{"published": l.published, "came": l.came, "sent": l.sent, "confirmed": l.confirmed}
}

func (l *letters) check(r *run, js jetstream.JetStream) string {
	whole := finish(r, "PARCELS", "workers", nothing, func(js jetstream.JetStream, w int, stop func() bool) { l.work(r, js, w, stop) })
	stored, err := readAll(js, "LETTERS")
	if err != nil {
		r.bad("final read failed", "LETTERS: %v", err)
		return "not read"
	}
	have := map[string][]uint64{}
	for _, e := range stored {
		have[e.Data] = append(have[e.Data], e.Seq)
		if _, ok := l.published[e.Data]; !ok {
			r.bad("letter from nowhere", "%+v", e)
		}
	}
	for parcel, result := range l.published {
		ends := fmt.Sprintf("%s has letters %v and confirmed acks of %v", parcel, have[parcel], l.confirmed[parcel])
		if len(have[parcel])+len(l.confirmed[parcel]) > 1 {
			r.bad("parcel has several ends", "%s", ends)
		}
		// A parcel that was evicted before it was delivered needs no end.
		if stays := result == acked && l.kind != evicted || l.came[parcel] > 0; whole && stays && len(have[parcel])+len(l.sent[parcel]) == 0 {
			r.bad("parcel lost", "%s was delivered %d times", parcel, l.came[parcel])
		}
	}
	if l.most > maxDeliver {
		r.bad("delivered more often than max_deliver", "%d times in PARCELS", l.most)
	}
	if l.kind == workQueue && whole {
		if left, err := readAll(js, "PARCELS"); err != nil || len(left) > 0 {
			r.bad("work queue keeps messages that are done", "%d: %v (%v)", len(left), left[:min(3, len(left))], err)
		}
	}
	return fmt.Sprintf("%s: %d parcels, %d acks confirmed, %d letters, the last is %d; %s", [...]string{"work queue", "sent back", "evicted"}[l.kind],
		len(l.published), len(l.confirmed), len(stored), lastSeq(stored), l.longest(r, "PARCELS"))
}

func lastSeq(all []entry) uint64 {
	if len(all) == 0 {
		return 0
	}
	return all[len(all)-1].Seq
}
