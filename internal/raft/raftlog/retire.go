package raftlog

import (
	"errors"

	"weir/internal/base"
)

// Retire begins to get rid of all files that the log has now, because they may hold bytes that a
// user has erased. The log continues in a new file. It deletes the retired files instead of
// recycling them, as soon as no replica needs their entries. Appends do not wait for any of that.
// Call Retiring until it is done.
func (l *Log) Retire() {
	l.retirement.Store(retireAsked)
	l.wakeWriter()
}

// HasRemoved reports whether files that are not retired may have entries of a removed replica.
func (l *Log) HasRemoved() bool { return l.hasRemoved.Load() }

// IsRetiring reports whether the work of Retire is under way.
func (l *Log) IsRetiring() bool { return l.retirement.Load() != notRetiring }

// Retiring lets the work of Retire continue, and reports whether all retired files are deleted.
// Until then it lists the replicas whose entries hold such files back. Their owners must compact or
// renew them.
func (l *Log) Retiring() (holders []*Group, done bool) {
	firstFresh := l.retirement.Load()
	if firstFresh == notRetiring {
		return nil, true
	}
	l.wakeWriter()
	if firstFresh == retireAsked {
		return nil, false
	}
	return l.holders(uint64(firstFresh) - 1), false
}

// These are values of Log.retirement. Any other is the number of the first file that is not
// retired.
const (
	notRetiring = 0
	retireAsked = -1
)

// retire takes the steps of a retirement that need no waiting.
func (w *writer) retire() {
	state := w.l.retirement.Load()
	if state == notRetiring || w.l.err != nil {
		return
	}
	if state == retireAsked {
		if w.beginRetirement() {
			w.l.retirement.Store(int64(w.spare.firstFresh))
		}
		return
	}
	if w.seg.number < w.spare.firstFresh && !w.leaveRetiredFile() {
		return
	}
	for w.l.segments[0].number < w.spare.firstFresh {
		if !w.reclaimOldest() {
			return
		}
	}
	if w.spare.deleteRetired(w) {
		w.l.retirement.CompareAndSwap(state, notRetiring)
	}
}

// beginRetirement gives up the next file, which may be a recycled one. It returns false if it has
// to be called again.
func (w *writer) beginRetirement() bool {
	s := &w.spare
	if s.making != nil {
		return false
	}
	// Files may vanish only in the order of their numbers, or else from the end.
	if ready := s.ready; ready != nil {
		s.ready = nil
		w.next = ready.number
		if err := errors.Join(ready.file.Close(), w.maker.deleteFree(ready.path)); err != nil {
			w.l.opts.Logger.Warnf("raft log: an old file cannot be removed: %v", err)
		}
	}
	s.firstFresh = w.next
	w.l.hasRemoved.Store(false)
	return true
}

// leaveRetiredFile continues in the next file if that is ready, or else has it made.
func (w *writer) leaveRetiredFile() bool {
	if w.spare.ready == nil && w.l.SpaceErr() == nil { // without room, trim tries again
		w.spare.startAt = 0
		w.spare.poll(w)
	}
	if w.spare.ready == nil {
		return false
	}
	if err := w.endFile(); err != nil {
		w.fail(err)
	}
	return w.l.err == nil
}

// deleteRetired deletes the retired ones among the free files, and reports whether none is left.
func (s *recycler) deleteRetired(w *writer) bool {
	for s.firstIsRetired(w) {
		before := len(s.free)
		s.shrink(w, before-1)
		if len(s.free) == before {
			return false
		}
	}
	return true
}

// firstIsRetired reports whether the oldest free file must not be recycled.
func (s *recycler) firstIsRetired(w *writer) bool {
	if len(s.free) == 0 {
		return false
	}
	number, _ := parseSegmentName(w.maker.fs.PathBase(s.free[0]))
	return number < s.firstFresh
}

// Key returns the replica whose log g is.
func (g *Group) Key() (base.GroupID, base.ReplicaID) { return g.key.group, g.key.replica }
