package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// The stream FULL has a backlog of messages, on the subjects "full.<number>.x" in turn.
const (
	backlogStream = "FULL"
	backlog       = 200_000
	fullSubjects  = 1000
)

// stored is the number of messages in FULL, which is the same for each subject.
func (t *trial) stored() int { return max(t.count(backlog)/fullSubjects, 1) * fullSubjects }

// full returns the stream FULL, and a client that is not at its leader.
func (t *trial) full() (jetstream.Stream, jetstream.JetStream, error) {
	s, js, err := t.stream(backlogStream, t.creating(jetstream.StreamConfig{Name: backlogStream, Subjects: []string{"full.>"}}))
	if err == nil {
		err = t.fillOnce(backlogStream, js, numbered("full.%d.x", fullSubjects), t.stored())
	}
	return s, js, err
}

// consumersOfFull is trial.consumers for the stream FULL.
func (t *trial) consumersOfFull(n, clients int, cfg consumerConfig, filter string) ([]jetstream.Consumer, error) {
	s, _, err := t.full()
	if err != nil {
		return nil, err
	}
	return t.consumers(s, n, clients, cfg, filter)
}

// take consumes n messages, or fewer if the cell's time ends first.
func (t *trial) take(handles []jetstream.Consumer, n int, handle handler) error {
	return t.measure(func() (int, error) {
		c, err := t.consume(handles, handle)
		if err == nil {
			err = t.awaitMessages(&c.done, n)
		}
		if err != nil {
			return 0, err
		}
		return c.stop(c.done.Load() >= int64(n))
	})
}

// drain returns a cell in which several clients share the backlog of one consumer.
func drain(cfg consumerConfig, clients int, handle handler) func(*trial) error {
	return func(t *trial) error {
		handles, err := t.consumersOfFull(1, clients, cfg, "")
		if err != nil {
			return err
		}
		return t.take(handles, t.stored(), handle)
	}
}

// several returns a cell with n consumers. With a filter, each receives the messages of one
// subject. Without a filter, all receive the same last messages of the stream, so many that the
// deliveries add up to one backlog.
func several(n int, filter string) func(*trial) error {
	return func(t *trial) error {
		var cfg consumerConfig
		n, each := t.fewer(n), t.stored()/fullSubjects
		if filter == "" {
			each = t.stored() / n
			cfg.DeliverPolicy, cfg.OptStartSeq = jetstream.DeliverByStartSequencePolicy, uint64(t.stored()-each+1)
		}
		handles, err := t.consumersOfFull(n, 1, cfg, filter)
		if err != nil {
			return err
		}
		return t.take(handles, n*each, ack)
	}
}

// fetch returns a cell in which several clients fetch n messages of one consumer in batches.
func fetch(cfg consumerConfig, clients, batch, n int, handle handler) func(*trial) error {
	return func(t *trial) error {
		handles, err := t.consumersOfFull(1, clients, cfg, "")
		if err != nil {
			return err
		}
		return t.measure(func() (int, error) {
			var done atomic.Int64
			err := inParallel(clients, clients, func(client int) (err error) {
				for i := 0; err == nil && i < max(t.count(n)/clients/batch, 1) && !t.late(); i++ {
					err = t.fetchOnce(handles[client], batch, handle, &done)
				}
				return err
			})
			if err == nil {
				err = t.awaitAcks(handles[0], true)
			}
			return int(done.Load()), err
		})
	}
}

func (t *trial) fetchOnce(c jetstream.Consumer, size int, handle handler, done *atomic.Int64, options ...jetstream.FetchOpt) error {
	batch, err := c.Fetch(size, options...)
	if err != nil {
		return err
	}
	for m := range batch.Messages() {
		if _, err := handle(t, m); err != nil {
			return err
		}
		done.Add(1)
	}
	return batch.Error()
}

// shuffled keeps half of the backlog pending, and acknowledges a random message for each that
// comes.
func (t *trial) shuffled() error {
	n := t.stored()
	handles, err := t.consumersOfFull(1, 1, consumerConfig{MaxAckPending: n/2 + 1000}, "")
	if err != nil {
		return err
	}
	var held []jetstream.Msg
	got := 0
	handle := func(_ *trial, m jetstream.Msg) (_ bool, err error) {
		held, got = append(held, m), got+1
		for err == nil && (len(held) > n/2 || got == n && len(held) > 0) {
			i, last := rand.IntN(len(held)), len(held)-1
			err = held[i].Ack()
			held[i], held = held[last], held[:last]
		}
		return true, err
	}
	return t.measure(func() (int, error) {
		c, err := t.consume(handles, handle)
		if err == nil {
			err = t.await("all messages have come", func() bool { return c.done.Load() == int64(n) })
		}
		if err != nil {
			return 0, err
		}
		return c.stop(true)
	})
}

func (t *trial) ordered() error {
	_, js, err := t.full()
	if err != nil {
		return err
	}
	return t.measure(func() (int, error) {
		c, err := js.OrderedConsumer(t.ctx, backlogStream, jetstream.OrderedConsumerConfig{})
		if err != nil {
			return 0, err
		}
		var done atomic.Int64
		running, err := c.Consume(func(jetstream.Msg) { done.Add(1) })
		if err != nil {
			return 0, err
		}
		defer running.Stop()
		err = t.awaitMessages(&done, t.stored())
		return int(done.Load()), err
	})
}

func (t *trial) push() error {
	s, _, err := t.full()
	if err != nil {
		return err
	}
	c, err := s.CreatePushConsumer(t.ctx, consumerConfig{Durable: "c", DeliverSubject: "pushed", DeliverGroup: "q", AckWait: 5 * time.Minute})
	if err != nil {
		return err
	}
	var members [4]jetstream.JetStream
	for i := range members {
		members[i], err = t.client(c.CachedInfo().Cluster)
		if err != nil {
			return err
		}
	}
	return t.measure(func() (int, error) {
		var done atomic.Int64
		until := t.until
		for _, js := range members {
			if _, err := js.Conn().QueueSubscribe("pushed", "q", func(m *nats.Msg) {
				if time.Now().Before(until) && m.Ack() == nil {
					done.Add(1)
				}
			}); err != nil {
				return 0, err
			}
		}
		err := t.awaitMessages(&done, t.stored())
		if err == nil && !t.late() {
			err = t.awaitAcks(c, false)
		}
		return int(done.Load()), err
	})
}

// info returns a cell that requests the info of a consumer with a backlog and with the given number
// of wildcard filters.
func info(filters int) func(*trial) error {
	return func(t *trial) error {
		handles, err := t.consumersOfFull(1, 4, consumerConfig{FilterSubjects: numbered("full.%d.*", filters)}, "")
		if err != nil {
			return err
		}
		return t.askInfo(handles, 4_000)
	}
}

func (t *trial) askInfo(handles []jetstream.Consumer, n int) error {
	return t.repeat(len(handles), t.count(n), func(client int) error {
		_, err := handles[client].Info(t.ctx)
		return err
	})
}

func (t *trial) ephemeral() error {
	_, js, err := t.full()
	if err != nil {
		return err
	}
	return t.repeat(4, t.count(1_000), func(int) error {
		c, err := js.CreateConsumer(t.ctx, backlogStream, consumerConfig{FilterSubject: "full.7.x", InactiveThreshold: time.Minute})
		if err != nil {
			return err
		}
		return js.DeleteConsumer(t.ctx, backlogStream, c.CachedInfo().Name)
	})
}

// core measures the least that a delivery and its ack can cost: a core NATS message with a long
// reply subject, and an answer that has no subscriber.
func (t *trial) core() error {
	const burst = 250
	js, err := t.client(&jetstream.ClusterInfo{Leader: t.cluster.Nodes[0].Name})
	if err != nil {
		return err
	}
	from, to, room := t.js.Conn(), js.Conn(), make(chan struct{}, 4)
	var done atomic.Int64
	_, err = to.Subscribe("core", func(m *nats.Msg) {
		_ = m.Respond([]byte("+ACK")) // a broken connection fails the cell by its timeout
		if done.Add(1)%burst == 0 {
			<-room
		}
	})
	if err := errors.Join(err, (&work{ctx: t.ctx}).awaitRoute(from, to)); err != nil {
		return err
	}
	return t.measure(func() (n int, err error) {
		for ; err == nil && n < t.stored() && !t.late(); n += burst {
			select {
			case room <- struct{}{}:
			case <-t.ctx.Done():
			}
			for i := 0; i < burst && err == nil; i++ {
				err = from.PublishRequest("core", fmt.Sprint("no.ack.FULL.c0.1.", n+i, ".100000.1790000000000000000.100000"), t.payload)
			}
		}
		if err == nil {
			err = t.await("all messages have come", func() bool { return done.Load() == int64(n) })
		}
		return n, errors.Join(err, to.Flush())
	})
}
