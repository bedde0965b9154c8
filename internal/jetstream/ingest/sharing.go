package ingest

import (
	"weir/internal/protocol/api"
	"weir/internal/router"
)

// Publishers share a command because their messages arrive while the one before it waits for a disk
// or for other replicas. A lone replica in memory, or with persist_mode async, waits for neither.
// Go runs the goroutine that was woken last first, so each message would be applied before the next
// connection is read, and would bear the whole cost of an entry.
//
// So while the publishers of such a stream take turns, a flush worker proposes their messages, and
// first lets the goroutines run that are ready. That changes no order, and waits for no timer.

// notePublisherLocked is called for each message, before b touches the ingest.
func (in *Ingest) notePublisherLocked(b *router.Batch) {
	waitsForNoDisk := in.rules.Storage == api.MemoryStorage || in.rules.PersistMode == api.AsyncPersistMode
	expects := waitsForNoDisk && in.rules.Replicas <= 1 && !in.touched.IsOf(b)
	if expects != in.expectsOthers.Load() {
		in.expectsOthers.Store(expects)
	}
}

// ExpectsOthers reports whether ready goroutines should run before ProposeGathered. It takes no
// lock.
func (in *Ingest) ExpectsOthers() bool { return in.expectsOthers.Load() }
