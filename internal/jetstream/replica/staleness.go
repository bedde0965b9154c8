package replica

import (
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/peers"
)

// staleness tracks whether this replica may have missed entries of its group, because it lost
// contact. Meanwhile other replicas may have run its consumers and received acks. So the runners on
// this node deliver nothing until the replica has caught up.
type staleness struct {
	stale    atomic.Uint64 // counts how often contact was lost
	caughtUp atomic.Uint64 // the value of stale when the last successful catch-up began

	catching base.Coalescer
}

func (k *staleness) isCurrent() bool { return k.caughtUp.Load() == k.stale.Load() }

// markStale notes that contact with the leader was lost, or that the leader has changed.
func (s *Stream) markStale() {
	k := &s.runners.staleness
	k.stale.Add(1)
	s.refreshIfStale()
}

// refreshIfStale starts a catch-up if the replica is stale and runs any consumer.
func (s *Stream) refreshIfStale() {
	k := &s.runners.staleness
	if !k.isCurrent() && s.runners.any() {
		k.catching.Run(func(f func()) { s.group.InTurn(func() { s.env.Spawn(f) }) }, s.endStaleness)
	}
}

func (s *Stream) endStaleness() {
	k := &s.runners.staleness
	goal := k.stale.Load()
	switch {
	case k.isCurrent() || s.lead.Load().Leader == 0: // LeaderChange marks the replica stale again
	case s.awaitFor(Committed, CallTimeout) == nil:
		k.caughtUp.Store(goal)
		s.runners.wakeAll()
	case s.env.Pause(leaderRetryPause):
		s.refreshIfStale()
	}
}

func (rs *runnerSet) any() bool { return rs.len() > 0 }

func (rs *runnerSet) len() int {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return len(rs.byID)
}

// detectPauses makes every replica catch up with its group after this process was suspended.
func (set *Set) detectPauses() {
	set.env.Every(peers.PauseBeat, func(time.Time) {
		now := set.env.Clock.Now()
		if set.env.pauses.WasPaused(now) {
			for _, s := range set.AllStreams() {
				s.markStale()
			}
		}
		set.env.pauses.Beat(now)
		set.env.Clocks.Beat()
	})
}

// MarkStaleAfter makes the replicas whose leader was on a lost node catch up before they deliver.
func (set *Set) MarkStaleAfter(lost base.NodeID) {
	for _, s := range set.AllStreams() {
		if s.lead.Load().LeaderNode == lost {
			s.markStale()
		}
	}
}
