package metagroup

import (
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/state/meta"
)

// Measures are the figures of a node's meta replica, for metrics.
type Measures struct {
	// MetaLeaders counts the changes of leader that the replica has seen.
	MetaLeaders atomic.Int64

	saved atomic.Pointer[Save]
	moves [len(meta.MoveReasons)]MoveCounts
}

// MoveCounts counts automatic moves while this node leads the meta group.
type MoveCounts struct{ Begun, Done, GivenUp atomic.Uint64 }

// AutoMoves returns the counters for one of meta.MoveReasons.
func (m *Measures) AutoMoves(reason meta.MoveReason) *MoveCounts {
	return &m.moves[max(slices.Index(meta.MoveReasons[:], reason), 0)]
}

// Save describes one write of the meta group's state to disk.
type Save struct {
	Applied uint64 // the index of the last entry that the written state includes
	At      time.Time
	Took    time.Duration
}

// MetaSaved returns the last write of the meta group's state. It is zero if there was none since
// the node started.
func (m *Measures) MetaSaved() (s Save) {
	if last := m.saved.Load(); last != nil {
		s = *last
	}
	return s
}
