package replica

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/balance"
	"weir/internal/jetstream/members"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// runnerCandidates describes the replicas that could run consumers, for balance.Choose. Only the
// leader knows how far the other replicas are.
func (s *Stream) runnerCandidates() []balance.Candidate {
	staying, leaving := s.fitVoters()
	status, far := s.group.Status(), s.Far()
	var list []balance.Candidate
	for i, id := range slices.Concat(staying, leaving) {
		list = append(list, balance.Candidate{
			Replica: base.Replica{ID: id, Node: s.NodeOf(id)}, Leads: id == s.replica, Leaving: i >= len(staying),
			Behind: !members.KeepsUp(&status, id), Far: slices.Contains(far, s.NodeOf(id)), Runs: s.runners.load.Of(id),
		})
	}
	return list
}

// ChooseRunner picks the replica that is to run a new consumer. near is the server of the
// consumer's only client, or 0.
func (s *Stream) ChooseRunner(near base.NodeID) base.ReplicaID {
	candidates := s.runnerCandidates()
	if len(candidates) == 0 {
		return s.replica
	}
	return candidates[balance.Choose(candidates, near)].ID
}

// appointRunners gives consumers a new runner if their replica has stopped, is about to leave, or
// stays behind. more is true if it stopped early because the reconciler was woken; the next step
// then continues.
func (s *Stream) appointRunners(ctx context.Context) (more bool, err error) {
	candidates := s.runnerCandidates()
	if len(candidates) == 0 {
		return false, nil
	}
	best, slow := candidates[balance.Choose(candidates, 0)], s.reconciler.lag.slowReplicas()
	var gone, going, late groupstate.Runners
	s.View(func(m *groupstate.Machine) {
		var ofGone, ofGoing, ofSlow []*consumer.Consumer
		for c := range m.Consumers() {
			switch i := slices.IndexFunc(candidates, func(r balance.Candidate) bool { return r.ID == c.Runner }); {
			case i < 0:
				ofGone = append(ofGone, c)
			case candidates[i].Leaving && !best.Leaving:
				ofGoing = append(ofGoing, c)
			case candidates[i].Behind && best.IsFit() && slices.Contains(slow, c.Runner):
				ofSlow = append(ofSlow, c)
			}
		}
		gone, going, late = balance.Spread(ofGone, candidates), balance.Spread(ofGoing, candidates), balance.Spread(ofSlow, candidates)
	})
	if err := s.appoint(gone, MoveNodeLost); err != nil {
		return false, err
	}
	if more, err := s.handOffInChunks(ctx, going, MoveRequest); more || err != nil {
		return more, err
	}
	return s.handOffInChunks(ctx, late, MoveLag)
}

// lagWatch finds the followers that run consumers and stay behind. The leader checks only while
// such a follower lacks entries, so that idle streams cost nothing.
type lagWatch struct {
	on   atomic.Bool
	slow atomic.Pointer[[]base.ReplicaID] // replicas too far behind at the last two checks

	// Only checkLoop uses these fields.
	looked  time.Time
	suspect []base.ReplicaID // replicas too far behind at the last check
}

const (
	// maxRunnerLag is how far a replica may stay behind and keep its consumers. It is well above
	// the lag at which a replica gets no new consumers, so that consumers do not move to and fro.
	maxRunnerLag = 2 * time.Second
	// lagCheckInterval is the time between two checks. A single check decides nothing, because a
	// leader that was suspended has not yet read the answers of its followers.
	lagCheckInterval = time.Second
)

func (w *lagWatch) slowReplicas() []base.ReplicaID {
	if slow := w.slow.Load(); slow != nil {
		return *slow
	}
	return nil
}

// watchLag starts the leader's checks of its followers. It is called after entries were applied.
func (s *Stream) watchLag() {
	if !s.reconciler.lag.on.Load() && s.lead.Load().Self && len(s.Voters()) > 1 && !s.reconciler.lag.on.Swap(true) {
		s.checkSoon()
	}
}

// checkLag wakes the reconciler if consumers run on a replica that stays behind. It reports
// whether checkLoop has to call it again.
func (s *Stream) checkLag(now time.Time) (more bool) {
	w := &s.reconciler.lag
	if !w.on.Load() {
		return false
	}
	if now.Sub(w.looked).Abs() < lagCheckInterval {
		return true
	}
	w.on.Store(false) // before the status is read, so that later entries begin another watch
	status := s.group.Status()
	var suspect, slow []base.ReplicaID
	for _, p := range status.Peers {
		if !status.Leader.Self || s.runners.load.Of(p.ID) == 0 {
			continue
		}
		more = more || !status.Quiesced && (p.Trails > 0 || min(p.Match, p.Applied) < status.Committed)
		if p.Trails < maxRunnerLag {
			continue
		}
		suspect = append(suspect, p.ID)
		if slices.Contains(w.suspect, p.ID) {
			slow = append(slow, p.ID)
		}
	}
	w.slow.Store(&slow)
	if len(slow) > 0 {
		s.reconcileSoon()
	}
	w.looked, w.suspect = now, suspect
	if more {
		w.on.Store(true)
	}
	return more
}
