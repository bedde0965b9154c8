package rafthost

import (
	"slices"

	"weir/internal/raft/raftlog"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// earlyApply is the state with which a replica applies committed entries before its own disk has
// them, so that no client waits for the slowest disk of a group.
//
// Raft applies an entry only after a MsgStorageAppendResp has said that it can be read from the
// log. The log serves entries from the moment of their append, so that message may come early. It
// does only for committed entries, which are never replaced. A replica counts towards a majority
// with its MsgAppResp, and that always waits for the disk.
type earlyApply struct {
	readable uint64  // Raft knows that the log has the entries up to this index
	fences   []fence // ascending in both the order of their appends and their indexes
}

// fence keeps the entries after an index from being applied until an append is durable.
type fence struct {
	after  uint64
	stored *pb.Message // the MsgStorageAppendResp of that append
}

func (n *raftNode) appliesEarly() bool {
	return n.g.early != nil && n.isStored() && n.h.takes(earlyEntries)
}

// fenceAppend sets a fence before the first part of b that must be durable before it is applied.
// responses are the messages that wait for b.
func (n *raftNode) fenceAppend(b *raftlog.Batch, responses []*pb.Message) {
	if !n.appliesEarly() {
		return
	}
	e := &n.early
	if len(b.Entries) > 0 {
		e.readable = min(e.readable, b.Entries[0].GetIndex()-1) // b may replace entries
	}
	var f fence
	if b.Snapshot == nil {
		i := slices.IndexFunc(b.Entries, n.needsDisk)
		if i < 0 {
			return
		}
		f.after = b.Entries[i].GetIndex() - 1
	}
	f.stored = responses[slices.IndexFunc(responses, isAppendResult)]
	for len(e.fences) > 0 && e.fences[len(e.fences)-1].after >= f.after {
		e.fences = e.fences[:len(e.fences)-1] // f holds back as much, and for longer
	}
	e.fences = append(e.fences, f)
}

// needsDisk reports whether an entry must be durable here before it is applied. A large entry waits
// so that the store can refer to the log's payload, instead of writing the data again.
func (n *raftNode) needsDisk(e *pb.Entry) bool {
	data := e.GetData()
	return e.GetType() != pb.EntryNormal || len(data) >= raftlog.LargeEntry || len(data) > 0 && !n.g.early(data)
}

func isAppendResult(m *pb.Message) bool { return m.GetType() == pb.MsgStorageAppendResp }

// noteStored takes the MsgStorageAppendResp of an append that has become durable.
func (e *earlyApply) noteStored(m *pb.Message) {
	e.readable = max(e.readable, m.GetIndex())
	if len(e.fences) > 0 && e.fences[0].stored == m {
		e.fences[0] = fence{}
		e.fences = e.fences[1:]
	}
}

// releaseCommitted lets Raft apply the committed entries that wait only for this disk, and reports
// whether there are any. Raft must have no Ready, so that the log has all of its entries.
func (n *raftNode) releaseCommitted() bool {
	e, index := &n.early, n.hard.GetCommit()
	if len(e.fences) > 0 {
		index = min(index, e.fences[0].after)
	}
	if index <= e.readable || !n.appliesEarly() {
		return false
	}
	last := n.at(index)
	if last.index == 0 || !n.log.AllowEarlyApply() {
		return false
	}
	e.readable = index
	m := localMessage(pb.MsgStorageAppendResp, raft.LocalAppendThread)
	m.Term, m.Index, m.LogTerm = new(n.hard.GetTerm()), new(last.index), new(last.term)
	return n.rn.Step(m) == nil && n.rn.HasReady()
}
