package runner

import (
	"errors"
	"slices"
	"time"

	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
	"weir/internal/store/selection"
)

// A search for a filter may visit millions of subjects, and an executor must not wait for that. So
// the store of an ordinary turn gives up early, and the runner then awaits a turn on one of the
// Scheduler's searchers, whose store does not. The store remembers the result for later turns.
//
// Neither must an executor wait for the disk. So the store refuses to read what is not in the page
// cache, and the runner then awaits one of the Scheduler's fetchers.
//
// The invariant: while a runner awaits its store, it does not know which messages are left. It
// takes acks and pulls and sends heartbeats, but delivers nothing, and tells no client that no
// message is left.

// searchStep is step on a searcher.
func (r *Runner) searchStep(s *scratch) (more bool, wake time.Duration) {
	r.store, r.awaitsStore, r.onSearcher = searchingStore{r.env.Store, r.env.SlowStore}, false, true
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

// searchingStore makes long searches, and leaves the reading of messages to the quick Store.
type searchingStore struct {
	Store
	slow Store
}

func (s searchingStore) NumPending(from uint64, f subject.Filter) (uint64, error) {
	return s.slow.NumPending(from, f)
}

func (s searchingStore) Lasts(from, upTo uint64, f subject.Filter, limit int) ([]uint64, uint64, error) {
	return s.slow.Lasts(from, upTo, f, limit)
}

func (s searchingStore) ReadRun(from uint64, f subject.Filter, dst []msg.Message, buf []byte) ([]msg.Message, uint64, error) {
	run, left, err := s.Store.ReadRun(from, f, dst, buf)
	if _, missed := errors.AsType[uncached](err); !missed && errors.Is(err, selection.ErrTooCostly) {
		return s.slow.ReadRun(from, f, dst, buf)
	}
	return run, left, err
}

// uncached is the error of a store that would have to wait for the disk; see msgstore.Uncached.
type uncached interface {
	error
	Fetch(next []uint64)
}

// These many messages are fetched together: of a list that is delivered in its order, and of a key,
// which may not be served again soon.
const (
	fetchOfList = 64
	fetchOfKey  = 4
)

// mustAwait takes the error of a read, and reports whether the store has refused it. The runner
// then awaits a searcher or a fetcher. next are the messages that it will probably read next.
func (u *unread) mustAwait(err error, next ...uint64) bool {
	if miss, ok := errors.AsType[uncached](err); ok && u.fetch == nil {
		next := slices.Clone(next[:min(len(next), fetchOfList)])
		u.fetch = func() { miss.Fetch(next) }
	}
	refused := errors.Is(err, selection.ErrTooCostly)
	u.awaitsStore = u.awaitsStore || refused
	return refused
}
