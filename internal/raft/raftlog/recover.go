package raftlog

import (
	"slices"

	"weir/internal/base"
)

// replicaState is the scan's state for one replica, in addition to what the scan has stored in its
// Group.
type replicaState struct {
	g *Group
	// seq, epoch and file identify the last known record.
	seq, epoch, file uint64
	// anchored means that the Group has the replica's whole log. Otherwise it has the records since
	// the last gap, and why says which records are missing. A later anchor may show that they do
	// not matter.
	anchored bool
	why      error
	// stretches are the parts before gaps, oldest first.
	stretches []stretch
	// broken is set by a record with partDamaged, until the log is repaired. dead is set
	// permanently by a tombstone.
	broken, dead bool
}

// damaged returns the replica's damage at the end of the scan, or nil.
func (st *replicaState) damaged() error {
	switch g := st.g; {
	case !st.anchored:
		return st.why
	case g.hard.commit > g.last:
		return base.Corruptf("commit index %d is beyond the last index %d", g.hard.commit, g.last)
	}
	return nil
}

// lose begins a new stretch, because records of the replica are missing.
func (st *replicaState) lose(why error) {
	if s := st.g.stretchLocked(); !s.isEmpty() {
		st.stretches = append(st.stretches, s)
	}
	st.anchored, st.why = false, why
	st.g.hard, st.g.conf = hardState{}, nil
	st.restart(position{})
}

// remains ends the last stretch, and returns all stretches of a replica that stays damaged.
func (st *replicaState) remains(why error) []stretch {
	lost := len(st.stretches)
	toEnd := st.g.hard.commit <= st.g.last
	st.lose(why)
	if len(st.stretches) > lost {
		st.stretches[lost].toEnd = toEnd
	}
	return st.stretches
}

// restart makes the log empty and lets it begin after p.
func (st *replicaState) restart(p position) {
	g := st.g
	old := g.pinnedLocked()
	g.base, g.writtenBase, g.written = p, p, p
	g.last, g.stable = p.index, p.index
	g.terms, g.runs = nil, nil
	g.repinLocked(old)
}

// apply applies the replica's next record. c is nil for a tombstone.
func (st *replicaState) apply(seg *segment, h *header, c *contents) {
	if st.dead {
		// If the oldest file is recycled while a replica is being removed, its tombstone is written
		// ahead of its queued batches.
		st.seq, st.epoch, st.file = h.seq, h.epoch, seg.number
		return
	}
	if h.seq == 1 {
		st.restart(position{})
		st.anchored, st.broken = true, false
		st.g.anchor, st.g.anchorNeeds = seg, nil
	} else if h.seq != st.seq+1 {
		if st.seq == 0 {
			st.lose(base.Corruptf("the records before %d are missing", h.seq))
		} else {
			st.lose(base.Corruptf("record %d follows record %d", h.seq, st.seq))
		}
	}
	st.seq, st.epoch, st.file = h.seq, h.epoch, seg.number
	if c == nil {
		st.dead = true
		st.restart(position{})
		return
	}
	if c.has(partDamaged) {
		st.broken = true
		st.lose(base.Corruptf("damage was found in a file that is gone"))
	}
	if !c.has(partAnchor) {
		st.applyBatch(seg, h, c)
		return
	}
	st.broken = false // an anchor after damage is a repair
	if c.has(partEntries) {
		st.applyAnchor(seg, c.anchor)
		st.applyBatch(seg, h, c)
	} else {
		st.applyBatch(seg, h, c)
		st.applyAnchor(seg, c.anchor)
	}
}

func (st *replicaState) applyBatch(seg *segment, h *header, c *contents) {
	g := st.g
	w := writtenBatch{hasHard: c.has(partHard), hard: c.hard, hasSnapshot: c.has(partSnapshot), snapshot: c.snapshot}
	if c.has(partConf) {
		w.conf = append([]byte(nil), c.conf...)
	}
	if w.hasSnapshot {
		st.restart(c.snapshot)
		g.snapshots++
	}
	if c.has(partEntries) {
		st.makeRoom(c.first)
		c.visitTerms(g.appendTermLocked)
		w.first, w.last = c.first, position{c.last(), g.termLocked(c.last())}
	}
	g.wroteLocked(seg, h.at, &w)
}

// makeRoom prepares the log for entries from first on.
func (st *replicaState) makeRoom(first uint64) {
	g := st.g
	if first > g.last+1 || first <= g.base.index || !st.anchored && g.last == 0 {
		if st.anchored {
			st.lose(base.Corruptf("entries from %d do not follow (%d, %d]", first, g.base.index, g.last))
		}
		st.restart(position{index: first - 1})
	}
	if first <= g.last {
		g.truncateLocked(first)
	}
}

// applyAnchor checks the state against the anchor. The replica becomes anchored if it has all
// entries that the anchor needs.
func (st *replicaState) applyAnchor(seg *segment, a anchor) {
	g := st.g
	complete := g.last == a.last.index && g.termLocked(g.last) == a.last.term && g.base.index <= a.base.index
	switch {
	case a.base == a.last:
		st.restart(a.base)
	case complete:
		g.compactLocked(a.base)
	case st.adopt(a):
	case st.anchored:
		st.lose(base.Corruptf("log (%d, %d] differs from its anchor (%d, %d]",
			g.base.index, g.last, a.base.index, a.last.index))
		return
	default:
		return
	}
	st.anchored, st.why, st.stretches = true, nil, nil
	g.anchor, g.anchorNeeds = seg, g.pinnedLocked()
}

// adopt goes back to the stretch that an anchor describes, if that stretch was read before a gap.
// That is the case when the log was repaired.
func (st *replicaState) adopt(a anchor) bool {
	g := st.g
	for _, s := range slices.Backward(append(st.stretches, g.stretchLocked())) {
		if s, ok := s.cut(a); ok {
			g.adoptLocked(s, a)
			return true
		}
	}
	return false
}
