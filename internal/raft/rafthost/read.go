package rafthost

import (
	"context"
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// reads is the state of the ReadIndex request in flight. A replica has only one at a time. Callers
// that arrive meanwhile share the next request.
type reads struct {
	// id is the id of the last request. Ids start at the current time, so that a late answer to a
	// request from before a restart matches no new request. Its index may be too old.
	id    uint64
	first uint64 // the first request for the current waiters; later answers count, too
	asked bool
	at    uint64 // the tick at which the last request was sent
}

// readRetryTicks is the number of ticks after which an unanswered request is repeated, because it
// may be lost. The answer to the first request still counts if it comes later.
const readRetryTicks = 3

// ReadIndex returns an index at or after every entry that was committed before the call. It works
// on every member, and waits until the member reaches a leader or ctx is done.
func (g *Group) ReadIndex(ctx context.Context) (uint64, error) {
	ch := make(chan readResult, 1)
	g.mu.Lock()
	if err := g.err; err != nil {
		g.mu.Unlock()
		return 0, err
	}
	g.waits.read = append(g.waits.read, ch)
	g.in.kick = true
	g.scheduleLocked()
	g.mu.Unlock()
	select {
	case r := <-ch:
		return r.index, r.err
	case <-ctx.Done():
		g.mu.Lock()
		g.waits.forgetRead(ch)
		g.mu.Unlock()
		return 0, fmt.Errorf("read index of %v: %w", g.id, ctx.Err())
	}
}

// pursueReads sends a request for the waiting callers, unless a recent one is in flight.
func (n *raftNode) pursueReads() {
	again := n.reads.asked && n.ticks-n.reads.at >= readRetryTicks
	if n.reads.asked && !again {
		return
	}
	n.g.mu.Lock()
	if !again || len(n.g.waits.asked) == 0 {
		n.g.waits.asked = append(n.g.waits.asked, n.g.waits.read...)
		n.g.waits.read = nil
		n.reads.first = n.reads.id + 1
	}
	waiting := len(n.g.waits.asked)
	n.g.mu.Unlock()
	n.reads.asked = false
	if waiting == 0 {
		return
	}
	n.wake()
	n.idle = 0
	// A leader knows the commit index of earlier terms only after the first commit of its own term.
	// Raft waits for that commit, but not if the group has a single voter.
	if n.soft.Lead == raft.None || n.soft.RaftState == raft.StateLeader && !n.ownTermCommitted() {
		return // the callers stay in waits.asked, and the next run tries again
	}
	n.reads.id++
	n.reads.asked, n.reads.at = true, n.ticks
	n.rn.ReadIndex(binary.BigEndian.AppendUint64(nil, n.reads.id))
}

func (g *Group) hasReaders() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.waits.asked)+len(g.waits.read) > 0
}

func (n *raftNode) ownTermCommitted() bool {
	return n.ownTerm != 0 && n.hard.GetCommit() >= n.ownTerm
}

// asksTooEarly reports whether m is a read request that this leader cannot answer yet. Raft delays
// such requests until the first commit of the term. But a single voter answers them at once, with a
// commit index that may be from before a restart. So the request is dropped here, and its sender
// repeats it.
func (n *raftNode) asksTooEarly(m *pb.Message) bool {
	return m.GetType() == pb.MsgReadIndex && len(n.members.state.GetVoters()) == 1 && !n.members.joint() &&
		n.rn.BasicStatus().RaftState == raft.StateLeader && (n.soft.RaftState != raft.StateLeader || !n.ownTermCommitted())
}

func (n *raftNode) readConfirmed(rs raft.ReadState) {
	if !n.reads.asked || len(rs.RequestCtx) != 8 {
		return
	}
	if id := binary.BigEndian.Uint64(rs.RequestCtx); id < n.reads.first || id > n.reads.id {
		return
	}
	n.reads.asked = false
	n.g.mu.Lock()
	for _, ch := range n.g.waits.asked {
		ch <- readResult{index: rs.Index}
	}
	n.g.waits.asked = nil
	if len(n.g.waits.read) > 0 {
		n.g.in.kick = true
		n.g.scheduleLocked()
	}
	n.g.mu.Unlock()
}

// AwaitCommitted waits until this replica has applied all entries that its group had committed
// before the call. Without a majority it waits until ctx ends, and fails.
func (g *Group) AwaitCommitted(ctx context.Context) error {
	index, err := g.ReadIndex(ctx)
	if err != nil {
		return err
	}
	return g.WaitApplied(ctx, index)
}
