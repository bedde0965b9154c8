package rafthost

import (
	"encoding/binary"
	"slices"
	"time"

	"weir/internal/base"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Failover does not wait for election timeouts, because the cluster links notice a lost node within
// a moment. The replicas whose leader was on that node forget it, which ends its lease with them.
// They then campaign one after the other, in an order that differs from group to group, until a
// replica leads or the attempts are used up. Raft's own timeout is the fallback.
//
// The same happens when a replica loses its leader for another reason, and when a replica without a
// leader hears again from a silent replica that it needs for a majority.

const (
	campaignAttempts = 8
	campaignFirst    = 5 * time.Millisecond  // lets the other replicas notice the loss, too
	campaignStep     = 40 * time.Millisecond // between the turns of two replicas
	campaignRetry    = 100 * time.Millisecond

	// goneAttempts bounds the attempts to tell a node that a replica has stopped, while the link is
	// full.
	goneAttempts = 100
)

// candidacy is the state of a replica's attempts to become leader.
type candidacy struct {
	campaigns int        // attempts that are left of those that campaignSoon allowed
	timer     base.Timer // starts the next attempt
	// ledTerm is the last term in which no election was under way: its leader is known, or the
	// replica was opened in that term. yielded is the last term in which the replica skipped an
	// attempt.
	ledTerm, yielded uint64
	// first means that the group is new, and that this replica should be its first leader.
	first bool
}

// contacts holds a replica's knowledge of the other replicas, by their ids.
type contacts struct {
	heard   map[uint64]uint64 // the tick of each replica's last message
	applied map[uint64]uint64 // the applied index that each replica has reported
	// parted are the replicas that have been silent since the link to their node broke. A leader
	// may sleep without waiting for the voters among them. A returning node may take long to open
	// thousands of groups, and each of its replicas then looks for its leader.
	parted map[uint64]bool
	// marks are the log's last indexes at the last two multiples of an election timeout, newest
	// first.
	marks [2]uint64
}

// PeerUp tells the host that the link to node is up.
func (h *Host) PeerUp(node base.NodeID) { h.peerChanged(node, false) }

// PeerDown tells the host that the link to node is broken. Groups whose leader was on that node
// elect another leader at once. A leader on this node that has lost its quorum steps down.
func (h *Host) PeerDown(node base.NodeID) {
	h.streams.abort(func(s *snapshotStream) bool { return s.peer == node }, errPeerDown)
	h.peerChanged(node, true)
}

func (h *Host) peerChanged(node base.NodeID, down bool) {
	h.mu.Lock()
	base.Put(&h.linked, node, !down)
	if down {
		h.down[node], h.lost[node] = true, h.o.Clock.Now()
	} else {
		delete(h.down, node)
	}
	h.mu.Unlock()
	for _, g := range h.allGroups() {
		g.control(func() {
			switch {
			case !g.node.members.hasNode(node, g.replica):
			case down:
				g.node.peerDown(node)
			default:
				g.node.peerUp(node)
			}
		})
	}
}

// peerDown handles the loss of a member's node. It wakes the group only if the group has to act,
// because a node may have thousands of groups.
func (n *raftNode) peerDown(node base.NodeID) {
	if n.soft.RaftState == raft.StateLeader {
		for id, at := range n.members.nodes {
			if at == node {
				n.rn.ReportUnreachable(uint64(id))
				n.loseTouch(id)
				n.part(uint64(id))
				delete(n.large, uint64(id))
				delete(n.agreed, uint64(id))
			}
		}
		n.checkQuorum()
		return
	}
	if lead := base.ReplicaID(n.soft.Lead); lead == 0 || n.members.nodes[lead] == node {
		n.leaderGone()
	}
}

// part notes that a replica has been silent since the link to its node broke.
func (n *raftNode) part(id uint64) { base.Put(&n.parted, id, true) }

// peerUp handles the return of a member's node. A sleeping leader sends one heartbeat to a replica
// there that lacks entries, and wakes if it answers. A restarted replica may be opened long after
// its link is up; it then looks for its leader itself, so the leader need not stay awake. But a
// replica that was added while its node was offline knows no member to ask, so the leader wakes for
// it.
func (n *raftNode) peerUp(node base.NodeID) {
	n.sought = false
	if n.soft.Lead == raft.None {
		n.peerUpWithoutLeader(node)
		return
	}
	if n.soft.RaftState != raft.StateLeader {
		return
	}
	stranger, lags := false, false
	n.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if n.members.nodes[base.ReplicaID(id)] != node {
			return
		}
		n.part(id) // peerDown did not mark it if this replica was elected after the loss
		stranger = stranger || n.members.isLearner(base.ReplicaID(id)) && pr.Match < n.hard.GetCommit()
		lags = lags || pr.Match < n.hard.GetCommit()
	})
	// A leader stays awake while an online learner lacks entries. A server that was reverted to its
	// time alone leads a meta group of its own, and asks no one. Only a heartbeat stops that.
	if stranger || n.id == base.MetaGroup {
		n.wake()
	} else if lags && n.quiesced && n.takesPlace(anyTime) {
		n.callLagging()
	}
}

// callLagging has a sleeping leader send a heartbeat to each online replica that lacks entries. It
// reports whether there was such a replica. The leader needs a place for that, as for an election,
// or thousands of groups would wake at once when a node returns.
func (n *raftNode) callLagging() (called bool) {
	if !n.quiesced || n.soft.RaftState != raft.StateLeader {
		return false
	}
	n.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if pr.Match < n.hard.GetCommit() && n.up(base.ReplicaID(id)) {
			called = true
			n.g.respond(&pb.Message{
				Type: pb.MsgHeartbeat.Enum(), To: new(id), From: new(uint64(n.replica)), Term: new(n.hard.GetTerm()), Commit: new(pr.Match),
			})
		}
	})
	return called
}

// peerUpWithoutLeader campaigns if enough other replicas are in touch for a majority. Otherwise the
// election needs the returning replica, which may take long to open. It then answers the request
// that is sent here, or asks for the leader itself.
func (n *raftNode) peerUpWithoutLeader(node base.NodeID) {
	for id, at := range n.members.nodes {
		if at == node {
			n.loseTouch(id)
		}
	}
	if n.members.quorum(n.isHere) {
		n.campaignSoon(n.turn(), campaignAttempts)
		return
	}
	n.wake()
	n.stopTimers()
	n.findLeaderInTurn()
}

// findLeaderInTurn is findLeader, unless the replica has to wait for its turn.
func (n *raftNode) findLeaderInTurn() {
	if !n.waitsForTurn() && (!n.needsTurn() || n.hasTurn()) {
		n.findLeader()
	}
}

// lacks reports whether this replica leads, and the other replica may lack committed entries.
func (n *raftNode) lacks(replica uint64) (lacks bool) {
	if n.soft.RaftState != raft.StateLeader {
		return false
	}
	n.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		lacks = lacks || id == replica && pr.Match < n.hard.GetCommit()
	})
	return lacks
}

// checkQuorum makes a leader step down at once if fewer than a majority of the voters are
// reachable. It does not wait for Raft to find that out.
func (n *raftNode) checkQuorum() {
	if n.members.quorum(n.isHere) {
		return
	}
	n.wake()
	// The first round resets Raft's record of active replicas, and the second finds none.
	_ = n.rn.Step(localMessage(pb.MsgCheckQuorum, raft.LocalAppendThread))
	_ = n.rn.Step(localMessage(pb.MsgCheckQuorum, raft.LocalAppendThread))
}

// up reports whether id is this replica, or is on a node that is not known to be down.
func (n *raftNode) up(id base.ReplicaID) bool {
	return id == n.replica || !n.h.nodeDown(n.members.nodes[id])
}

func (n *raftNode) leaderGone() {
	n.wake()
	_ = n.rn.ForgetLeader()
	n.campaignSoon(n.turn(), campaignAttempts)
}

// leaveLostLeader forgets a lost leader a second time. The links to a node break one after the
// other, so messages of the leader may arrive after PeerDown and make this replica follow it again.
// If the other replicas still receive the leader's messages, it continues to lead once the attempts
// to replace it are used up.
func (n *raftNode) leaveLostLeader(from uint64) {
	if rn := n.rn; rn.BasicStatus().Lead == from && from != uint64(n.replica) && !n.up(base.ReplicaID(from)) {
		_ = rn.ForgetLeader()
	}
}

// turn returns how long this replica waits before it campaigns. The turns are far enough apart for
// the previous replica's request for a vote to arrive, which takes one and a half round trips. A
// replica that has begun its own campaign by then votes for itself.
func (n *raftNode) turn() time.Duration { return n.turnAmong(n.onlineVoters()) }

func (n *raftNode) turnAmong(voters []base.ReplicaID) time.Duration {
	return campaignFirst + time.Duration(n.rankAmong(voters))*(campaignStep+n.roundTrip()*3/2+n.h.backlog()) + n.h.random(campaignStep/2)
}

// roundTrip returns the longest round-trip time to a voter that is online, up to a second.
func (n *raftNode) roundTrip() (longest time.Duration) {
	for _, r := range n.members.voters() {
		if r.ID != n.replica && n.up(r.ID) {
			longest = max(longest, n.h.o.RTT(r.Node))
		}
	}
	return min(longest, time.Second)
}

// rank is how many replicas have their turn before this one.
func (n *raftNode) rank() int { return n.rankAmong(n.onlineVoters()) }

func (n *raftNode) rankAmong(voters []base.ReplicaID) int {
	if i := slices.Index(voters, n.replica); i >= 0 {
		return (i + int(n.id)) % len(voters)
	}
	return 0
}

func (n *raftNode) onlineVoters() (ids []base.ReplicaID) {
	for _, r := range n.members.voters() {
		if n.up(r.ID) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// backlog estimates how long a group waits for a Raft worker. While thousands of groups elect
// leaders, each replica must give the one before it more time, or they split the vote.
func (h *Host) backlog() time.Duration {
	return min(time.Duration(h.ready.Len())*50*time.Microsecond, time.Second)
}

// campaignSoon schedules up to attempts elections, the first after delay. They stop when a leader
// is known.
func (n *raftNode) campaignSoon(delay time.Duration, attempts int) {
	n.wake()
	if !n.members.isVoter(n.replica) || n.soft.RaftState == raft.StateLeader {
		return
	}
	n.stopTimers()
	n.campaigns = attempts
	n.g.rests.Store(false)
	if n.waitsForTurn() || n.h.IsCrowded() && n.id != base.MetaGroup && !n.hasTurn() {
		return
	}
	if delay == 0 {
		n.campaign()
		return
	}
	n.timer = n.h.o.Clock.AfterFunc(delay, func() { n.g.control(n.campaign) })
}

func (n *raftNode) campaign() {
	n.timer = nil
	if n.waitsForTurn() {
		return // the timer had fired before it was stopped
	}
	if n.campaigns == 0 || n.rn.BasicStatus().Lead != raft.None || n.isStalled() || !n.members.quorum(n.up) {
		n.campaigns = 0
		n.endElection()
		return
	}
	// While an append is under way, this replica's own last vote may still be waiting for a slow
	// disk.
	if n.yields() || n.soft.RaftState != raft.StateFollower && n.g.appending() {
		n.endElection()
	} else {
		if !n.hasTurn() {
			return
		}
		n.h.votes.restart(n.g)
		n.campaigns--
		if n.first && n.hard.GetTerm() == bootstrapTerm {
			// There is no leader whom an election could disturb, so it needs no round of pre-votes.
			_ = n.rn.Step(&pb.Message{Type: pb.MsgTimeoutNow.Enum(), To: new(uint64(n.replica)), From: new(uint64(n.replica)), Term: n.hard.Term})
		} else {
			_ = n.rn.Campaign()
		}
	}
	if n.campaigns > 0 {
		// Two replicas that campaign at once split the vote, so the delay has a random part.
		delay := campaignRetry + max(n.h.votes.patience(), 2*n.roundTrip()) + n.h.random(campaignRetry*time.Duration(1+campaignAttempts-n.campaigns)+2*n.h.backlog())
		n.timer = n.h.o.Clock.AfterFunc(delay, func() { n.g.control(n.campaign) })
	}
}

// yields reports whether this replica skips an attempt, which it does once per term after it has
// voted. The replica that has its vote may be about to lead, and another campaign would depose that
// leader. This replica would not be elected either, because it lacks the new leader's first entry.
func (n *raftNode) yields() bool {
	st := n.rn.BasicStatus()
	vote, term := st.GetVote(), st.GetTerm()
	if vote == 0 || n.ledTerm == term || n.yielded == term || !n.up(base.ReplicaID(vote)) {
		return false
	}
	n.yielded = term
	return true
}

// heardFrom notes a message of another replica before Raft gets it.
func (n *raftNode) heardFrom(m *pb.Message) {
	from := m.GetFrom()
	if !n.members.has(base.ReplicaID(from)) {
		return
	}
	wasSilent := !n.inTouch(base.ReplicaID(from))
	n.heard[from] = n.ticks
	if wasSilent || n.parted[from] {
		delete(n.large, from) // it may have opened the group only now
	}
	delete(n.parted, from)
	if st := n.rn.BasicStatus(); wasSilent && n.first && st.RaftState == raft.StateCandidate && st.GetTerm() == bootstrapTerm+1 && n.written.GetTerm() == st.GetTerm() {
		// That replica had not opened the group when this one asked for its vote.
		n.ask(base.ReplicaID(from), pb.MsgVote, st.GetTerm())
	}
	n.g.rests.Store(false)
	if isResponse(m) {
		n.applied[from] = m.GetCommit()
	}
	if wasSilent && n.campaigns > 0 && n.campaigns < campaignAttempts && n.hard.GetTerm() == bootstrapTerm && n.members.quorum(n.inTouch) {
		// A new group can elect its first leader when most replicas have opened it. A replica that
		// opened it after this one asked for votes never received the request, so ask again. But if
		// this replica has not asked yet, it waits for its turn, or it would take votes from the
		// intended first leader.
		n.campaignSoon(0, n.campaigns)
	}
	switch t := m.GetType(); {
	case t == pb.MsgPreVote || t == pb.MsgVote:
		if st := n.rn.BasicStatus(); st.Lead == from && m.GetTerm() > st.GetTerm() {
			// The leader itself asks for votes, so it no longer leads. Raft would ignore the
			// request as long as it considers the leader active.
			_ = n.rn.ForgetLeader()
		}
	case wasSilent && n.soft.Lead == raft.None && n.campaigns == 0 && n.members.quorum(n.inTouch):
		n.campaignSoon(n.turn(), campaignAttempts)
	}
}

// inTouch reports whether a replica is this one or has sent a message within an election timeout.
func (n *raftNode) inTouch(id base.ReplicaID) bool {
	at, ever := n.heard[uint64(id)]
	return id == n.replica || ever && n.ticks-at < electionTicks
}

func (n *raftNode) loseTouch(id base.ReplicaID) {
	n.heard[uint64(id)] = n.ticks - electionTicks
}

// stopTimers cancels the scheduled campaigns.
func (n *raftNode) stopTimers() {
	n.campaigns = 0
	n.stopTimer()
}

func (n *raftNode) stopTimer() {
	if n.timer != nil {
		n.timer.Stop()
		n.timer = nil
	}
}

// heir returns the voter that could lead soonest, among those that are online, in touch and
// accepted by suits. It returns nil if there is none. A failed replica is not in touch, although
// its node is up.
func (n *raftNode) heir(suits func(*PeerStatus) bool) *PeerStatus {
	var best *PeerStatus
	n.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		r := base.ReplicaID(id)
		if r == n.replica || !slices.Contains(n.members.state.GetVoters(), id) || !n.up(r) || !n.inTouch(r) {
			return
		}
		p := &PeerStatus{Replica: base.Replica{ID: r, Node: n.members.nodes[r]}, Match: pr.Match, Applied: n.applied[id]}
		if suits(p) && (best == nil || p.IsAheadOf(best)) {
			best = p
		}
	})
	return best
}

// transferAway starts a transfer of leadership if this replica leads, and another voter is up whose
// node is not to be avoided. It reports whether a transfer is under way.
func (n *raftNode) transferAway(avoid func(base.NodeID) bool) bool {
	n.raftMu.Lock()
	defer n.raftMu.Unlock()
	if n.soft.RaftState != raft.StateLeader {
		return false
	}
	heir := n.heir(func(p *PeerStatus) bool { return avoid == nil || !avoid(p.Node) })
	if heir == nil {
		return false
	}
	return n.g.control(func() {
		if n.rn.BasicStatus().LeadTransferee == 0 {
			n.transfer(heir.ID)
		}
	})
}

// standDown is the last action of a leader that fails or is closed. It tells a follower that has
// the whole durable log to start an election at once.
func (n *raftNode) standDown() {
	n.raftMu.Lock()
	defer n.raftMu.Unlock()
	if n.soft.RaftState != raft.StateLeader {
		return
	}
	durable := n.rn.Status().Progress[uint64(n.replica)].Match
	if heir := n.heir(func(p *PeerStatus) bool { return p.Match >= durable }); heir != nil {
		m := &pb.Message{Type: pb.MsgTimeoutNow.Enum(), To: new(uint64(heir.ID)), From: new(uint64(n.replica)), Term: new(n.hard.GetTerm())}
		n.h.peers.now(heir.Node, recordMessage, func(b []byte) []byte {
			return appendMessage(b, n.id, m)
		})
	}
}

// resign is standDown and announceGone, for a group that is being closed.
func (g *Group) resign() {
	g.node.standDown()
	g.announceGone()
}

// announceGone informs the other members that this replica has stopped although its node is up. A
// sleeping follower would not find out.
func (g *Group) announceGone() {
	g.mu.Lock()
	m := g.members
	g.mu.Unlock()
	for id, node := range m.nodes {
		if id != g.replica && node != 0 {
			g.sendGone(id, node, goneAttempts)
		}
	}
}

// sendGone informs one member. If the link is full, it tries again a tick later.
func (g *Group) sendGone(id base.ReplicaID, node base.NodeID, attempts int) {
	sent := g.h.peers.now(node, recordGone, func(b []byte) []byte {
		for _, v := range [...]uint64{uint64(g.id), uint64(id), uint64(g.replica)} {
			b = binary.AppendUvarint(b, v)
		}
		return b
	})
	if sent || attempts == 1 {
		return
	}
	g.h.o.Clock.AfterFunc(g.h.o.TickInterval, func() {
		if g.h.needsGone(node, g) {
			g.sendGone(id, node, attempts-1)
		}
	})
}

// needsGone reports whether node still has to learn that g has stopped. It does not if the replica
// is open again. Nor does it if the link is down, because the link's return wakes sleeping groups.
func (h *Host) needsGone(node base.NodeID, g *Group) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	now := h.groups[g.id]
	back := now != nil && now != g && now.replica == g.replica
	return !back && !h.down[node] && !h.stopped
}

func (h *Host) handleGone(id base.GroupID, to base.ReplicaID, d *base.Decoder) {
	gone := d.Uvarint()
	g := h.group(id)
	if d.Bad || g == nil || g.replica != to {
		return
	}
	g.control(func() {
		switch g.node.soft.Lead {
		case gone:
			g.node.leaderGone()
		case uint64(g.replica):
			g.node.loseTouch(base.ReplicaID(gone))
			g.node.checkQuorum()
		}
	})
}
