package processing

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestOperatorsSeeWaitingKeys leaves a message unacknowledged, so that later messages of its key
// wait. Consumer info, as stock clients print it, and monitoring must name that key, even though
// another key is busy.
func TestOperatorsSeeWaitingKeys(t *testing.T) {
	ctx := trial.Context(t)
	node := trial.StartCluster(ctx, t, 1, "").Nodes[0]
	nc, js := trial.Connect(t, node.URL())
	o := &orderTrial{t, ctx, nc, js}
	o.stream(jetstream.StreamConfig{}, "busy busy busy stuck busy stuck")
	cfg := ordered("C", "subject:2")
	cfg.AckWait = time.Minute
	c := o.consumer(cfg)
	first := o.fetch(c, 9)
	o.want(first[:1], "busy1")
	o.want(o.fetch(c, 9), "busy2")
	o.fetch(c, 9)

	info, err := c.Info(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"weir.order_by":              "subject:2",
		"weir.status.keys_in_flight": "2",
		"weir.status.keys_waiting":   "2",
		// The key busy has an older message waiting, but it makes progress.
		"weir.status.longest_waiting": `"stuck" waits for message 4 (deliveries: 1)`,
	} {
		if got := info.Config.Metadata[name]; got != want {
			t.Errorf("%s is %q, wanted %q", name, got, want)
		}
	}
	var work struct {
		Consumers []struct {
			Order struct {
				InFlight int `json:"keys_in_flight"`
				Longest  struct {
					Key      string
					WaitsFor uint64 `json:"waits_for_seq"`
				} `json:"longest_waiting"`
			}
		}
	}
	if err := node.Get(ctx, "/consumerz", &work); err != nil {
		t.Fatal(err)
	}
	if o := work.Consumers[0].Order; o.InFlight != 2 || o.Longest.Key != "" || o.Longest.WaitsFor != 4 { // the key needs a login
		t.Errorf("/consumerz has %+v", o)
	}
	for name, want := range map[string]string{"keys_in_flight": "2", "keys_waiting": "2", "awaited_stream_seq": "4"} {
		if got := valueOf(ctx, t, node, "jetstream_consumer_"+name); got != want {
			t.Errorf("metric %s is %s, wanted %s", name, got, want)
		}
	}

	// Tools send back the configuration that they read.
	info.Config.Description = "edited"
	if info, err = o.consumer(info.Config).Info(ctx); err != nil || info.Config.Description != "edited" {
		t.Errorf("after an update: %v, %v", info, err)
	}
	if _, err := js.CreateConsumer(ctx, o.name(), info.Config); err != nil {
		t.Errorf("creating the same consumer again: %v", err)
	}
}

// valueOf is the value of a metric that has one series.
func valueOf(ctx context.Context, t *testing.T, node *procs.Node, name string) string {
	t.Helper()
	for series, value := range trial.Series(ctx, t, fmt.Sprintf("http://127.0.0.1:%d/metrics", node.Monitor)) {
		if strings.HasPrefix(series, name+"{") {
			return value
		}
	}
	return "missing"
}
