// Package dataset fills a cluster with streams, consumers and buckets of every kind, and compares
// them after a backup, a restore or a migration.
package dataset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// Side is a cluster with a client.
type Side struct {
	URL   string
	JS    jetstream.JetStream
	Nodes []*procs.Node
}

// NewSide starts a cluster that ends with the test, and connects to it.
func NewSide(ctx context.Context, t *testing.T, program string, nodes int, name string) *Side {
	t.Helper()
	return NewSideOf(ctx, t, name, procs.Spec{Bin: program, Nodes: nodes})
}

// NewSideOf is NewSide for any spec.
func NewSideOf(ctx context.Context, t *testing.T, name string, spec procs.Spec) *Side {
	t.Helper()
	spec.Dir = filepath.Join(t.TempDir(), name)
	spec.Cluster += "\n" + trial.OneRoute
	c := procs.Run(ctx, t, spec)
	nc, err := nats.Connect(c.Nodes[len(c.Nodes)-1].URL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(20*time.Second), jetstream.WithPublishAsyncMaxPending(2*migratedMsgs))
	if err != nil {
		t.Fatal(err)
	}
	return &Side{URL: c.Nodes[0].URL(), JS: js, Nodes: c.Nodes}
}

// Stream creates a stream. It has one replica on both programs unless cfg names a number.
func (s *Side) Stream(ctx context.Context, t *testing.T, cfg jetstream.StreamConfig) jetstream.Stream {
	t.Helper()
	cfg.Replicas = cmp.Or(cfg.Replicas, 1)
	st, err := s.JS.CreateStream(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// Publish stores n small messages.
func (s *Side) Publish(ctx context.Context, t *testing.T, subj string, n int) {
	t.Helper()
	for i := range n {
		if _, err := s.JS.Publish(ctx, subj, fmt.Appendf(nil, "%s %d", subj, i)); err != nil {
			t.Fatal(err)
		}
	}
}

// Fetch waits for n messages of a consumer. In a cluster of nats-server it pulls again after "no
// responders". From Weir, that answer fails the test.
func (s *Side) Fetch(ctx context.Context, t *testing.T, c jetstream.Consumer, n int) (list []jetstream.Msg) {
	t.Helper()
	for len(list) < n {
		batch, err := c.Fetch(n-len(list), jetstream.FetchMaxWait(5*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		for m := range batch.Messages() {
			list = append(list, m)
		}
		err = cmp.Or(ctx.Err(), batch.Error())
		if errors.Is(err, nats.ErrNoResponders) && len(s.Nodes) > 1 && s.Nodes[0].IsNatsServer() {
			trial.Pause(ctx)
		} else if err != nil {
			t.Fatalf("%d messages of %d: %v", len(list), n, err)
		}
	}
	return list
}

// Until waits for a condition.
func (s *Side) Until(ctx context.Context, t *testing.T, what string, holds func() bool) {
	t.Helper()
	err := procs.Until(ctx, what, func() error {
		if !holds() {
			return fmt.Errorf("not yet")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
