package rafthost

import (
	"slices"

	"weir/internal/base"
)

// ReplaceLeader tells the host that a client waits for a group, and that a linked node has been
// silent for an election timeout. If the replica here follows a leader on that node, it forgets the
// leader and campaigns. The other replicas refuse their pre-votes while they hear the leader.
func (h *Host) ReplaceLeader(id base.GroupID, silent base.NodeID) {
	g := h.group(id)
	if g == nil {
		return
	}
	g.hurry()
	g.control(func() {
		n := &g.node
		if n.members.nodes[base.ReplicaID(n.rn.BasicStatus().Lead)] != silent {
			return
		}
		others := slices.DeleteFunc(n.onlineVoters(), func(id base.ReplicaID) bool { return n.members.nodes[id] == silent })
		_ = n.rn.ForgetLeader()
		n.campaignSoon(n.turnAmong(others), campaignAttempts)
	})
}
