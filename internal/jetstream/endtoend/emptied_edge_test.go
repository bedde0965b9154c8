package endtoend

import (
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// TestCopiesOfAQueueWithoutWorkers checks which copies leave a job for the queue's first consumer.
func TestCopiesOfAQueueWithoutWorkers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := &servertest.Cluster{T: t, Servers: make([]*server.Server, 2), Configs: []string{`
			server_name: hub, listen: "127.0.0.1:4222", jetstream { store_dir: "/data", domain: hub }
			leafnodes { listen: "127.0.0.1:7422" }`, `
			server_name: edge, listen: "127.0.0.1:4223", jetstream { store_dir: "/data", domain: edge }
			leafnodes { remotes: [{url: "nats://127.0.0.1:7422"}] }`,
		}}
		t.Cleanup(c.Shutdown)
		c.StartAll()
		_, hub := c.Connect(0)
		_, edge := c.Connect(1)
		const limits, queue = jetstream.LimitsPolicy, jetstream.WorkQueuePolicy
		for _, row := range []struct {
			name                     string
			isFar, isMirror, maySkip bool
			retention                jetstream.RetentionPolicy
			left                     uint64
		}{
			{name: "SOURCE", retention: limits, left: 1},
			{name: "FAR_SOURCE", isFar: true, retention: limits},
			{name: "FAR_MIRROR", isFar: true, isMirror: true, retention: limits},
			{name: "EMPTIED", isMirror: true, maySkip: true, retention: limits},
			{name: "MOVED", retention: queue},
			{name: "MOVED_FAR", isFar: true, retention: queue},
		} {
			virtualtest.Step(t, row.name, func() {
				must := func(_ any, err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				metadata := map[string]string{"weir.may_skip": strconv.FormatBool(row.maySkip)}
				jobs, err := edge.CreateStream(t.Context(), jetstream.StreamConfig{Name: row.name, Retention: queue, Metadata: metadata})
				must(nil, err)
				at, origin := edge, &jetstream.StreamSource{Name: row.name}
				if row.isFar {
					at, origin.Domain = hub, "edge"
				}
				cfg := jetstream.StreamConfig{Name: row.name + "_COPY", Retention: row.retention, Sources: []*jetstream.StreamSource{origin}}
				if row.isMirror {
					cfg.Mirror, cfg.Sources = origin, nil
				}
				must(at.CreateStream(t.Context(), cfg))
				servertest.Publish(t.Context(), t, edge, row.name)
				servertest.UntilCopied(t.Context(), t, at, cfg.Name, 1)
				time.Sleep(10 * time.Second)
				worker, err := jobs.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "w"})
				must(nil, err)
				if got := worker.CachedInfo().NumPending; got != row.left {
					t.Errorf("the first consumer has %d jobs, want %d", got, row.left)
				}
			})
		}
	})
}
