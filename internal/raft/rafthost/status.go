package rafthost

import (
	"errors"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"weir/internal/base"
)

// Status describes a group as one of its replicas sees it.
type Status struct {
	Group   base.GroupID
	Replica base.ReplicaID
	Leader  LeaderInfo
	Term    uint64
	// Applied ≤ Committed ≤ LastIndex.
	Applied, Committed, LastIndex uint64
	Voters, Learners              []base.Replica
	// Joint means that the group is in the joint configuration of a change of members.
	Joint bool
	// MembersIndex is the index of the last change of members that this replica has applied.
	MembersIndex uint64
	// Behind is how long ago this replica's applied state was the group's committed state. It is
	// the longest possible duration if the replica has not caught up since it was opened.
	Behind time.Duration
	// Peers are the other members. Their progress is filled in only if this replica leads.
	Peers []PeerStatus
	// Quiesced means that the replica sleeps, because all replicas have all entries.
	Quiesced bool
	// Rival is the node of a candidate that this replica refuses because their histories differ; 0
	// while there is a leader.
	Rival base.NodeID
	// Err says why the replica is stopped, nil if it is not.
	Err error
}

// PeerStatus is a leader's view of another replica.
type PeerStatus struct {
	base.Replica
	Learner bool
	// Match is the highest index known to be durable on the replica, and Lag how many entries of
	// the leader's log it lacks. Both are 0 unless this replica leads.
	Match, Lag uint64
	// Applied is the applied index that the replica last reported, if this replica leads. It is 0
	// for releases that do not report it. It may be beyond Match; see earlyApply.
	Applied uint64
	// Trails is the age of the oldest commit that the replica has not stored or not applied, if
	// this replica leads. It may be a few ticks too short.
	Trails time.Duration
	// Current means that the replica is active, and has all entries that were in the leader's log
	// one or two election timeouts ago. Under load, even a healthy replica always lacks the latest
	// entries.
	Current bool
	// Active means that the replica has sent a message within an election timeout, or sleeps with
	// the whole log.
	Active bool
	// Since is the time since the replica's last message, rounded to ticks.
	Since time.Duration
	// Snapshot means that the replica is being brought up to date with a snapshot.
	Snapshot bool
}

// IsAheadOf reports whether p could lead sooner than q. A new leader first applies its log, which
// takes longer than receiving it. Applied entries count only once they are stored.
func (p *PeerStatus) IsAheadOf(q *PeerStatus) bool {
	if a, b := min(p.Applied, p.Match), min(q.Applied, q.Match); a > 0 && b > 0 && a != b {
		return a > b
	}
	return p.Match > q.Match
}

// Status returns the current state. It may wait for a Raft worker to release the group, but never
// for the state machine or the disk.
func (g *Group) Status() Status {
	g.node.raftMu.Lock()
	defer g.node.raftMu.Unlock()
	g.mu.Lock()
	s := Status{
		Group: g.id, Replica: g.replica, Leader: g.leader, Err: g.err,
		Applied: g.applied.Load(), Joint: g.members.joint(), MembersIndex: g.members.index,
		Voters: g.members.voters(), Learners: g.members.learners(),
		Quiesced: g.node.quiesced,
	}
	g.mu.Unlock()
	n := &g.node
	g.node.noteProgress()
	s.Behind = n.progress.behind(g.h.o.Clock.Now())
	s.Rival = g.members.nodes[n.rival]
	s.Term, s.Committed = n.hard.GetTerm(), n.hard.GetCommit()
	if last, err := g.log.LastIndex(); err == nil { // other code stops a replica whose log is unreadable
		s.LastIndex = last
	}
	s.LastIndex = max(s.LastIndex, s.Committed)
	at := map[base.ReplicaID]int{}
	for _, r := range g.members.all() {
		if r.ID != g.replica {
			at[r.ID] = len(s.Peers)
			s.Peers = append(s.Peers, g.node.peerStatus(r))
		}
	}
	if n.soft.RaftState == raft.StateLeader {
		n.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
			if i, ok := at[base.ReplicaID(id)]; ok {
				p := &s.Peers[i]
				p.Match, p.Applied = pr.Match, n.applied[id]
				p.Lag = s.LastIndex - min(s.LastIndex, pr.Match)
				p.Current = p.Active && pr.Match > 0 && pr.Match >= n.marks[1]
				p.Trails = n.trails(p)
				p.Snapshot = pr.State == tracker.StateSnapshot
			}
		})
	}
	return s
}

// CanDecide reports whether the members for which alive is true could elect a leader, by the
// configuration that this replica knows. It is true for a replica that knows no configuration.
func (g *Group) CanDecide(alive func(base.ReplicaID) bool) bool {
	g.mu.Lock()
	m := g.members
	g.mu.Unlock()
	return m.quorum(alive)
}

// IsOnlyVoter reports whether no other replica could be elected in the place of this one.
func (g *Group) IsOnlyVoter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members.onlyVoter(g.replica)
}

func (n *raftNode) peerStatus(r base.Replica) PeerStatus {
	p := PeerStatus{Replica: r, Learner: n.members.isLearner(r.ID)}
	ago := n.ticks - n.heard[uint64(r.ID)]
	if n.quiesced && (n.soft.RaftState != raft.StateLeader || n.inTouch(r.ID)) {
		ago = 0
	}
	p.Since = time.Duration(ago) * n.h.o.TickInterval
	_, ever := n.heard[uint64(r.ID)]
	p.Active = (ever || n.quiesced) && ago < electionTicks && !n.h.nodeDown(r.Node)
	p.Current = p.Active
	return p
}

// Measures are a host's counters and timings, for metrics.
type Measures struct {
	// Applies are the times from the commit of entries until their machine has applied them.
	// Entries that were applied together count once, from the first of them.
	Applies base.Histogram
	// Sent and Received are snapshots that went to other nodes and came from them.
	Sent, Received Transfers
}

// Transfers counts the snapshots that were sent, or those that were received.
type Transfers struct {
	OK, Failed, Bytes atomic.Uint64
	Durations         base.Histogram // of those that succeeded
}

// Measures returns the host's live counters, not a copy.
func (h *Host) Measures() *Measures { return &h.measures }

// transfers returns the counters for the direction of this transfer.
func (s *snapshotStream) transfers() *Transfers {
	if s.outgoing {
		return &s.group.h.measures.Sent
	}
	return &s.group.h.measures.Received
}

// ended counts a transfer. Of a catch-up in rounds, only the last round counts.
func (t *Transfers) ended(took time.Duration, err error) {
	if errors.Is(err, errAnotherRound) {
		return
	}
	if err != nil {
		t.Failed.Add(1)
		return
	}
	t.OK.Add(1)
	t.Durations.Observe(took)
}
