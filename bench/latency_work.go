package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// The stream OLD has 1 GB, which is not in the page cache when its readers begin.
const (
	oldMessages = 1_000_000
	oldSubjects = 2000
)

// steadyLoad publishes at a fixed rate, whatever the servers answer. Each wait counts from the
// moment at which its message was due.
type steadyLoad struct {
	*work
	volumes []string
	js      []jetstream.JetStream // one for each server
	hasOld  bool
}

// arrivals records when each message of a load was first answered, in Unix nanoseconds.
type arrivals struct {
	at    []atomic.Int64
	count atomic.Int64
}

func (a *arrivals) note(subject string) {
	n, err := strconv.Atoi(subject[strings.LastIndexByte(subject, '.')+1:])
	if err == nil && n < len(a.at) && a.at[n].CompareAndSwap(0, time.Now().UnixNano()) {
		a.count.Add(1)
	}
}

// percentiles counts a missing message as if it arrived now.
func (a *arrivals) percentiles(due func(int) time.Time) [2]float64 {
	ms := make([]float64, len(a.at))
	for n := range ms {
		ms[n] = float64(cmp.Or(a.at[n].Load(), time.Now().UnixNano())-due(n).UnixNano()) / 1e6
	}
	slices.Sort(ms)
	return [2]float64{ms[len(ms)/2], ms[len(ms)*99/100]}
}

func (s *steadyLoad) measure(c *latencyCase) (l latencies, err error) {
	total := max(int(s.length.Seconds()*float64(c.rate)), 1)
	acks, deliveries := arrivals{at: make([]atomic.Int64, total)}, arrivals{at: make([]atomic.Int64, total)}
	if c.readers > 0 {
		if err := s.makeCold(); err != nil {
			return l, err
		}
	}
	if err := errors.Join(s.listen(c.streams, &acks, &deliveries), pause(s.ctx, 3*time.Second)); err != nil {
		return l, err
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.length)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer cancel()
	var read atomic.Int64
	for i := range c.readers {
		readers.Go(func() { readSubjects(ctx, s.js[i%len(s.js)], &read) })
	}
	begun := time.Now()
	due := func(n int) time.Time { return begun.Add(time.Duration(n) * time.Second / time.Duration(c.rate)) }
	for n := 0; n < total && err == nil; n++ {
		time.Sleep(time.Until(due(n)))
		at := n % len(s.conns)
		err = s.conns[at].PublishMsg(&nats.Msg{
			Subject: fmt.Sprint("L", rand.N(c.streams)), Reply: fmt.Sprintf("acks.%d.%d", at, n),
			Header: nats.Header{"N": {strconv.Itoa(n)}}, Data: s.payload,
		})
	}
	l.oldRate = float64(read.Load()) / s.length.Seconds()
	for err == nil && min(acks.count.Load(), deliveries.count.Load()) < int64(total) && time.Since(due(total)) < 20*time.Second {
		err = pause(s.ctx, 50*time.Millisecond)
	}
	l.ack, l.delivery = acks.percentiles(due), deliveries.percentiles(due)
	return l, err
}

// reconnect replaces all connections, which ends their subscriptions.
func (s *steadyLoad) reconnect() error {
	s.close()
	s.conns, s.js = nil, nil
	for i, node := range s.cluster.Nodes {
		if err := s.connect(node); err != nil {
			return err
		}
		js, err := jetstream.New(s.conns[i])
		if err != nil {
			return err
		}
		s.js = append(s.js, js)
	}
	return nil
}

// listen creates the live streams with a durable consumer each, and subscribes to the acks.
func (s *steadyLoad) listen(streams int, acks, deliveries *arrivals) error {
	err := s.reconnect()
	for i := 0; i < streams && err == nil; i++ {
		err = procs.Until(s.ctx, "a live stream is consumed", func() error {
			ctx, cancel := context.WithTimeout(s.ctx, 5*time.Second)
			defer cancel()
			stream, err := s.js[i%len(s.js)].CreateStream(ctx, jetstream.StreamConfig{Name: fmt.Sprint("L", i), Replicas: 3})
			if err == nil {
				err = stream.Purge(ctx)
			}
			if err != nil {
				return err
			}
			c, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "live"})
			if err == nil {
				_, err = c.Consume(func(m jetstream.Msg) {
					deliveries.note(m.Headers().Get("N"))
					_ = m.Ack() // a lost connection shows as missing messages
				})
			}
			return err
		})
	}
	for i := 0; i < len(s.conns) && err == nil; i++ {
		_, err = s.conns[i].Subscribe(fmt.Sprintf("acks.%d.*", i), func(m *nats.Msg) {
			if len(m.Data) > 0 && !bytes.Contains(m.Data, []byte(`"error"`)) {
				acks.note(m.Subject)
			}
		})
	}
	return err
}

// makeCold fills the stream OLD once. It then empties the caches of the servers and of the system.
func (s *steadyLoad) makeCold() (err error) {
	if !s.hasOld {
		s.hasOld, err = true, s.fillOld()
	}
	for _, node := range s.cluster.Nodes {
		err = errors.Join(err, node.Stop(s.ctx))
	}
	err = errors.Join(err, s.cluster.Start(s.ctx))
	for _, dir := range s.volumes {
		err = errors.Join(err, settleDisk(s.ctx, dir), forgetFiles(dir))
	}
	return err
}

func (s *steadyLoad) fillOld() error {
	if err := s.reconnect(); err != nil {
		return err
	}
	err := procs.Until(s.ctx, "the stream OLD exists", func() error {
		ctx, cancel := context.WithTimeout(s.ctx, 5*time.Second)
		defer cancel()
		_, err := s.js[0].CreateStream(ctx, jetstream.StreamConfig{Name: "OLD", Subjects: []string{"old.*"}, Replicas: 3})
		return err
	})
	if err != nil {
		return err
	}
	return publishAll(s.js[0], oldMessages, s.row.size, func(i int) string { return fmt.Sprint("old.", i%oldSubjects) })
}

// readSubjects reads the history of one random subject after the other. After an error it takes the
// next subject, so errors show in the rate.
func readSubjects(ctx context.Context, js jetstream.JetStream, read *atomic.Int64) {
	for pause(ctx, time.Millisecond) == nil {
		filter := []string{fmt.Sprint("old.", rand.N(oldSubjects))}
		c, err := js.CreateConsumer(ctx, "OLD", jetstream.ConsumerConfig{FilterSubjects: filter, AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true, Replicas: 1})
		if err != nil {
			continue
		}
		if batch, err := c.Fetch(oldMessages/oldSubjects, jetstream.FetchContext(ctx)); err == nil {
			for range batch.Messages() {
				read.Add(1)
			}
		}
	}
}
