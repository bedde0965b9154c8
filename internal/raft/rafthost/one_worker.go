package rafthost

import "weir/internal/raft/raftlog"

// An entry usually passes from a Raft worker to the log's writer, back to a Raft worker, to an
// apply worker, and to a Raft worker again. If it waits for no other replica and for no sync,
// waking these goroutines takes longer than their work. With the shortcut oneWorker, the apply
// worker takes the same steps itself, in the same order.
//
// The invariant: code that adds to the inbox without scheduling the group knows that a call of
// runHere follows. A step for which another goroutine is at work already is left to that one.

// suitsOneWorkerLocked reports whether a proposal takes the shortcut. Large ones gain more from
// steps that run side by side.
func (g *Group) suitsOneWorkerLocked(data []byte) bool {
	if len(g.members.nodes) != 1 || len(data) >= raftlog.LargeEntry || !g.h.takes(oneWorker) {
		return false
	}
	return !g.isStored() || g.relaxed != nil && g.relaxed(data)
}

// commitHere appends and commits the group's proposals on its apply worker.
func (g *Group) commitHere(w *worker) {
	g.commitsHere.Store(true)
	g.runHere(w)
	g.commitsHere.Store(false)
	g.runHere(w)
}

// runHere runs the group on its apply worker, and writes what that appends.
func (g *Group) runHere(w *worker) {
	g.mu.Lock()
	if g.queued || g.running || g.in.empty() {
		g.mu.Unlock()
		return
	}
	g.runAndUnlock(w)
	w.flush()
	if w.owesWrite {
		w.owesWrite = false
		g.logs.WriteHere()
	}
}
