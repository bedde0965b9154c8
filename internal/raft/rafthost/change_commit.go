package rafthost

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A change of members takes effect on a replica when the replica applies it, and Raft spreads
// commits only through a leader. If the leader is lost in between, the replicas disagree about who
// votes, and may never elect another. For example, a removed replica no longer campaigns, and
// refuses its vote to a shorter log. A remaining replica that has not applied the removal still
// needs that vote.
//
// So the answer to a pre-vote names the sender's last applied change. A replica that has no leader
// and has this entry commits it, too. Raft does not use the fields Commit and RejectHint in such an
// answer, so they carry the entry's index and term.

// nameLastChange adds the position of the last applied change of members to the answer to a
// pre-vote. If that entry is compacted, the last compacted entry stands for it.
func (n *raftNode) nameLastChange(m *pb.Message) {
	if m.GetType() != pb.MsgPreVoteResp || n.members.index <= bootstrapIndex {
		return
	}
	compacted, _ := n.log.Base()
	at := n.at(max(n.members.index, compacted))
	m.Commit, m.RejectHint = &at.index, &at.term
}

// commitNamedChange commits the entry that nameLastChange has added to a message, if this log has
// the same entry. h is the sender's history.
func (n *raftNode) commitNamedChange(m *pb.Message, h *history) {
	if m.GetType() != pb.MsgPreVoteResp || m.GetCommit() <= n.members.index || h == nil {
		return
	}
	st, named := n.rn.BasicStatus(), position{m.GetCommit(), m.GetRejectHint()}
	if st.Lead == raft.None && named.index > st.GetCommit() && n.at(named.index) == named && n.admits(h) {
		_ = n.rn.Step(commitMessage(st.GetTerm(), named))
	}
}

// commitMessage returns a message that has a replica in the given term commit an entry of its log.
// It is an empty append without a sender, so the replica gains no leader and its answer is dropped.
func commitMessage(term uint64, entry position) *pb.Message {
	return &pb.Message{Type: pb.MsgApp.Enum(), Term: &term, Index: &entry.index, LogTerm: &entry.term, Commit: &entry.index}
}
