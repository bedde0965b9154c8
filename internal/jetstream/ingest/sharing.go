package ingest

import (
	"sync/atomic"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/router"
)

// Publishers share a command because their messages arrive while the one before it waits for a disk
// or for other replicas. A lone replica in memory, or with persist_mode async, waits for neither.
// Go runs the goroutine that was woken last first, so each message would be applied before the next
// connection is read, and would bear the whole cost of an entry.
//
// So while the publishers of such a stream take turns, a flush worker proposes their messages, and
// first lets the goroutines run that are ready. That changes no order, and waits for no timer. On
// a saturated server those goroutines take whole time slices, so a long wait ends that for a while.
const (
	longShare  = 5 * time.Millisecond
	sharePause = time.Second
)

// sharing is guarded by Ingest.mu, except for expectsOthers.
type sharing struct {
	expectsOthers atomic.Bool
	pausedSince   time.Time // zero if the publishers may share
}

// noteProposed is called with the times at which a command was begun and proposed.
func (s *sharing) noteProposed(begun, now time.Time) {
	switch {
	case s.expectsOthers.Load() && !begun.IsZero() && now.Sub(begun) > longShare:
		s.pausedSince = now
		s.expectsOthers.Store(false)
	case !s.pausedSince.IsZero() && now.Sub(s.pausedSince).Abs() > sharePause:
		s.pausedSince = time.Time{}
	}
}

// notePublisherLocked is called for each message, before b touches the ingest.
func (in *Ingest) notePublisherLocked(b *router.Batch) {
	waitsForNoDisk := in.rules.Storage == api.MemoryStorage || in.rules.PersistMode == api.AsyncPersistMode
	mayShare := waitsForNoDisk && in.rules.Replicas <= 1 && in.sharing.pausedSince.IsZero()
	if expects := mayShare && !in.touched.IsOf(b); expects != in.ExpectsOthers() {
		in.sharing.expectsOthers.Store(expects)
	}
}

// ExpectsOthers reports whether ready goroutines should run before ProposeGathered. It takes no
// lock.
func (in *Ingest) ExpectsOthers() bool { return in.sharing.expectsOthers.Load() }
