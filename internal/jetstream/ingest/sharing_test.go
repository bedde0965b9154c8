package ingest

import (
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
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
		virtualtest.Case(t, name, func(t *testing.T) {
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

func TestLongWaitPausesTheSharing(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		b := newBench(t, func(c *api.StreamConfig) { c.Storage = api.MemoryStorage })
		waits := func(workerTakes time.Duration) bool {
			from, before := new(router.Batch), b.proposed
			b.rt.Publish(b.acc, router.Requesting.InBatch(from), message(10))
			from.Flush()
			waited := b.proposed == before
			time.Sleep(workerTakes)
			b.commit()
			return waited
		}
		if !waits(longShare/2) || !waits(2*longShare) {
			t.Fatal("the publishers do not share")
		}
		if waits(2*sharePause) || waits(0) {
			t.Error("a publisher waits again after a long wait")
		}
		if !waits(0) {
			t.Error("the pause does not end")
		}
	})
}
