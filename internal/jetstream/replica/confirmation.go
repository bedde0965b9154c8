package replica

import "sync/atomic"

// confirmation lets a leader answer direct gets without asking a majority each time. It can have
// been replaced unawares only after a lapse of its node's contact (see cluster.Mesh.Lapses). So it
// asks once after each lapse. The answers to that request cannot be from before the lapse.
type confirmation struct {
	lapses  atomic.Uint64 // the node's count when the last successful request began
	waiting barrierQueue
}

// MayBeReplaced reports whether this replica leads as far as it knows, but must call Confirm before
// it answers a read.
func (s *Stream) MayBeReplaced() bool {
	if s.env.Lapses == nil {
		return false
	}
	count, ok := s.env.Lapses()
	return (!ok || count != s.confirmation.lapses.Load()) && s.Leads() && !s.group.IsOnlyVoter()
}

// Confirm asks a majority whether this replica still leads, and calls then on another goroutine,
// whatever the outcome. It returns false, and never calls then, if too many callbacks wait already.
func (s *Stream) Confirm(then func()) bool {
	return s.confirmation.waiting.add(s.env.Tasks, then, func() {
		count, _ := s.env.Lapses()
		if s.Await(Committed) == nil {
			s.confirmation.lapses.Store(count)
		}
	})
}
