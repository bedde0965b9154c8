package replica

import (
	"slices"

	"weir/internal/base"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
)

// A disk that is set back to before its stream got more replicas has a replica that takes itself
// for the only voter. It elects itself, and so could overrule the real group: by its report to the
// meta group, or as the leader of replicas that it takes for learners.

// HasForgottenMembers reports whether this replica is the only voter by a change of members that
// is older than the several members in a. The assignment must be from a confirmed meta state.
//
// A true only voter has had those members, and has removed them in a later change. The lengths of
// the logs say nothing, because a false one writes entries of its own.
func (s *Stream) HasForgottenMembers(a *meta.Assignment) bool {
	if s.memory || len(a.Members) < 2 {
		return false
	}
	return isFalseOnlyVoter(s.self(), s.group.Status(), a.MembersIndex)
}

// isFalseOnlyVoter decides HasForgottenMembers. The several members were reported at the log index
// reported.
func isFalseOnlyVoter(self base.Replica, status rafthost.Status, reported uint64) bool {
	isOnlyVoter := !status.Joint && slices.Equal(status.Voters, []base.Replica{self})
	// After a restart, the change that added the members may wait in the log to be applied.
	mayBeInLog := status.LastIndex >= reported && !status.Leader.Ready
	return isOnlyVoter && status.MembersIndex < reported && !mayBeInLog
}

// verifyMembers compares a leader's members with its assignment a, as soon as that is known to be
// current. It returns false if the replica has forgotten its members, and has the node stop it.
func (s *Stream) verifyMembers(a *meta.Assignment) bool {
	by := s.env.Meta.MetaReplica() // read first, because it may be replaced at any moment
	if s.isVerified() || !s.env.Meta.Confirmed() {
		return true
	}
	current := s.env.Meta.AssignmentByGroup(s.id)
	switch {
	case current == nil || current.Revision != a.Revision: // Reassign brings the next step
	case s.HasForgottenMembers(a):
		s.env.Recheck.Add(s.id)
		return false
	default:
		s.verifiedBy.Store(uint64(by.ID()))
	}
	return true
}

// isVerified reports whether verifyMembers has passed with the node's present meta replica. A
// former one may have been a false only voter itself.
func (s *Stream) isVerified() bool {
	g := s.env.Meta.MetaReplica()
	return g != nil && s.verifiedBy.Load() == uint64(g.ID())
}

// awaitsVerification reports whether the leader is an only voter that would change or report its
// members, although they are not verified yet.
func (s *Stream) awaitsVerification(a *meta.Assignment) bool {
	have := s.members.Load()
	if s.isVerified() || len(have.voters) != 1 {
		return false
	}
	mustChange := len(have.learners) > 0 || !slices.Equal(have.voters, a.Replicas)
	return mustChange || a.Report(have.voters, 0) != nil
}
