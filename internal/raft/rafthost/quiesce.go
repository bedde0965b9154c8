package rafthost

import (
	"encoding/binary"
	"math"

	"weir/internal/base"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// sleep is the state with which a replica stops ticking while every reachable replica of its group
// has all entries. The leader decides, and sends the followers its term and commit index. A
// follower that disagrees stays awake, misses the heartbeats, and soon wakes the others. A replica
// wakes for any message with news, a proposal, a read, or a change of the link to a member's node.
type sleep struct {
	quiesced bool
	sought   bool         // a member has looked for its leader since this follower fell asleep
	offer    quiesceOffer // the leader's offer, checked at the end of this run
	idle     int          // ticks since the last activity
	grace    int          // ticks that a leader skips after it has woken
}

func (n *raftNode) doTick() {
	n.ticks++
	if n.ticks%electionTicks == 0 {
		if last, err := n.log.LastIndex(); err == nil {
			n.marks = [2]uint64{last, n.marks[0]}
		}
	}
	if n.ticks == n.wakingUntil {
		n.g.waking.Store(false)
	}
	n.noteProgress()
	n.commits.note(commitMark{index: n.hard.GetCommit(), tick: n.ticks, at: n.h.o.Clock.Elapsed()})
	if n.quiesced || n.waitsForTurn() || n.needsTurn() && !n.hasTurn() {
		return
	}
	n.idle++
	if n.idle > 1 {
		n.saveCommit()
	}
	if n.grace > 0 {
		n.grace--
		if n.news.owed {
			n.beat()
		}
		return
	}
	n.leaveJoint()
	n.seekLeader()
	if (!n.isStalled() || n.soft.RaftState == raft.StateLeader) && !n.goesToSleep() {
		n.rn.Tick()
	}
	n.noteAlone()
}

// restTicks is the number of host ticks per tick of a replica that can only wait; see Group.rests.
const restTicks = 8

// noteAlone checks whether the replica can only wait, because it has received no message from
// another replica since it was opened. Such a replica gets few ticks. Otherwise, when a whole
// cluster starts with thousands of streams, its nodes would be busy with elections that no replica
// can win. A replica that is opened later asks for the leader. The lone replica also asks
// repeatedly, because a request may be lost.
func (n *raftNode) noteAlone() {
	alone := len(n.heard) == 0 && n.campaigns == 0 && n.members.isVoter(n.replica) && !n.members.onlyVoter(n.replica)
	n.g.rests.Store(alone && !n.h.IsCrowded())
	if alone && n.ticks%4 == 0 {
		n.findLeader()
	}
}

// seekLeader wakes the other replicas on behalf of a learner that knows no leader, because it was
// opened while they slept. A voter does that with its pre-votes. A learner cannot win votes, but
// its request is enough to get the leader's answer.
func (n *raftNode) seekLeader() {
	if n.soft.Lead != raft.None || n.ticks%electionTicks != 0 {
		return
	}
	if n.members.isLearner(n.replica) {
		n.findLeader()
	}
	if len(n.members.nodes) > 0 {
		return
	}
	// This replica has no members. The leader may have filled it before the disk was replaced by an
	// older copy, and now sleeps and sends nothing.
	for _, r := range n.others {
		n.askNode(r, pb.MsgPreVote, n.hard.GetTerm()+1)
	}
}

// findLeader sends the voters a request for a pre-vote, only to make the leader answer with a
// heartbeat. See answerAsleep.
func (n *raftNode) findLeader() {
	if n.soft.Lead != raft.None {
		return
	}
	for _, r := range n.members.voters() {
		if r.ID != n.replica {
			n.ask(r.ID, pb.MsgPreVote, n.hard.GetTerm()+1)
		}
	}
}

// ask asks one replica for its vote or pre-vote. The request is sent once the entries that it names
// are durable.
func (n *raftNode) ask(to base.ReplicaID, how pb.MessageType, in uint64) {
	n.askNode(base.Replica{ID: to, Node: n.members.nodes[to]}, how, in)
}

func (n *raftNode) askNode(to base.Replica, how pb.MessageType, in uint64) {
	last, err := n.log.LastIndex()
	if err != nil {
		return
	}
	term, err := n.log.Term(last)
	if err != nil {
		return
	}
	m := &pb.Message{Type: &how, To: new(uint64(to.ID)), From: new(uint64(n.replica)), Term: &in, Index: &last, LogTerm: &term}
	if n.g.delayed(m) {
		return
	}
	n.sign(m)
	n.h.peers.now(to.Node, recordMessage, func(b []byte) []byte { return appendMessage(b, n.id, m) })
}

// maybeQuiesce puts the replica to sleep at the end of a run, if possible.
func (n *raftNode) maybeQuiesce(w *worker) {
	if n.election != noElection && n.soft.Lead != raft.None {
		n.endElection()
	}
	n.acceptOffer()
	if n.goesToSleep() {
		n.quiesce(w)
	}
}

// goesToSleep reports whether this leader has been idle for long enough to sleep. One tick is
// enough while the host gives each group only some ticks. The tick at which it falls asleep sends
// no heartbeat.
func (n *raftNode) goesToSleep() bool {
	limit := n.h.o.QuiesceTicks
	if n.h.busy.Load() {
		limit = min(limit, 1)
	}
	return limit >= 0 && n.h.takes(sleeping) && n.idle >= limit && !n.quiesced && !n.news.owed && n.canQuiesce()
}

// canQuiesce reports whether this leader and all reachable replicas have the same committed log,
// this leader has applied it, and no work is under way.
func (n *raftNode) canQuiesce() bool {
	if n.soft.RaftState != raft.StateLeader || n.change != nil || len(n.held) > 0 || n.rn.HasReady() {
		return false
	}
	st := n.rn.BasicStatus()
	if st.LeadTransferee != 0 || st.Applied != st.GetCommit() || n.members.joint() {
		return false
	}
	same := !n.g.hasReaders() && !n.g.appending()
	n.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		has := pr.Match == st.GetCommit()
		switch r := base.ReplicaID(id); {
		case r == n.replica:
			same = same && has
		case n.h.nodeDown(n.members.nodes[r]):
		case n.parted[id] && n.members.isVoter(r):
			same = same && (has || n.idle >= electionTicks)
		default:
			same = same && has && pr.State == tracker.StateReplicate
		}
	})
	return same && n.members.quorum(n.isHere)
}

// isHere reports whether a replica is in touch and its node is not known to be down.
func (n *raftNode) isHere(id base.ReplicaID) bool { return n.up(id) && n.inTouch(id) }

func (n *raftNode) fallAsleep() {
	n.quiesced, n.sought = true, false
	n.h.setAwake(n.g, false)
	n.saveCommit()
	n.g.waking.Store(false)
	if n.placed {
		n.freePlace()
	}
}

func (n *raftNode) quiesce(w *worker) {
	n.fallAsleep()
	end := n.hard.GetCommit() // also the last index of the log; see canQuiesce
	n.marks = [2]uint64{end, end}
	for id, node := range n.members.nodes {
		if id != n.replica && node != 0 {
			n.offerSleep(id, node, w)
		}
	}
}

// offerSleep informs a follower that this leader sleeps.
func (n *raftNode) offerSleep(id base.ReplicaID, node base.NodeID, w *worker) {
	w.touch(n.h.peers.add(destination{node: node}, recordQuiesce, 64, func(b []byte) []byte {
		for _, v := range [...]uint64{uint64(n.id), uint64(id), uint64(n.replica), n.hard.GetTerm(), n.hard.GetCommit()} {
			b = binary.AppendUvarint(b, v)
		}
		return b
	}))
}

func (h *Host) handleQuiesce(id base.GroupID, to base.ReplicaID, d *base.Decoder) {
	leader, term, index := d.Uvarint(), d.Uvarint(), d.Uvarint()
	g := h.group(id)
	if d.Bad || g == nil || g.replica != to {
		return
	}
	g.control(func() { g.node.offer = quiesceOffer{leader, term, index} })
}

// quiesceOffer is a leader's statement that all reachable replicas have all entries up to index.
type quiesceOffer struct{ leader, term, index uint64 }

// acceptOffer follows the leader to sleep, if this replica agrees with it.
func (n *raftNode) acceptOffer() {
	o := n.offer
	n.offer = quiesceOffer{}
	if o.leader == 0 || n.quiesced || n.campaigns > 0 || n.rn.HasReady() || n.g.hasReaders() {
		return
	}
	st := n.rn.BasicStatus()
	if st.RaftState == raft.StateFollower && st.Lead == o.leader && st.GetTerm() == o.term && st.GetCommit() == o.index &&
		!n.h.nodeDown(n.address(base.ReplicaID(o.leader))) {
		n.fallAsleep()
	}
}

// wakes reports whether a message has news for a sleeping replica. Late answers to the last
// heartbeats and appends have none.
func (n *raftNode) wakes(m *pb.Message, w *worker) bool {
	switch m.GetType() {
	case pb.MsgHeartbeatResp:
		return len(m.GetContext()) > 0 || m.GetTerm() > n.hard.GetTerm() || n.lacks(m.GetFrom()) || n.soft.RaftState == raft.StateLeader && n.asksForHistory(m)
	case pb.MsgAppResp:
		return m.GetReject() || m.GetTerm() != n.hard.GetTerm() || m.GetIndex() > n.hard.GetCommit()
	case pb.MsgVote, pb.MsgPreVote:
		// All members were known and up to date when the group fell asleep, so a stranger is a
		// removed replica.
		return n.members.has(base.ReplicaID(m.GetFrom())) && !n.answerAsleep(m, w)
	}
	return true
}

// answerAsleep answers a member that looks for its leader without waking the group, if that is
// possible. After a restart, a node has thousands of replicas that lack nothing but a leader. The
// leader answers a replica that has the same log with a heartbeat and an offer to sleep. A follower
// leaves the first request to the leader. A second request means that the leader has not answered.
func (n *raftNode) answerAsleep(m *pb.Message, w *worker) bool {
	from := base.ReplicaID(m.GetFrom())
	if m.GetType() != pb.MsgPreVote {
		return false
	}
	if n.soft.RaftState != raft.StateLeader {
		first := !n.sought
		n.sought = true
		return first && n.soft.Lead != raft.None && n.soft.Lead != m.GetFrom() && n.up(base.ReplicaID(n.soft.Lead))
	}
	commit, node := n.hard.GetCommit(), n.members.nodes[from]
	if term, err := n.log.Term(commit); err != nil || node == 0 || m.GetIndex() != commit || m.GetLogTerm() != term || m.GetTerm() > n.hard.GetTerm()+1 {
		return false
	}
	n.heard[m.GetFrom()] = n.ticks
	delete(n.parted, m.GetFrom())
	n.send(&pb.Message{
		Type: pb.MsgHeartbeat.Enum(), To: new(m.GetFrom()), From: new(uint64(n.replica)), Term: new(n.hard.GetTerm()), Commit: &commit,
	}, w)
	n.offerSleep(from, node, w)
	return true
}

// wake starts the ticks again. A leader first sends heartbeats, because it does not know which
// followers are up.
func (n *raftNode) wake() {
	if n.startTicks() && n.soft.RaftState == raft.StateLeader {
		n.beat()
	}
}

// beat has this leader send heartbeats.
func (n *raftNode) beat() { _ = n.rn.Step(localMessage(pb.MsgBeat, raft.LocalAppendThread)) }

// startTicks is like wake, for callers that are about to send the followers a message anyway. It
// returns false if the replica was awake. A leader skips a few ticks, so that CheckQuorum does not
// depose it before it has answers.
func (n *raftNode) startTicks() bool {
	if !n.quiesced {
		return false
	}
	n.quiesced = false
	n.idle = 0
	n.h.setAwake(n.g, true)
	if n.soft.RaftState == raft.StateLeader {
		n.grace = 2
	}
	return true
}

// slowest returns the highest index that every other replica is known to have, or 0 if that is
// unknown.
func (n *raftNode) slowest() uint64 {
	least := uint64(math.MaxUint64)
	switch {
	case n.soft.RaftState == raft.StateLeader:
		n.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
			if id != uint64(n.replica) {
				least = min(least, pr.Match)
			}
		})
	case n.quiesced:
		// The replicas that were up had all entries when the leader put the group to sleep. A node
		// that has returned since then may not have caught up yet.
		for id, node := range n.members.nodes {
			if !n.up(id) || n.h.lostWithin(node, absentTime) {
				least = 0
			}
		}
	default:
		least = 0
	}
	return least
}
