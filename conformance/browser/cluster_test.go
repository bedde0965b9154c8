package browser

import (
	"cmp"
	"context"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

const accounts = `
accounts {
  $SYS { users: [ { user: sys, password: pw } ] }
  CORE { users: [ { user: plain, password: pw } ] }
  APP { jetstream: enabled, users: [ { user: app, password: pw }, { user: reader, password: pw, permissions: {
    publish: { allow: ["$JS.API.STREAM.LIST", "$JS.API.STREAM.INFO.*", "$SYS.REQ.USER.INFO"] }, subscribe: "_INBOX.>" } } ] }
}
`

// startCluster starts servers that end with the test. Without a browser the test is skipped.
func startCluster(t testing.TB, nodes int, extra string) *procs.Cluster {
	t.Helper()
	return startSpec(t, procs.Spec{Nodes: nodes, Extra: extra})
}

func startSpec(t testing.TB, spec procs.Spec) *procs.Cluster {
	t.Helper()
	needBrowser(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	spec.Bin = trial.Weir
	return procs.Run(ctx, t, spec)
}

func connect(t testing.TB, n *procs.Node, user string) (*nats.Conn, jetstream.JetStream) {
	t.Helper()
	nc, err := nats.Connect(n.URL(), nats.UserInfo(user, "pw"), nats.Timeout(waitLimit))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(waitLimit))
	if err != nil {
		t.Fatal(err)
	}
	return nc, js
}

// makeStream makes a stream that takes <name>.> and publishes messages to it. It has one replica
// unless cfg names a number.
func makeStream(t *testing.T, js jetstream.JetStream, cfg jetstream.StreamConfig, messages int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	if cfg.Subjects == nil {
		cfg.Subjects = []string{cfg.Name + ".>"}
	}
	cfg.Replicas = cmp.Or(cfg.Replicas, 1)
	if _, err := js.CreateStream(ctx, cfg); err != nil {
		t.Fatal(err)
	}
	for range messages {
		if _, err := js.Publish(ctx, cfg.Name+".new", []byte(`{"order":12,"paid":true}`)); err != nil {
			t.Fatal(err)
		}
	}
}

func makeConsumer(t *testing.T, js jetstream.JetStream, stream string, cfg jetstream.ConsumerConfig) jetstream.Consumer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	c, err := js.CreateConsumer(ctx, stream, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return c
}
