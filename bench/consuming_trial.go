package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// trial runs cells on the servers of one program, one cell at a time.
type trial struct {
	*consuming
	cluster *procs.Cluster
	payload []byte
	filled  map[string]bool // the streams that are filled once, and kept for later cells

	// The other fields belong to the cell under way. fail ends it with an error, from any
	// goroutine.
	ctx    context.Context
	fail   context.CancelCauseFunc
	js     jetstream.JetStream // for preparations
	conns  []*nats.Conn
	until  time.Time // when the cell starts no more work
	result figure
}

func (o *consuming) newTrial(c *procs.Cluster) *trial {
	return &trial{consuming: o, cluster: c, payload: newPayload(o.size), filled: map[string]bool{}}
}

// run runs a cell, and then deletes its consumers and streams.
func (t *trial) run(ctx context.Context, c cell) (_ figure, err error) {
	ctx, cancel := context.WithTimeout(ctx, t.limit+spareTime)
	defer cancel()
	t.ctx, t.fail = context.WithCancelCause(ctx)
	defer t.fail(nil)
	t.js, err = t.client(nil)
	if err != nil {
		return figure{}, err
	}
	defer t.js.Conn().Close()
	t.conns = nil
	err = c.do(t)
	err = cmp.Or(context.Cause(t.ctx), err)
	for _, nc := range t.conns {
		nc.Close()
	}
	return t.result, errors.Join(err, t.cleanUp(ctx))
}

func (t *trial) cleanUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), spareTime)
	defer cancel()
	for _, name := range []string{backlogStream, liveStream, keysStream, objectsStream} {
		s, err := t.js.Stream(ctx, name)
		switch {
		case errors.Is(err, jetstream.ErrStreamNotFound):
			continue
		case err != nil:
		case !t.filled[name]:
			err = t.js.DeleteStream(ctx, name)
		default:
			err = deleteConsumers(ctx, s)
		}
		if err != nil {
			return fmt.Errorf("clean up %s: %w", name, err)
		}
	}
	return nil
}

func deleteConsumers(ctx context.Context, s jetstream.Stream) error {
	var names []string
	list := s.ConsumerNames(ctx)
	for name := range list.Name() {
		names = append(names, name)
	}
	return errors.Join(list.Err(), inParallel(16, len(names), func(i int) error {
		if err := s.DeleteConsumer(ctx, names[i]); !errors.Is(err, jetstream.ErrConsumerNotFound) {
			return err
		}
		return nil // the consumer's client has already deleted it
	}))
}

// measure takes the cell's figure from work, which returns how many messages it has handled.
func (t *trial) measure(work func() (int, error)) error {
	// Lets the servers finish the preparation.
	if err := pause(t.ctx, 50*time.Millisecond); err != nil {
		return err
	}
	m, err := beginMeter(t.cluster)
	if err != nil {
		return err
	}
	t.until = m.begun.Add(t.limit)
	n, err := work()
	if err != nil || n == 0 {
		return cmp.Or(err, errors.New("no message was handled"))
	}
	t.result, err = m.done(n)
	return err
}

// late reports whether the cell must start no more work.
func (t *trial) late() bool { return time.Now().After(t.until) || t.ctx.Err() != nil }

// count scales a number of messages or keys.
func (t *trial) count(n int) int {
	if t.size > 1024 {
		n /= 5
	}
	return max(int(float64(n)*t.scale), 1)
}

// fewer scales a number of consumers down, to no fewer than 10. It never raises the number.
func (t *trial) fewer(n int) int { return min(n, max(int(float64(n)*t.scale), 10)) }

// client connects to a server that is not the leader in of, if there is such a server. Most clients
// of a cluster are not at their leader.
func (t *trial) client(of *jetstream.ClusterInfo) (jetstream.JetStream, error) {
	at := t.cluster.Nodes[0]
	for _, n := range t.cluster.Nodes {
		if of != nil && n.Name != of.Leader {
			at = n
		}
	}
	nc, err := nats.Connect(at.URL(), nats.NoReconnect())
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", at.Name, err)
	}
	t.conns = append(t.conns, nc)
	return jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(2000))
}

// stream returns a stream, and a client that is not at its leader. It creates the stream by calling
// create, unless an earlier cell has filled it.
func (t *trial) stream(name string, create func() error) (s jetstream.Stream, js jetstream.JetStream, err error) {
	// nats-server reports that it is healthy before it can place three replicas.
	err = procs.Until(t.ctx, "the stream is created", func() (err error) {
		if !t.filled[name] {
			err = create()
		}
		if err == nil {
			s, err = t.js.Stream(t.ctx, name)
		}
		return err
	})
	if err == nil {
		js, err = t.client(s.CachedInfo().Cluster)
	}
	return s, js, err
}

// creating returns a create function for trial.stream that creates a plain stream.
func (t *trial) creating(cfg jetstream.StreamConfig) func() error {
	cfg.Replicas = len(t.cluster.Nodes)
	return func() error {
		_, err := t.js.CreateStream(t.ctx, cfg)
		return err
	}
}

// fillOnce publishes n messages to a stream that later cells use, too.
func (t *trial) fillOnce(name string, js jetstream.JetStream, subjects []string, n int) error {
	if t.filled[name] {
		return nil
	}
	_, err := t.publish(js, subjects, n, fillWindow, nil)
	t.filled[name] = err == nil
	return err
}

const fillWindow = 1000

// numbered returns n subjects, by a format with one number.
func numbered(format string, n int) (subjects []string) {
	for i := range n {
		subjects = append(subjects, fmt.Sprintf(format, i))
	}
	return subjects
}

// publish sends n messages to the subjects in turn, with at most window of them unanswered. It ends
// earlier if stop, which may be nil, says so.
func (t *trial) publish(js jetstream.JetStream, subjects []string, n, window int, stop func(sent int) bool) (sent int, err error) {
	unanswered := make(chan jetstream.PubAckFuture, window)
	await := func() error {
		f := <-unanswered
		select {
		case <-f.Ok():
			return nil
		case err := <-f.Err():
			return fmt.Errorf("publish: %w", err)
		case <-t.ctx.Done():
			return fmt.Errorf("publish: %w", t.ctx.Err())
		}
	}
	for ; err == nil && sent < n && (stop == nil || !stop(sent)); sent++ {
		var f jetstream.PubAckFuture
		if f, err = js.PublishAsync(subjects[sent%len(subjects)], t.payload); err != nil {
			return 0, err
		}
		unanswered <- f
		if len(unanswered) == window {
			err = await()
		}
	}
	for err == nil && len(unanswered) > 0 {
		err = await()
	}
	return sent, err
}

// consumers creates n durable consumers, and returns a handle of each for each client. filter, if
// set, is a format for the filter of each consumer. Consumers with the same leader share
// connections.
func (t *trial) consumers(s jetstream.Stream, n, clients int, cfg consumerConfig, filter string) (handles []jetstream.Consumer, err error) {
	created := make([]jetstream.Consumer, n)
	if err := inParallel(16, n, func(i int) (err error) {
		cfg := cfg
		cfg.Durable, cfg.AckWait = fmt.Sprint("c", i), 5*time.Minute
		if filter != "" {
			cfg.FilterSubject = fmt.Sprintf(filter, i)
		}
		created[i], err = s.CreateConsumer(t.ctx, cfg)
		return err
	}); err != nil {
		return nil, fmt.Errorf("create a consumer: %w", err)
	}
	shared := map[string]jetstream.JetStream{}
	for i := range n * clients {
		info, key := created[i/clients].CachedInfo(), fmt.Sprint(i%clients)
		if info.Cluster != nil {
			key += info.Cluster.Leader
		}
		if shared[key] == nil {
			shared[key], err = t.client(info.Cluster)
			if err != nil {
				return nil, err
			}
		}
		c, err := shared[key].Consumer(t.ctx, info.Stream, info.Name)
		if err != nil {
			return nil, err
		}
		handles = append(handles, c)
	}
	return handles, nil
}

// consumption is Consume on several handles.
type consumption struct {
	t       *trial
	last    jetstream.Consumer
	running []jetstream.ConsumeContext
	done    atomic.Int64 // messages that will not come again
}

func (t *trial) consume(handles []jetstream.Consumer, handle handler) (*consumption, error) {
	c, fail := &consumption{t: t, last: handles[len(handles)-1]}, t.fail
	for _, h := range handles {
		running, err := h.Consume(func(m jetstream.Msg) {
			if done, err := handle(t, m); err != nil {
				fail(err)
			} else if done {
				c.done.Add(1)
			}
		})
		if err != nil {
			return nil, err
		}
		c.running = append(c.running, running)
	}
	return c, nil
}

// stop ends the consumption, and returns the number of its messages once the server has their acks.
// Unless all messages have come, it first handles those that are on their way.
func (c *consumption) stop(all bool) (int, error) {
	err := inParallel(16, len(c.running), func(i int) error {
		if all {
			c.running[i].Stop()
			return nil
		}
		closed := c.running[i].Closed()
		c.running[i].Drain()
		select {
		case <-closed:
			return nil
		case <-c.t.ctx.Done():
			return fmt.Errorf("drain a consumer: %w", c.t.ctx.Err())
		}
	})
	if err == nil {
		err = c.t.awaitAcks(c.last, all)
	}
	return int(c.done.Load()), err
}

// awaitAcks waits until a consumer has no pending ack. Unless all messages were acknowledged, it is
// enough that the number no longer changes.
func (t *trial) awaitAcks(c interface {
	Info(context.Context) (*jetstream.ConsumerInfo, error)
}, all bool) error {
	for _, nc := range t.conns {
		if err := nc.FlushWithContext(t.ctx); err != nil {
			return err
		}
	}
	pending := -1
	return t.await("the server has the acks", func() bool {
		info, err := c.Info(t.ctx)
		if err != nil {
			t.fail(err)
			return false
		}
		before := pending
		pending = info.NumAckPending
		return pending == 0 || !all && pending == before
	})
}

// await polls more often than procs.Until, because its time is measured.
func (t *trial) await(what string, holds func() bool) error {
	for wait := time.Millisecond; !holds(); wait = min(2*wait, 10*time.Millisecond) {
		if err := pause(t.ctx, wait); err != nil {
			return fmt.Errorf("waiting until %s: %w", what, err)
		}
	}
	return nil
}

// awaitMessages waits until done has reached n, or until the cell's time is over.
func (t *trial) awaitMessages(done *atomic.Int64, n int) error {
	return t.await("the messages have come", func() bool { return done.Load() >= int64(n) || t.late() && done.Load() > 0 })
}

// repeat measures n calls of do by several clients.
func (t *trial) repeat(clients, n int, do func(client int) error) error {
	return t.measure(func() (int, error) {
		var done atomic.Int64
		err := inParallel(clients, clients, func(client int) (err error) {
			for i := 0; err == nil && i < max(n/clients, 1) && !t.late(); i++ {
				err = do(client)
				done.Add(1)
			}
			return err
		})
		return int(done.Load()), err
	})
}

// inParallel calls do for 0 to n-1, on several goroutines. Each goroutine ends at its first error.
func inParallel(goroutines, n int, do func(i int) error) error {
	var all sync.WaitGroup
	errs := make([]error, goroutines)
	for g := range goroutines {
		all.Go(func() {
			for i := g; i < n && errs[g] == nil; i += goroutines {
				errs[g] = do(i)
			}
		})
	}
	all.Wait()
	return cmp.Or(errs...)
}
