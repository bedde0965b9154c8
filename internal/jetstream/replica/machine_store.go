package replica

import (
	"weir/internal/protocol/subject"
	"weir/internal/state/stream"
)

// machineStore is the store as the state machine sees it. It unlocks the machine while Apply
// searches the subjects, which may take seconds. Goroutines that serve all accounts call View, and
// must not wait so long.
//
// The invariant: the machine calls LastMatching before it creates a consumer, or stores a message
// or an atomic batch. So View sees each of these changes whole or not at all. Stream.applying stays
// locked, and keeps out all that would change the machine or use the apply side of the store.
type machineStore struct {
	stream.Store
	s *Stream
	// unlocks means that Apply holds Stream.mu, for an entry that keeps the invariant. It is
	// guarded by Stream.applying.
	unlocks bool
}

func (m *machineStore) LastMatching(f subject.Filter, upTo uint64) (uint64, bool, error) {
	if m.unlocks {
		m.s.noteMachineLocked()
		m.s.mu.Unlock()
		defer m.s.mu.Lock()
	}
	return m.Store.LastMatching(f, upTo)
}
