package ingest

import (
	"testing"

	"weir/internal/protocol/api"
	"weir/internal/router"
)

// Only the publishers of a stream that waits for nothing leave their messages to the worker, and
// only while they take turns.
func TestPublishersThatTakeTurnsShareACommand(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*api.StreamConfig)
		shares bool
	}{
		"memory":   {func(c *api.StreamConfig) { c.Storage = api.MemoryStorage }, true},
		"async":    {func(c *api.StreamConfig) { c.PersistMode = api.AsyncPersistMode }, true},
		"file":     {func(c *api.StreamConfig) { c.Storage = api.FileStorage }, false},
		"replicas": {func(c *api.StreamConfig) { c.Storage, c.Replicas = api.MemoryStorage, 3 }, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, c.change)
			var connections [3]router.Batch
			publish := func(from *router.Batch) {
				b.rt.Publish(b.acc, router.Requesting.InBatch(from), message(10))
				from.Flush()
			}
			for i := range connections {
				publish(&connections[i])
			}
			b.commit()
			if shares := b.proposed == 1; shares != c.shares || b.lastSeq != 3 {
				t.Errorf("%d commands for %d messages", b.proposed, b.lastSeq)
			}
			before := b.proposed
			publish(&connections[2])
			if b.proposed != before+1 {
				t.Error("a publisher that is alone has not proposed its message")
			}
			b.commit()
		})
	}
}
