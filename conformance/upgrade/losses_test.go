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

// TestLossesCountFromTheUpgradeOn loses messages in a cluster of 0.4.0, and again after its
// upgrade.
func TestLossesCountFromTheUpgradeOn(t *testing.T) {
	old := trial.BuildRelease(t, "31cb942")
	ctx := trial.Context(t)
	c := trial.StartSpec(ctx, t, procs.Spec{Bin: old, Nodes: 3})
	_, js := trial.Connect(t, c.Nodes[0].URL())
	clicks := trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "CLICKS", Replicas: 3, MaxMsgs: 5}))
	trial.Must(clicks.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "slow"}))
	for range 500 {
		trial.Must(js.Publish(ctx, "CLICKS", nil))
	}
	upgradeTogether(ctx, t, c)
	_, js = trial.Connect(t, c.URLs())
	later := 0
	trial.Eventually(ctx, t, "the status reports a loss", func(ctx context.Context) error {
		later++
		trial.Must(js.Publish(ctx, "CLICKS", nil))
		status, err := c.Nodes[0].Text(ctx, "/statusz")
		_, rest, found := strings.Cut(status, "Consumer slow on CLICKS has lost ")
		if !found {
			return fmt.Errorf("it says %s, %v", status, err)
		}
		var lost int
		if _, err := fmt.Sscan(rest, &lost); err != nil || lost > later {
			t.Errorf("%d messages were lost since the upgrade, and the status says %s", later, status)
		}
		return nil
	})
}
