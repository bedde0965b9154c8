package endtoend

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

func TestMirrorAtTheHubEmptiesTheQueueOfAnEdge(t *testing.T) {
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
		queue, err := edge.CreateStream(t.Context(), jetstream.StreamConfig{Name: "SALES", Retention: jetstream.WorkQueuePolicy})
		if err == nil {
			_, err = hub.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ALL", Mirror: &jetstream.StreamSource{Name: "SALES", Domain: "edge"}})
		}
		if err != nil {
			t.Fatal(err)
		}
		servertest.Publish(t.Context(), t, edge, "SALES")
		servertest.UntilCopied(t.Context(), t, hub, "ALL", 1)
		basetest.Until(t, "the queue is empty", func() bool {
			info, err := queue.Info(t.Context())
			return err == nil && info.State.Msgs == 0
		})
	})
}
