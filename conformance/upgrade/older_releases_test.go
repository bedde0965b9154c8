package upgrade

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/internal/workload"
	"weir/conformance/procs"
)

// TestUpgradeOfOlderReleases starts this program in a cluster of a release that is too old. The
// servers refuse each other and say what to do. When all are upgraded, nothing is lost.
func TestUpgradeOfOlderReleases(t *testing.T) {
	for _, revision := range trial.InTurn(trial.TooOld) {
		t.Run(revision, func(t *testing.T) {
			release := trial.BuildRelease(t, revision)
			ctx := trial.Context(t)
			c := trial.StartSpec(ctx, t, procs.Spec{Bin: release})
			_, js := trial.Connect(t, c.URLs())
			workload.MakeWork(ctx, t, js)
			alone := storeAlone(ctx, t, js)
			p := workload.StartPublishers(ctx, t, c.URLs(), "work", workload.PublisherCount)
			p.Progress(ctx, t, workload.PhaseAcks)
			acked := p.Finish(t)

			first := c.Nodes[0]
			if err := first.Stop(ctx); err != nil {
				t.Fatal(err)
			}
			first.Replace(trial.Weir)
			if err := first.Start(); err != nil {
				t.Fatal(err)
			}
			for _, node := range c.Nodes {
				trial.Eventually(ctx, t, "the refusal in the log of "+node.Name, func(context.Context) error {
					if !strings.Contains(node.Log(), "is too old for a cluster with server") {
						return errors.New(node.LogTail(500))
					}
					return nil
				})
			}

			upgradeTogether(ctx, t, c)
			nc, js := trial.Connect(t, c.URLs())
			w := workload.StartWorker(ctx, workload.MakeWork(ctx, t, js))
			w.Finish(ctx, t)
			workload.CheckStream(ctx, t, nc, acked, w)
			checkAlone(ctx, t, nc, alone)
		})
	}
}

// upgradeTogether stops all servers, and starts this program in their places.
func upgradeTogether(ctx context.Context, t *testing.T, c *procs.Cluster) {
	t.Helper()
	if err := c.Stop(ctx); err != nil {
		t.Fatal(err)
	}
	for _, node := range c.Nodes {
		node.Replace(trial.Weir)
	}
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
}

// checkAlone compares the stream of one replica with the messages that storeAlone has returned.
func checkAlone(ctx context.Context, t *testing.T, nc *nats.Conn, want []workload.Stored) {
	t.Helper()
	if got := workload.ReadStream(ctx, t, nc, "ALONE"); !slices.Equal(got, want) {
		t.Errorf("the stream of one replica has changed: %d messages, had %d", len(got), len(want))
	}
}

// storeAlone fills a stream of one replica and returns its messages.
func storeAlone(ctx context.Context, t *testing.T, js jetstream.JetStream) []workload.Stored {
	t.Helper()
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ALONE", Replicas: 1, Subjects: []string{"alone"}, AllowDirect: true}); err != nil {
		t.Fatal(err)
	}
	for range 100 {
		if _, err := js.Publish(ctx, "alone", []byte("kept")); err != nil {
			t.Fatal(err)
		}
	}
	return workload.ReadStream(ctx, t, js.Conn(), "ALONE")
}
