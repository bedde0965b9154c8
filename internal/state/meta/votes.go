package meta

import (
	"maps"
	"slices"

	"weir/internal/base"
)

// IsFilled reports whether all wanted replicas of the stream are known to vote.
func (a *Assignment) IsFilled() bool {
	return !slices.ContainsFunc(a.Replicas, func(r base.Replica) bool { return !slices.Contains(a.Members, r) })
}

// AnswersForLostVote reports whether a stream that is moving away from a node has a member that was
// lost there, in the node's memory or with its former store.
//
// The state does not say under which name a former store ran. So the nodes answer for it that have
// joined since the move began, and at least the one that has joined last.
func (s *State) AnswersForLostVote(a *Assignment, node base.NodeID) bool {
	i, n := slices.IndexFunc(a.Replicas, a.Receives), s.byNode[node]
	if i < 0 || n == nil {
		return false
	}
	hasJoinedLate := func() bool {
		return n.Replica > a.Replicas[i].ID || !slices.ContainsFunc(s.Nodes(), func(o *Node) bool { return o.Joined > n.Joined })
	}
	return slices.ContainsFunc(a.Members, func(m base.Replica) bool {
		return a.IsGone(m.ID) && (m.Node == node || (s.byNode[m.Node] == nil && hasJoinedLate()))
	})
}

// RepairsOf returns the streams that are moving away from a node because it was offline.
func (s *State) RepairsOf(node base.NodeID) (groups []base.GroupID) {
	for _, id := range slices.Sorted(maps.Keys(s.moving)) {
		if move := s.moving[id].Auto; move.From == node && move.Reason == ServerOffline {
			groups = append(groups, id)
		}
	}
	return groups
}
