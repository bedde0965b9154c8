package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

const (
	streamName    = "BENCH"
	streamSubject = "bench"
	window        = 500 // unanswered publishes of one client
)

// work holds the resources of a running row: a new stream, its own connections, and its length.
type work struct {
	ctx     context.Context
	cluster *procs.Cluster
	row     row
	length  time.Duration
	payload []byte
	conns   []*nats.Conn
	stream  jetstream.Stream // nil if the row has no stream
}

// newPayload makes the payload of a work's messages. It is random, as images, archives and most
// other large messages are compressed already. nats-server compresses what it replicates: with
// zeros, it would send and log next to nothing.
func newPayload(size int) []byte {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// streamMaker creates the stream that a row works on, or a bucket or object store, and returns the
// stream's name.
type streamMaker func(*work, jetstream.JetStream) (string, error)

// newWork makes the row's stream and connects its clients.
func newWork(ctx context.Context, c *procs.Cluster, r row, length time.Duration) (_ *work, err error) {
	w := &work{ctx: ctx, cluster: c, row: r, length: length, payload: r.payload}
	defer func() {
		if err != nil {
			w.close()
		}
	}()
	if w.payload == nil {
		w.payload = newPayload(r.size)
	}
	if !r.stream {
		_, err := w.connectFrom("", r.clients)
		return w, err
	}
	name, leader, err := w.makeStream()
	if err != nil {
		return nil, err
	}
	w.close() // the connection that made the stream
	w.conns = nil
	if r.atLeader {
		for range r.clients {
			if err := w.connect(c.Named(leader)); err != nil {
				return nil, err
			}
		}
	} else if _, err := w.connectFrom(leader, r.clients); err != nil {
		return nil, err
	}
	js, err := jetstream.New(w.conns[0])
	if err != nil {
		return nil, err
	}
	w.stream, err = js.Stream(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("look up the stream: %w", err)
	}
	if r.makes == nil {
		err = w.awaitStream(streamSubject, w.conns)
	}
	return w, err
}

// awaitStream waits until the server of each client knows the stream of a subject. It asks with a
// publish that is refused, so the stream stays empty.
func (w *work) awaitStream(subject string, conns []*nats.Conn) error {
	for _, nc := range conns {
		js, err := jetstream.New(nc)
		if err != nil {
			return err
		}
		if err := procs.Until(w.ctx, "the clients' servers know the stream", func() error {
			_, err := js.Publish(w.ctx, subject, nil, jetstream.WithExpectLastSequence(1))
			if refused := (*jetstream.APIError)(nil); errors.As(err, &refused) {
				return nil
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// connectFrom connects clients and returns them. They are spread over the nodes that run, beginning
// with the one after a stream's leader: most clients of a cluster are elsewhere.
func (w *work) connectFrom(leader string, clients int) ([]*nats.Conn, error) {
	next := 1 + slices.IndexFunc(w.cluster.Nodes, func(n *procs.Node) bool { return n.Name == leader })
	for connected := 0; connected < clients; next++ {
		n := w.cluster.Nodes[next%len(w.cluster.Nodes)]
		if !n.Running() {
			continue
		}
		if err := w.connect(n); err != nil {
			return nil, err
		}
		connected++
	}
	return w.conns[len(w.conns)-clients:], nil
}

func (w *work) connect(n *procs.Node, options ...nats.Option) error {
	nc, err := nats.Connect(n.URL(), append(options, nats.NoReconnect())...)
	if err != nil {
		return fmt.Errorf("connect to %s: %w", n.Name, err)
	}
	w.conns = append(w.conns, nc)
	return nil
}

// makeStream makes the row's stream, and returns its name and its leader's.
func (w *work) makeStream() (name, leader string, err error) {
	if err := w.connect(w.cluster.Nodes[0]); err != nil {
		return "", "", err
	}
	js, err := jetstream.New(w.conns[0])
	if err != nil {
		return "", "", err
	}
	makes := w.row.makes
	if makes == nil {
		makes = makePlainStream
	}
	// nats-server reports that it is healthy before it can place three replicas.
	if err := procs.Until(w.ctx, "the stream is made", func() error {
		name, err = makes(w, js)
		return err
	}); err != nil {
		return "", "", err
	}
	if w.row.nodes == 1 {
		return name, w.cluster.Nodes[0].Name, nil
	}
	leader, err = w.awaitReplicas(js, name)
	return name, leader, err
}

// awaitReplicas waits until a stream has a leader and current followers, and returns the leader's
// name.
func (w *work) awaitReplicas(js jetstream.JetStream, name string) (leader string, err error) {
	err = procs.Until(w.ctx, "the stream has a leader and current followers", func() error {
		s, err := js.Stream(w.ctx, name)
		if err != nil {
			return err
		}
		info := s.CachedInfo().Cluster
		if info == nil || info.Leader == "" || len(info.Replicas) != 2 {
			return fmt.Errorf("%+v", info)
		}
		for _, r := range info.Replicas {
			if !r.Current || r.Lag > 0 {
				return fmt.Errorf("%s lacks %d entries", r.Name, r.Lag)
			}
		}
		leader = info.Leader
		return nil
	})
	return leader, err
}

func makePlainStream(w *work, js jetstream.JetStream) (string, error) {
	_, err := js.CreateStream(w.ctx, jetstream.StreamConfig{
		Name: streamName, Subjects: []string{streamSubject}, Replicas: cmp.Or(w.row.nodes, 3), Storage: jetstream.FileStorage, MaxBytes: w.row.keeps,
	})
	return streamName, err
}

func (w *work) close() {
	for _, nc := range w.conns {
		nc.Close()
	}
}

// perSecond runs do for all clients at once. It returns their operations per second, until the last
// client has finished, and the servers' CPU time per operation.
func (w *work) perSecond(do func(client int, nc *nats.Conn, until time.Time) (int, error)) (figure, error) {
	type result struct {
		n   int
		err error
	}
	done := make(chan result, len(w.conns))
	m, err := beginMeter(w.cluster)
	if err != nil {
		return figure{}, err
	}
	for i, nc := range w.conns {
		go func() {
			n, err := do(i, nc, m.begun.Add(w.length))
			done <- result{n, err}
		}()
	}
	total := 0
	var errs []error
	for range w.conns {
		select {
		case r := <-done:
			total += r.n
			errs = append(errs, r.err)
		case <-w.ctx.Done(): // a client may wait for a server that the same signal has ended
			return figure{}, w.ctx.Err()
		}
	}
	f, err := m.done(total)
	return f, errors.Join(append(errs, err)...)
}
