package gateways

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestGatewaysKeepStreamsApart joins a cluster of nats-server, which is at work, with one of Weir.
// Each keeps its own streams, and takes what is published to them in the other one. Clients of
// each can acknowledge the deliveries of the other.
func TestGatewaysKeepStreamsApart(t *testing.T) {
	other := trial.Need(t, procs.NatsServer)
	ctx := trial.Context(t)
	var clusters []*procs.Cluster
	for name, program := range map[string]string{"east": trial.Weir, "west": other} {
		c := trial.StartSpec(ctx, t, procs.Spec{Bin: program, Dir: filepath.Join(t.TempDir(), name), Name: name, NodeNames: name, JetStream: "domain: " + name})
		clusters = append(clusters, c)
	}
	for _, c := range clusters {
		if err := c.JoinGateways("", clusters...); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.Nodes {
			if err := n.Stop(ctx); err != nil {
				t.Fatal(err)
			}
			if err := n.Start(); err != nil {
				t.Fatal(err)
			}
			if err := n.Ready(ctx); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, c := range clusters {
		_, js := trial.Connect(t, c.URLs())
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{c.Name}, Replicas: 3}); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range clusters {
		_, js := trial.Connect(t, c.URLs())
		for _, to := range clusters {
			// A server is ready before its gateways are connected, and drops a message until then.
			trial.Eventually(ctx, t, "a publish to "+to.Name+" from "+c.Name, func(ctx context.Context) error {
				ack, err := js.Publish(ctx, to.Name, nil, jetstream.WithMsgID(c.Name))
				if err == nil && ack.Domain != to.Name {
					t.Errorf("publish to %s from %s: %+v", to.Name, c.Name, ack)
				}
				return err
			})
		}
		if s, err := js.Stream(ctx, "S"); err != nil || !slices.Equal(s.CachedInfo().Config.Subjects, []string{c.Name}) {
			t.Errorf("the stream of %s: %+v, %v", c.Name, s, err)
		}
	}
	for i, c := range clusters {
		acknowledgeFromAfar(ctx, t, c, clusters[1-i])
	}
	east := slices.IndexFunc(clusters, func(c *procs.Cluster) bool { return c.Name == "east" })
	acknowledgeAfterRestart(ctx, t, clusters[east], clusters[1-east])
}

// acknowledgeAfterRestart restarts a cluster while a client of the other one holds its delivery.
func acknowledgeAfterRestart(ctx context.Context, t *testing.T, near, far *procs.Cluster) {
	_, js := trial.Connect(t, near.URLs())
	nc, _ := trial.Connect(t, far.URLs())
	sub := trial.Must(nc.SubscribeSync("held"))
	cfg := jetstream.ConsumerConfig{Durable: "held", DeliverSubject: sub.Subject, DeliverPolicy: jetstream.DeliverLastPolicy, AckWait: time.Hour}
	trial.Must(js.CreatePushConsumer(ctx, "S", cfg))
	job := trial.Must(sub.NextMsgWithContext(ctx))
	trial.Must(nc.RequestWithContext(ctx, job.Reply, []byte("+WPI"))) // confirms that the delivery is stored
	if err := errors.Join(near.Stop(ctx), near.Start(ctx)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	trial.Eventually(ctx, t, "the gateways are back, and the ack is confirmed", func(ctx context.Context) error { return job.AckSync(nats.Context(ctx)) })
}

// acknowledgeFromAfar lets a consumer of the stream S in one cluster push to a client of each
// server of the other one. The messages are so large that the client has to answer flow control.
func acknowledgeFromAfar(ctx context.Context, t *testing.T, near, far *procs.Cluster) {
	const messages = 12 // two are in the stream already
	_, js := trial.Connect(t, near.URLs())
	for range messages - 2 {
		if _, err := js.Publish(ctx, near.Name, make([]byte, 900<<10)); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range far.Nodes {
		nc, farJS := trial.Connect(t, n.URL())
		sub, err := nc.SubscribeSync("pushed." + n.Name)
		if err != nil {
			t.Fatal(err)
		}
		cfg := jetstream.ConsumerConfig{Durable: n.Name, DeliverSubject: sub.Subject, FlowControl: true, IdleHeartbeat: 5 * time.Second}
		consumer, err := js.CreatePushConsumer(ctx, "S", cfg)
		if err != nil {
			t.Fatal(err)
		}
		for got := 0; got < messages; {
			m, err := sub.NextMsgWithContext(ctx)
			switch {
			case err != nil || m.Reply == "":
			case m.Header.Get("Status") != "":
				err = m.Respond(nil)
			default:
				got++
				if got == 1 && near.Name == "east" { // nats-server checks no permission for the header
					_, refused := farJS.PublishMsg(ctx, &nats.Msg{Subject: near.Name, Header: nats.Header{"Weir-Ack": {m.Reply}}})
					if e, ok := errors.AsType[*jetstream.APIError](refused); !ok || e.ErrorCode != 60003 {
						t.Errorf("Weir-Ack from %s: %v", n.Name, refused)
					}
				}
				_, err = nc.RequestWithContext(ctx, m.Reply, []byte("+ACK"))
			}
			if err != nil {
				t.Fatalf("the client of %s, at message %d: %v", n.Name, got, err)
			}
		}
		if info, err := consumer.Info(ctx); err != nil || info.AckFloor.Stream != messages || info.NumRedelivered > 0 {
			t.Errorf("the consumer for %s: %+v, %v", n.Name, info, err)
		}
	}
}
