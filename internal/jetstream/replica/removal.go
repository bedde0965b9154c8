package replica

import (
	"context"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/balance"
	"weir/internal/jetstream/members"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// A replica that has left its group gets no more entries, not even the entry that moves its
// consumers. It would continue to deliver messages that clients have acknowledged to the new
// runners. So a replica leaves only when it has applied the entries that take all its consumers
// away, or when it is offline or sidelined (Stream.IsSidelined).
//
// A replica is deleted only when the remaining voters know that it has left. A voter that does not
// know that the change was committed still counts the old members. If the leader were lost then,
// the group could not elect another.

// removalBarrier is the entry that replicas must apply before they leave: as of this entry they run
// no consumer. The barrier stays fixed while the log grows, so that a slow replica can reach it.
type removalBarrier struct {
	going       []base.ReplicaID
	term, index uint64
}

// moveRunnersOff moves all consumers away from replicas that are about to leave. done is true when
// these replicas may leave.
func (s *Stream) moveRunnersOff(ctx context.Context, going []base.ReplicaID) (done bool, err error) {
	if list := s.reassignRunners(going); len(list) > 0 {
		s.reconciler.leaving = nil
		return false, s.appoint(list, MoveRequest)
	}
	if status := s.group.Status(); s.reconciler.leaving == nil || s.reconciler.leaving.term != status.Term || !slices.Equal(s.reconciler.leaving.going, going) {
		s.reconciler.leaving = &removalBarrier{going, status.Term, status.Committed} // no later entry was applied when reassign looked
	}
	for _, r := range s.Voters() {
		if !slices.Contains(going, r.ID) || !s.env.Peers.Linked(r.Node) {
			continue
		}
		if at, err := s.askApplied(ctx, r, s.reconciler.leaving.index); err != nil || at == IsBehind {
			return false, nil
		}
	}
	return true, nil
}

// reassignRunners chooses new runners for the consumers that run on the replicas in going.
func (s *Stream) reassignRunners(going []base.ReplicaID) (list groupstate.Runners) {
	staying := slices.DeleteFunc(s.runnerCandidates(), func(c balance.Candidate) bool { return slices.Contains(going, c.ID) })
	if len(staying) == 0 {
		staying = []balance.Candidate{{Replica: base.Replica{ID: s.replica}}} // the leader is the last to leave
	}
	s.View(func(m *groupstate.Machine) {
		var moving []*consumer.Consumer
		for c := range m.Consumers() {
			if slices.Contains(going, c.Runner) {
				moving = append(moving, c)
			}
		}
		list = balance.Spread(moving, staying)
	})
	return list
}

// majorityKnows reports whether any new leader would have the same voters as this one. That holds
// if this replica is a voter, the configuration is not joint, and a majority of the voters has
// applied all committed entries.
func (s *Stream) majorityKnows(ctx context.Context, voters []base.Replica) bool {
	status := s.group.Status()
	if status.Joint || !slices.ContainsFunc(voters, func(r base.Replica) bool { return r.ID == s.replica }) {
		return false
	}
	return members.IsMajority(voters, func(r base.Replica) bool {
		if r.ID == s.replica || !s.env.Peers.Linked(r.Node) {
			return r.ID == s.replica
		}
		at, err := s.askApplied(ctx, r, status.Committed)
		return err == nil && at == HasApplied
	})
}

// ApplyState is the answer to an appliedRequest.
type ApplyState string

const (
	HasApplied ApplyState = "there"
	IsBehind   ApplyState = "behind"
	IsAbsent   ApplyState = "absent" // the replica is not open, has failed, or is leaving and sidelined
)

// AppliedRequest asks whether a replica has applied its log up to Index. The called node waits a
// short time for that before it answers.
type AppliedRequest struct {
	Group   base.GroupID   `json:"group"`
	Replica base.ReplicaID `json:"replica"`
	Index   uint64         `json:"index"`
	// Interest names nodes that, before they answer, wait until all their peers know their
	// subscriptions. It is used only with the meta group.
	Interest []base.NodeID `json:"interest,omitempty"`
	// Share asks instead whether the replica has entries or may vote: see shareOf.
	Share bool `json:"share,omitempty"`
	// Account and Subjects name subjects for which a node of another cluster must know of a
	// subscription before it answers.
	Account  string   `json:"account,omitempty"`
	Subjects []string `json:"subjects,omitempty"`
}

// AppliedTimeout bounds one appliedRequest, because the leader has other duties. The leader asks
// again later.
const AppliedTimeout = 500 * time.Millisecond

func (s *Stream) askApplied(ctx context.Context, r base.Replica, index uint64) (ApplyState, error) {
	return MethodApplied.Within(AppliedTimeout).Call(ctx, s.env.Calls, r.Node, AppliedRequest{Group: s.id, Replica: r.ID, Index: index})
}
