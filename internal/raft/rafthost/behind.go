package rafthost

import (
	"math"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// progress measures how far this replica is behind its group, as a time. A number of entries would
// be a poor measure, because one entry may have thousands of messages. Raft's commit index on this
// replica is not enough either, because a follower learns of a commit only together with the
// entries up to it.
//
// A replica that has no leader, or has not heard from its leader yet, learns nothing. It then falls
// further behind as time passes.
type progress struct {
	// informed means that known has been updated since this replica last found a leader.
	informed bool
	ledSince time.Time // when the replica found its leader; used while it is not informed
	known    uint64    // the last index known to be committed in the group
	goal     uint64    // the value of known at the time goalAt
	goalAt   time.Time
	asOf     time.Time // all entries committed by this time are applied; zero before the first catch-up
}

// noteProgress compares the applied index with the commit index.
func (n *raftNode) noteProgress() {
	p := &n.progress
	now, applied, committed := n.h.o.Clock.Now(), n.g.applied.Load(), n.hard.GetCommit()
	switch leads := n.soft.RaftState == raft.StateLeader; {
	case p.informed:
		p.advance(applied, committed, now)
		if n.soft.Lead == raft.None {
			p.informed, p.ledSince = false, time.Time{}
		}
	case n.soft.Lead == raft.None:
		p.ledSince = time.Time{}
	case leads || n.quiesced:
		p.inform(applied, committed, now)
	case p.ledSince.IsZero():
		p.ledSince = now
	case now.Sub(p.ledSince) >= electionTicks*n.h.o.TickInterval:
		p.inform(applied, committed, now) // a leader would have sent missing entries by now, so none are missing
	}
}

// commitOfLeader returns the commit index of the leader that sent a message, or 0. Raft lowers the
// Commit of a heartbeat to what the follower has, so the unused field Index carries the real one. A
// follower that waits for a snapshot gets nothing but heartbeats.
func commitOfLeader(m *pb.Message) uint64 {
	switch m.GetType() {
	case pb.MsgApp:
		return m.GetCommit()
	case pb.MsgHeartbeat:
		return m.GetIndex()
	}
	return 0
}

// learnCommit notes an index that the leader of a term has committed.
func (n *raftNode) learnCommit(term, committed uint64) {
	p := &n.progress
	if committed == 0 || term < n.hard.GetTerm() || p.informed && committed <= p.known {
		return
	}
	now := n.h.o.Clock.Now()
	if p.informed {
		p.advance(n.g.applied.Load(), committed, now)
	} else {
		p.inform(n.g.applied.Load(), committed, now)
	}
}

func (p *progress) inform(applied, committed uint64, now time.Time) {
	p.informed, p.known = true, max(p.known, committed)
	p.goal, p.goalAt = p.known, now
	p.advance(applied, committed, now)
}

func (p *progress) advance(applied, committed uint64, now time.Time) {
	if applied >= p.goal {
		p.asOf = p.goalAt
		if applied >= p.known {
			p.asOf = now
		}
		p.goal, p.goalAt = max(p.known, committed), now
	}
	p.known = max(p.known, committed)
}

// behind returns how long ago the group's committed state was the state that this replica has
// applied now.
func (p *progress) behind(now time.Time) time.Duration {
	if p.asOf.IsZero() {
		return math.MaxInt64
	}
	return now.Sub(p.asOf)
}
