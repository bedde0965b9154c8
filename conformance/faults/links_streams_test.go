package faults

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/internal/workload"
)

// copiedStream is a stream of one cluster, with a mirror and a stream with sources in each cluster
// that is linked with it.
type copiedStream struct {
	n      *network
	at     *linkedCluster
	origin jetstream.JetStream
	nc     *nats.Conn
	copies []*streamCopy
	acked  []string
}

type streamCopy struct {
	name string
	at   *linkedCluster
	js   jetstream.JetStream
	nc   *nats.Conn
}

// copyStreams has each cluster copy the streams of its neighbours.
func (l *linkLoad) copyStreams(ctx context.Context) {
	l.n.t.Helper()
	for _, s := range l.n.sites {
		c := &copiedStream{n: l.n, at: s}
		c.nc, c.origin = trial.Connect(l.n.t, s.URLs(), nats.IgnoreDiscoveredServers())
		l.create(ctx, s, c.origin, jetstream.StreamConfig{Name: "S_" + s.Name, Subjects: []string{"stored." + s.Name + ".>"}})
		l.streams = append(l.streams, c)
	}
	for _, c := range l.streams {
		from := &jetstream.StreamSource{Name: "S_" + c.at.Name, External: &jetstream.ExternalStream{APIPrefix: "$JS." + c.at.Name + ".API"}}
		for _, s := range l.n.sites {
			if !slices.Contains(s.hubs, c.at.Name) && !slices.Contains(c.at.hubs, s.Name) {
				continue
			}
			for name, cfg := range map[string]jetstream.StreamConfig{"M_": {Mirror: from}, "F_": {Sources: []*jetstream.StreamSource{from}}} {
				copied := &streamCopy{name: name + c.at.Name, at: s}
				copied.nc, copied.js = trial.Connect(l.n.t, s.URLs(), nats.IgnoreDiscoveredServers())
				cfg.Name = copied.name
				l.create(ctx, s, copied.js, cfg)
				c.copies = append(c.copies, copied)
			}
		}
	}
}

func (l *linkLoad) create(ctx context.Context, s *linkedCluster, js jetstream.JetStream, cfg jetstream.StreamConfig) {
	l.n.t.Helper()
	cfg.AllowDirect = true
	cfg.Replicas = 1
	if len(s.Nodes) >= 3 {
		cfg.Replicas = 3
	}
	l.n.eventually(ctx, cfg.Name+" is created in "+s.Name, func(ctx context.Context) error {
		_, err := js.CreateStream(ctx, cfg)
		return err
	})
}

const (
	storePause = 10 * time.Millisecond
	storeTime  = 2 * time.Second
)

// publish stores messages one by one. Each is tried again until it is acknowledged.
func (c *copiedStream) publish(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		id := strconv.Itoa(i)
		for ctx.Err() == nil {
			attempt, cancel := context.WithTimeout(context.Background(), storeTime)
			_, err := c.origin.Publish(attempt, fmt.Sprintf("stored.%s.%d", c.at.Name, i%10), []byte(id), jetstream.WithMsgID(id))
			cancel()
			if err == nil {
				c.acked = append(c.acked, id)
				break
			}
			trial.Pause(ctx)
		}
		select {
		case <-ctx.Done():
		case <-time.After(storePause):
		}
	}
}

// check verifies that the origin has every acknowledged message, and that all copies equal it.
func (c *copiedStream) check(ctx context.Context) {
	c.n.t.Helper()
	since := time.Now()
	var origin []workload.Stored
	c.n.eventually(ctx, "S_"+c.at.Name+" can be read", func(ctx context.Context) error {
		s, err := c.origin.Stream(ctx, "S_"+c.at.Name)
		if err != nil {
			return err
		}
		if origin, err = readAll(ctx, c.nc, "S_"+c.at.Name); err == nil && uint64(len(origin)) != s.CachedInfo().State.Msgs {
			err = fmt.Errorf("%d of %d messages were read", len(origin), s.CachedInfo().State.Msgs)
		}
		return err
	})
	count := map[string]int{}
	for _, m := range origin {
		count[m.ID]++
	}
	for _, id := range c.acked {
		if count[id] != 1 {
			c.n.t.Errorf("S_%s (%s) has %d times what was acknowledged as %s", c.at.Name, c.at.program, count[id], id)
			break
		}
	}
	for _, copied := range c.copies {
		c.n.eventually(ctx, copied.name+" in "+copied.at.Name+" is equal to its origin", func(ctx context.Context) error {
			got, err := readAll(ctx, copied.nc, copied.name)
			if err != nil {
				return err
			}
			return differ(origin, got, copied.name[0] == 'M')
		})
	}
	c.n.eventually(ctx, "S_"+c.at.Name+" has one consumer for each copy", func(ctx context.Context) error {
		s, err := c.origin.Stream(ctx, "S_"+c.at.Name)
		if err == nil && s.CachedInfo().State.Consumers > len(c.copies) {
			err = fmt.Errorf("it has %d for %d copies", s.CachedInfo().State.Consumers, len(c.copies))
		}
		return err
	})
	c.n.faults.Note("copies of %d messages of %s were right after %v", len(origin), c.at.Name, time.Since(since).Round(time.Millisecond))
}

// readAll is like workload.ReadStream, but returns an error instead of failing the test.
func readAll(ctx context.Context, nc *nats.Conn, stream string) (all []workload.Stored, err error) {
	for next := uint64(1); ; next = all[len(all)-1].Seq + 1 {
		batch, err := workload.ReadFrom(ctx, nc, stream, next)
		if err != nil || len(batch) == 0 {
			return all, err
		}
		all = append(all, batch...)
	}
}

// differ compares a copy with its origin. Mirrors have the same sequences and headers.
func differ(origin, copied []workload.Stored, mirror bool) error {
	for i := range min(len(origin), len(copied)) {
		if o, c := origin[i], copied[i]; o.ID != c.ID || mirror && o != c {
			return fmt.Errorf("message %d is %s at %d, not %s at %d", i, c.ID, c.Seq, o.ID, o.Seq)
		}
	}
	if len(origin) != len(copied) {
		return fmt.Errorf("it has %d messages of %d", len(copied), len(origin))
	}
	return nil
}
