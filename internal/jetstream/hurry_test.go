package jetstream_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
)

// While servers open many streams, a stream gets a leader as soon as a client publishes to it, also
// on a server without a replica.
func TestPublisherHurriesItsStream(t *testing.T) {
	for _, hasReplica := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := nodetest.StartCluster(t, 4)
			cfg := nodetest.StreamConfig("S", api.FileStorage, 3)
			c.CreateStream(cfg, c.All[:3]...)
			c.Publish("S")
			var many []base.GroupID
			for id := range base.GroupID(1000) {
				many = append(many, 1000+id)
			}
			for _, h := range c.All {
				host := h.Node.Host()
				go host.OpenMany(many, func(int) { <-t.Context().Done() })
			}
			time.Sleep(10 * time.Second) // the stream's creator no longer counts as waiting
			c.Kill(c.Leader("S"))
			left := c.Live()
			isLed := func() bool {
				return slices.ContainsFunc(left[:2], func(h *nodetest.Server) bool { return h.Stream("S").Leads() })
			}
			time.Sleep(5 * time.Second)
			if isLed() {
				t.Fatal("the stream has not waited for its turn")
			}
			client := left[2]
			if hasReplica {
				client = left[0]
			}
			client.Node.HurrySubject(client.Account.Name(), []byte(cfg.Subjects[0]))
			time.Sleep(time.Second)
			if !isLed() {
				t.Errorf("no leader for a client on a server with a replica: %v", hasReplica)
			}
		})
	}
}
