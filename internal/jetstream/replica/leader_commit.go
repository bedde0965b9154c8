package replica

import (
	"context"
	"slices"

	"weir/internal/base"
	"weir/internal/links/rpc"
)

// A follower that answers for a consumer needs the levels Sent and Committed. One after the other
// they take three round trips. But in a group of up to three voters, the leader and one follower
// are a majority. If the follower is still in the leader's term when the leader's answer arrives,
// no later leader can have committed an entry before the question. So one round trip does both.

// methodCommit waits on a group's leader like a barrier of the level Sent, and returns its commit
// index.
var methodCommit = rpc.Method[commitRequest, leaderCommit]{Number: 63, Limit: syncTime}

type commitRequest struct {
	Group   base.GroupID   `json:"group"`
	Replica base.ReplicaID `json:"replica"` // the follower that asks
}

// leaderCommit is empty unless the called replica leads, and is a majority with the follower.
type leaderCommit struct {
	Term  uint64 `json:"term,omitempty"`
	Index uint64 `json:"index,omitempty"`
}

func (set *Set) handleCommit(ctx context.Context, _ base.NodeID, r commitRequest) (leaderCommit, error) {
	s := set.ByGroup(r.Group)
	if s == nil || !s.Leads() {
		return leaderCommit{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.patience(syncTime))
	defer cancel()
	s.debug("wait for messages", s.awaitPublished(ctx))
	st := s.group.Status()
	votes := slices.ContainsFunc(st.Voters, func(v base.Replica) bool { return v.ID == r.Replica })
	if !st.Leader.Self || !st.Leader.Ready || st.Leader.Term != st.Term || !votes || st.Joint || len(st.Voters) > 3 {
		return leaderCommit{}, nil
	}
	return leaderCommit{Term: st.Term, Index: st.Committed}, nil
}

// awaitLeader waits on a follower for the levels Sent and Committed. It returns false if ctx ends
// first.
func (s *Stream) awaitLeader(ctx context.Context) bool {
	leader := s.lead.Load().LeaderNode
	c, err := methodCommit.Call(ctx, s.env.Calls, leader, commitRequest{s.id, s.replica})
	if err != nil || c.Term == 0 || c.Term != s.group.Status().Term || !s.canProgress() {
		return s.awaitGroup(ctx)
	}
	return s.group.WaitApplied(ctx, c.Index) == nil || !s.canProgress()
}
