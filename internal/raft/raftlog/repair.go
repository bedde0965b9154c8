package raftlog

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"weir/internal/base"
)

// Stretch is a part of a damaged replica's log without gaps. It has the entries after Base, up to
// and including Last.
type Stretch struct {
	Base, Last uint64
	// Term is the highest term in the stretch's entries and hard state.
	Term uint64
	// HardState and Conf are the values at the end of the stretch, or empty if they are unknown.
	HardState *pb.HardState
	Conf      ConfMark
	// ToEnd means that nothing that was written after the stretch is missing.
	ToEnd bool
}

// Repair describes the new content of a damaged replica's log. It keeps the entries after Base up
// to Last, which one of its stretches must have, or no entries if Base equals Last. Entries are
// appended after them.
type Repair struct {
	Base, Last uint64
	Entries    []*pb.Entry
	HardState  *pb.HardState
	Conf       ConfMark
}

// stretch is a Stretch together with its location in the files.
type stretch struct {
	base, last position
	hard       hardState
	conf       []byte
	terms      []position
	runs       []run
	toEnd      bool
}

// stretchLocked returns the part of g's log that is in the files.
func (g *Group) stretchLocked() stretch {
	s := stretch{base: g.writtenBase, last: g.written, hard: g.hard, conf: g.conf, terms: g.terms, runs: g.runs}
	if s.base.index > 0 && s.base.term == 0 && len(s.terms) > 0 {
		s.base.term = s.terms[0].term // the missing earlier entries had no higher term
	}
	return s
}

func (s *stretch) isEmpty() bool {
	return s.last.index == 0 && s.hard == hardState{} && s.conf == nil
}

// cut returns the part of s that an anchor describes, or false if s does not have all of it.
func (s stretch) cut(a anchor) (stretch, bool) {
	at := a.last.index
	if a.base.index < s.base.index || at > s.last.index || termAt(s.base, s.terms, at) != a.last.term {
		return stretch{}, false
	}
	s.last = a.last
	s.terms = slices.DeleteFunc(slices.Clone(s.terms), func(p position) bool { return p.index > at })
	s.runs = slices.DeleteFunc(slices.Clone(s.runs), func(r run) bool { return r.first > at })
	return s, true
}

// adoptLocked sets the log of g to the range that an anchor describes, with the entries of s.
func (g *Group) adoptLocked(s stretch, a anchor) {
	old := g.pinnedLocked()
	g.base, g.writtenBase, g.written = s.base, s.base, s.last
	g.last, g.stable, g.snapshots = s.last.index, s.last.index, 0
	// Start a new run, because discarded entries may follow the last run in its file.
	g.terms, g.runs, g.parted = s.terms, s.runs, true
	g.repinLocked(old)
	g.compactLocked(a.base)
}

// keepLocked pins the files with the intact parts of a damaged replica, until the replica is
// repaired, removed or compacted.
func (g *Group) keepLocked(stretches []stretch) {
	g.releaseLocked()
	g.stretches = stretches
	for _, s := range stretches {
		if len(s.runs) > 0 && (g.held == nil || s.runs[0].seg.number < g.held.number) {
			g.held = s.runs[0].seg
		}
	}
	if g.held != nil {
		g.held.pins.Add(1)
	}
}

func (g *Group) releaseLocked() {
	if g.held != nil && g.held.pins.Add(-1) == 0 {
		g.log.wakeReclaim()
	}
	g.stretches, g.held = nil, nil
}

// Stretches returns the intact parts of a damaged replica's log, oldest first.
func (g *Group) Stretches() ([]Stretch, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var list []Stretch
	for _, s := range g.stretches {
		conf, err := decodeConf(s.conf)
		if err != nil {
			return nil, err
		}
		list = append(list, Stretch{
			Base: s.base.index, Last: s.last.index, Term: max(s.hard.term, s.last.term), HardState: s.hard.proto(), Conf: conf, ToEnd: s.toEnd,
		})
	}
	return list, nil
}

// Repair durably replaces a damaged replica's log with exactly the entries that r describes. It
// writes a single record, so a crash leaves either the damaged or the repaired log. The caller must
// know that no other replica has the missing entries.
func (g *Group) Repair(r Repair) error {
	done := make(chan error, 1)
	if !g.log.enqueue(pending{g: g, repair: &r, done: func(err error) { done <- err }}) {
		return ErrClosed
	}
	if err := <-done; err != nil {
		return fmt.Errorf("repair the log of %s/%s: %w", g.key.group, g.key.replica, err)
	}
	return nil
}

var errNotDamaged = errors.New("it is not damaged")

// repair writes an anchor that is valid regardless of the records that are missing before it.
func (w *writer) repair(g *Group, r *Repair) error {
	b := Batch{HardState: r.HardState, ConfState: &r.Conf, Entries: r.Entries}
	conf, err := encodeConf(&b)
	if err != nil {
		return err
	}
	s, a, err := g.repairable(r)
	if err != nil {
		return err
	}
	if err := w.reserve(sizeBound(&b, conf, nil)); err != nil {
		w.fail(err)
		return err
	}
	begin := w.begin()
	at, body := w.off+int64(begin), len(w.buf)
	w.buf = appendBatch(w.buf, &b, conf, nil)
	w.buf[body] |= partAnchor
	w.buf = appendPosition(appendPosition(w.buf, a.base), a.last)
	w.end(begin, kindBatch, g)
	w.sync = true
	w.flush()
	if w.l.err != nil {
		return w.l.err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err == ErrRemoved {
		return ErrRemoved
	}
	g.err = nil
	g.adoptLocked(s, a)
	g.anchor, g.anchorNeeds = w.seg, g.pinnedLocked()
	wrote := writtenBatch{hasHard: true, hard: hardOf(r.HardState), conf: conf}
	for i, e := range r.Entries {
		if i == 0 {
			wrote.first = e.GetIndex()
		}
		g.appendTermLocked(e.GetIndex(), e.GetTerm())
		wrote.last = position{e.GetIndex(), e.GetTerm()}
	}
	g.wroteLocked(w.seg, at, &wrote)
	g.releaseLocked()
	return nil
}

// repairable finds the newest stretch that has the entries that r keeps.
func (g *Group) repairable(r *Repair) (stretch, anchor, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !base.IsCorrupt(g.err) {
		return stretch{}, anchor{}, errors.Join(errNotDamaged, g.err)
	}
	if r.Base == r.Last {
		at := position{r.Base, r.HardState.GetTerm()}
		return stretch{base: at, last: at}, anchor{at, at}, nil
	}
	for _, s := range slices.Backward(g.stretches) {
		if r.Base < s.base.index || r.Last > s.last.index {
			continue
		}
		a := anchor{position{r.Base, termAt(s.base, s.terms, r.Base)}, position{r.Last, termAt(s.base, s.terms, r.Last)}}
		s, ok := s.cut(a)
		base.Assert(ok, "%s/%s: (%d, %d] is not in (%d, %d]", g.key.group, g.key.replica, r.Base, r.Last, s.base.index, s.last.index)
		return s, a, nil
	}
	return stretch{}, anchor{}, fmt.Errorf("nothing holds the entries behind %d up to %d", r.Base, r.Last)
}
