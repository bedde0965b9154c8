package upgrade

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestLossesCountFromTheUpgradeOn loses messages in a cluster of both releases, and again after
// its last server was upgraded.
func TestLossesCountFromTheUpgradeOn(t *testing.T) {
	old := trial.BuildRelease(t, "31cb942")
	ctx := trial.Context(t)
	c := trial.StartSpec(ctx, t, procs.Spec{Bin: old, Nodes: 3})
	upgrade := func(node *procs.Node) {
		trial.Upgrade(ctx, t, node)
		if err := c.Ready(ctx); err != nil {
			t.Fatal(err)
		}
	}
	upgrade(c.Nodes[0])
	upgrade(c.Nodes[1])
	_, js := trial.Connect(t, c.Nodes[0].URL())
	clicks := trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "CLICKS", Replicas: 3, MaxMsgs: 5}))
	trial.Must(clicks.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "slow"}))
	skipping := jetstream.ConsumerConfig{Durable: "skipping", Metadata: map[string]string{"weir.may_skip": "true"}}
	if _, err := clicks.CreateConsumer(ctx, skipping); err == nil {
		t.Error("a stream with a replica on 0.4.0 accepts weir.may_skip")
	}
	publish := func(n int) {
		for range n {
			trial.Must(js.Publish(ctx, "CLICKS", nil))
		}
	}
	awaitStatus := func(text string) {
		trial.Eventually(ctx, t, "the status says "+text, func(ctx context.Context) error {
			status, err := c.Nodes[0].Text(ctx, "/statusz")
			if err == nil && (!strings.Contains(status, text) || strings.Contains(status, "do not count")) {
				return fmt.Errorf("it says %s", status)
			}
			return err
		})
	}
	publish(20)
	upgrade(c.Nodes[2])
	awaitStatus("Nothing needs attention")
	publish(7)
	awaitStatus("Consumer slow on CLICKS has lost 7 messages")
	trial.Must(clicks.CreateConsumer(ctx, skipping))
}
