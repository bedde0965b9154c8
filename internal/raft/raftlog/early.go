package raftlog

import "maps"

// A replica may apply committed entries that wait for this log's disk, because other servers have
// stored them. But a store that is ahead of its log after a crash cannot be told from one whose log
// has lost acknowledged entries. So the replica announces such entries with AllowEarlyApply, and
// its store calls SyncApplied before it makes anything durable.

// maxEarlyBacklog is the Backlog from which no entry is applied early. Leaders bound their
// proposals only until these are applied, so the backlog would otherwise grow without a bound.
const maxEarlyBacklog = 16 << 20

// AllowEarlyApply reports whether the entries that the replica has appended so far may be applied
// before they are durable. If so, SyncApplied waits for them from now on.
//
// A log that lacks disk space refuses: it may wait for a checkpoint, which must not wait for it.
func (g *Group) AllowEarlyApply() bool {
	l := g.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil || l.closed || l.SpaceErr() != nil || l.Backlog() >= maxEarlyBacklog {
		return false
	}
	if g.completed < g.queued {
		l.early[g] = g.queued
	}
	return true
}

// SyncApplied returns when all entries that may have been applied before the call are durable:
// those of AllowEarlyApply, and those of relaxed batches. After an error they never will be.
func (l *Log) SyncApplied() error {
	if err := l.awaitEarly(); err != nil {
		return err
	}
	return l.syncRelaxed()
}

func (l *Log) awaitEarly() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for g, batches := range maps.Clone(l.early) {
		for g.completed < batches {
			if l.err != nil {
				return l.err
			}
			l.progress.Wait()
		}
	}
	return nil
}

// noteCompleted counts the batches of a write, unless the log has failed, and wakes awaitEarly.
func (l *Log) noteCompleted(batches []*pending) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.progress.Broadcast()
	if l.err != nil {
		return
	}
	for _, p := range batches {
		if g := p.g; g != nil {
			g.completed++
			if l.early[g] == g.completed {
				delete(l.early, g)
			}
		}
	}
}
