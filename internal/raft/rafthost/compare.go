package rafthost

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"math"

	"weir/internal/base"
	"weir/internal/raft/raftlog"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Replicas compare their histories (history.go) before Raft sees their messages:
//
//   - A leader's appends and heartbeats carry the name of its leadership. They also carry its
//     history until the follower has answered with that name. A follower stops if its log cannot be
//     made equal to the leader's.
//   - Requests for votes carry the candidate's history. No replica votes for a candidate that it
//     could not follow.
//
// Raft does not use the fields Vote and Snapshot in these messages, so they carry the name and the
// history. Messages that have neither are not compared.

// comparison is the state with which a replica compares its history with those of the others.
type comparison struct {
	origin origin
	owner  uint64 // see history.owner
	// current is this replica's own leadership, or the leadership of its leader once it has
	// compared that with its log.
	current reign
	// agreed are the followers that have answered with the name of this replica's leadership.
	agreed map[uint64]bool
	// rival is the last candidate that this replica could not follow; 0 once there is a leader.
	rival base.ReplicaID
	// leaving means that the replica is about to stop, and accepts no more messages.
	leaving bool
}

func historyOf(m *pb.Message) *history { return decodeHistory(m.GetSnapshot().GetData()) }

// at returns the position of the entry at an index, or zero if the log cannot be read. Other code
// stops a replica whose log is unreadable.
func (n *raftNode) at(index uint64) position {
	term, err := n.log.Term(index)
	if err != nil {
		return position{}
	}
	return position{index, term}
}

func (n *raftNode) lastPosition() position {
	last, _ := n.log.LastIndex()
	return n.at(last)
}

// historyTo returns the history of this replica's log up to the entry last.
func (n *raftNode) historyTo(last position) *history {
	return &history{owner: n.owner, last: last, chain: n.origin.reigns.upTo(last.term)}
}

// admits reports whether this replica could follow a leader with that history.
func (n *raftNode) admits(other *history) bool {
	return n.historyTo(n.lastPosition()).admits(other, n.at(n.hard.GetCommit()))
}

// beginReign names the leadership that this replica has just won. Its first entry is among entries,
// which are not in the log yet.
func (n *raftNode) beginReign(entries []*pb.Entry) {
	var name [8]byte
	rand.Read(name[:])
	r := reign{term: n.hard.GetTerm(), name: binary.LittleEndian.Uint64(name[:]) | 1}
	r.after = n.at(lastBefore(r.term, entries))
	for _, e := range entries {
		if e.GetTerm() < r.term {
			r.after = position{e.GetIndex(), e.GetTerm()}
		}
	}
	n.agreed, n.caution = nil, caution{}
	n.adopt(r, r)
}

// adopt makes a leadership the current one, and records the leaderships in chain. They are written
// to the log no later than the leadership's first entry.
func (n *raftNode) adopt(current reign, chain ...reign) {
	n.current, n.rival = current, 0
	n.origin.reigns, n.origin.diverged = n.origin.reigns.with(chain...), false
	n.g.conf.setOrigin(&n.origin)
}

// sign adds the leadership's name to a message, and the history if the receiver needs it. It
// returns false for a message of a leadership that ended before it had a name, or whose only voter
// is not verified (GroupConfig.Verified). Such a message must not be sent.
func (n *raftNode) sign(m *pb.Message) bool {
	var h *history
	switch m.GetType() {
	case pb.MsgApp, pb.MsgHeartbeat:
		if m.GetTerm() != n.current.term || n.isUnverified() {
			return false
		}
		if !n.agreed[m.GetTo()] {
			h = n.historyTo(position{math.MaxUint64, n.current.term})
		}
	case pb.MsgVote, pb.MsgPreVote:
		h = n.historyTo(position{m.GetIndex(), m.GetLogTerm()})
	case pb.MsgPreVoteResp:
		h = n.historyTo(n.lastPosition())
	case pb.MsgAppResp, pb.MsgHeartbeatResp:
	default:
		return true
	}
	m.Vote = new(n.current.name)
	if h != nil {
		m.Snapshot = &pb.Snapshot{Data: h.encode()}
	}
	return true
}

func (n *raftNode) isUnverified() bool {
	return n.members.onlyVoter(n.replica) && n.g.verified != nil && !n.g.verified()
}

// isForeign reports whether a history belongs to a different group that has the same id as this
// one.
func (n *raftNode) isForeign(h *history) bool {
	return h != nil && h.owner != 0 && n.owner != 0 && h.owner != n.owner
}

// accepts compares the history of a message's sender with this replica's. It reports whether the
// message may be passed to Raft.
func (n *raftNode) accepts(m *pb.Message, h *history, w *worker) bool {
	switch m.GetType() {
	case pb.MsgApp, pb.MsgHeartbeat:
		return m.GetTerm() < max(n.hard.GetTerm(), n.current.term) || n.follows(m, h, w)
	case pb.MsgVote, pb.MsgPreVote:
		return n.mayVote(m, h, w)
	case pb.MsgPreVoteResp:
		n.notePosition(m, h)
		return m.GetReject() || n.mayElect(n.replica, n.lastPosition())
	case pb.MsgAppResp, pb.MsgHeartbeatResp:
		if m.GetTerm() != n.current.term {
			return true
		}
		base.Put(&n.agreed, m.GetFrom(), !n.asksForHistory(m))
		// A follower with a different history answers with its own commit index, which may be
		// beyond this log. Raft would believe that the follower has all entries up to that index.
		last, err := n.log.LastIndex()
		return err != nil || m.GetIndex() <= last
	}
	return true
}

// asksForHistory reports whether the sender of a response has not compared this leader's history.
func (n *raftNode) asksForHistory(m *pb.Message) bool {
	return m.Vote != nil && m.GetVote() != n.current.name
}

// follows reports whether this replica follows the leader that sent a message.
func (n *raftNode) follows(m *pb.Message, h *history, w *worker) bool {
	known, _ := n.origin.reigns.find(m.GetTerm())
	switch {
	case m.Vote == nil:
	case known.name == m.GetVote():
		n.current, n.rival = known, 0
	case h == nil:
		// The leader has left out its history, because this replica agreed before a restart. Answer
		// with another name, so that the leader sends it again.
		n.send(&pb.Message{Type: pb.MsgHeartbeatResp.Enum(), To: m.From, From: m.To, Term: m.Term}, w)
		return false
	case !n.admits(h):
		n.leave(h, m)
		return false
	default:
		r, _ := h.chain.find(m.GetTerm())
		n.adopt(r, h.chain...)
	}
	if n.caution.on && n.at(m.GetCommit()).term == m.GetTerm() {
		n.caution = caution{} // the log has all entries that the leader has committed
	}
	return true
}

// leave stops a replica that cannot follow its leader.
func (n *raftNode) leave(leader *history, m *pb.Message) {
	own := n.historyTo(n.lastPosition())
	if !own.hasMoreThan(leader) {
		panic(n.storage.note(base.Corruptf("it took part in an election that its leader does not know of, as servers were set back to older disks")))
	}
	n.diverge(fmt.Sprintf("its log ends with entry %d of term %d, and the leader of term %d has another history", own.last.index, own.last.term, m.GetTerm()))
}

// Diverge stops the replica with ErrDiverged. The owner calls it when it knows that the group has a
// different history.
func (g *Group) Diverge(detail string) { g.control(func() { g.node.diverge(detail) }) }

// diverge stops the replica with ErrDiverged, but only after that fact is durable in the log. The
// owner may have the replica replaced and then crash before it has saved the replica's data.
func (n *raftNode) diverge(detail string) {
	n.leaving, n.origin.diverged = true, true
	n.g.conf.setOrigin(&n.origin)
	why := fmt.Errorf("%w: %s", ErrDiverged, detail)
	n.g.enqueueApply(applyTask{call: func() error {
		if err := n.g.appendDurably(raftlog.Batch{Group: n.id, Replica: n.replica, MustSync: true}); err != nil {
			return err
		}
		return why
	}})
}

// mayVote reports whether a request for a vote is passed to Raft. If not, the request is refused
// here.
func (n *raftNode) mayVote(m *pb.Message, h *history, w *worker) bool {
	candidate, last := base.ReplicaID(m.GetFrom()), position{m.GetIndex(), m.GetLogTerm()}
	n.notePosition(m, h)
	switch {
	case last.compare(n.lastPosition()) < 0:
		return true // Raft refuses it
	case h != nil && !n.admits(h):
		n.rival = candidate
	case m.GetType() == pb.MsgVote || n.mayElect(candidate, last):
		return true
	}
	if m.GetType() == pb.MsgPreVote {
		n.send(&pb.Message{Type: pb.MsgPreVoteResp.Enum(), To: m.From, From: m.To, Term: new(n.hard.GetTerm()), Reject: new(true)}, w)
	}
	return false
}

// saveCommit writes the commit index of an idle group, without waiting for the disk. After a
// restart the replica then knows that its last entries were committed, and lets no leader replace
// them.
func (n *raftNode) saveCommit() {
	if !n.isStored() || len(n.members.nodes) < 2 || n.hard.GetCommit() == n.written.GetCommit() || n.isStalled() ||
		n.hard.GetTerm() != n.written.GetTerm() || n.hard.GetVote() != n.written.GetVote() {
		return
	}
	n.written = n.hard
	n.g.write(raftlog.Batch{Group: n.id, Replica: n.replica, HardState: n.hard}, nil)
}

// keepCommit implements GroupConfig.KeepsCommit for entries that are about to be applied. The log
// has them already, which may not be true of the latest commit index.
func (n *raftNode) keepCommit(entries []*pb.Entry) {
	if !n.g.keepsCommit || len(entries) == 0 {
		return
	}
	last := entries[len(entries)-1].GetIndex()
	if last <= n.written.GetCommit() {
		return
	}
	n.written = &pb.HardState{Term: new(n.written.GetTerm()), Vote: new(n.written.GetVote()), Commit: &last}
	n.g.write(raftlog.Batch{Group: n.id, Replica: n.replica, HardState: n.written}, nil)
}
