package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/stores"
	"weir/internal/state/meta"
)

// arrival follows a replica that a move or a scale brings to this node.
type arrival struct {
	// joined is the clock's elapsed time when the replica became a member, or 0.
	joined atomic.Int64
}

// arrivalGrace is how long after the meta group a new member may learn that it votes.
const arrivalGrace = 5 * time.Second

func (s *Stream) self() base.Replica { return base.Replica{ID: s.replica, Node: s.env.Self} }

// IsArriving reports whether a move or a scale is filling this replica, or has just filled it.
func (s *Stream) IsArriving() bool {
	if s.Assignment().Receives(s.self()) {
		return true
	}
	joined := time.Duration(s.arrival.joined.Load())
	return joined != 0 && s.env.Clock.Elapsed()-joined < arrivalGrace
}

// ReceivedBytes returns about how much of its stream a new replica has.
func (s *Stream) ReceivedBytes() int64 { return max(s.copying.received(), s.StoredBytes()) }

// noteArrivals reacts to the members that the assignment next has gained. They neither lead nor run
// consumers so far, so the balancer has work.
func (s *Stream) noteArrivals(before, next *meta.Assignment) {
	if before.Receives(s.self()) && !next.Receives(s.self()) {
		s.arrival.joined.Store(int64(s.env.Clock.Elapsed()))
	}
	isNew := func(r base.Replica) bool { return !slices.Contains(before.Members, r) }
	if len(next.Members) > 1 && slices.ContainsFunc(next.Members, isNew) {
		s.env.Balancer.Soon()
	}
}

// claimLimit counts the copy for an arriving replica against the server's limit, until release is
// called. Other replicas may exceed the limit, because their groups count on them.
func (s *Stream) claimLimit(bytes int64) (release func(), err error) {
	more := bytes - s.StoredBytes()
	if more <= 0 || !s.Assignment().Receives(s.self()) || s.NodeOf(s.replica) != 0 {
		return func() {}, nil
	}
	limit, key := s.env.room.Load().MaxStore, "max_file_store"
	if s.memory {
		limit, key = s.env.room.Load().MaxMemory, "max_memory_store"
	}
	incoming := s.env.Usage.Incoming.Of(s.memory)
	others := incoming.Add(more) - more
	if available := limit - others - s.env.Usage.Here.Of(s.memory).Load(); more > available {
		incoming.Add(-more)
		return nil, &stores.NoRoomError{Needed: uint64(more), Available: uint64(max(available, 0)), Limit: key}
	}
	return func() {
		s.usage.Update() // first, so that the copy is never left out of both sums
		incoming.Add(-more)
	}, nil
}
