package runner

import (
	"errors"
	"time"

	"weir/internal/store/selection"
)

// A search for a filter may visit millions of subjects, and an executor must not wait for that. So
// the store of an ordinary turn gives up early, and the runner then awaits a turn on one of the
// Scheduler's searchers, whose store does not. The store remembers the result for later turns.
//
// The invariant: while a runner awaits a search, it does not know which messages are left. It takes
// acks and pulls and sends heartbeats, but delivers nothing, and tells no client that no message is
// left.

// searchStep is step on a searcher.
func (r *Runner) searchStep(s *scratch) (more bool, wake time.Duration) {
	r.store, r.awaitsSearch, r.onSearcher = r.env.SlowStore, false, true
	if !r.isEnding() {
		// The usual search comes before the turn, which would otherwise deliver to pulls that have
		// expired meanwhile, with ack waits that began before the search.
		r.pendingCount()
		r.ahead = run{}
	}
	more, wake = r.step(s)
	r.store, r.onSearcher = r.env.Store, false
	return more, wake
}

// needsSearch takes the error of a read, and reports whether the store has refused a long search.
// The runner then awaits a turn on a searcher.
func (u *unread) needsSearch(err error) bool {
	refused := errors.Is(err, selection.ErrTooCostly)
	u.awaitsSearch = u.awaitsSearch || refused
	return refused
}
