package msgstore

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"weir/internal/base"
)

// loadArea rebuilds the open area from the segments, once.
func (s *Store) loadArea() error {
	if s.areaLoaded.Load() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.areaLoaded.Load() {
		return nil
	}
	if s.closed.Load() {
		return ErrClosed
	}
	area := newOpenArea(s.committed.openBase)
	v := s.readView()
	for _, g := range s.segs[s.segmentFor(area.base):] {
		if g.live() == 0 {
			continue
		}
		if err := v.collect(area, g); err != nil {
			return err
		}
	}
	hasTotals, err := s.loadPrefix(area)
	if err == nil && hasTotals {
		err = s.loadTotals(area)
	}
	if err != nil {
		return err
	}
	s.open.subjects = area.subjects
	s.open.queue = area.queue
	s.open.born = area.born
	s.open.sealed = s.committed.state.Msgs
	for _, e := range area.queue {
		s.open.sealed -= uint64(len(e.open()))
	}
	s.countAreaLocked()
	s.areaLoaded.Store(true)
	return nil
}

// collect adds the messages of a segment to an area that is being rebuilt, all as open ones.
func (v view) collect(area *openArea, g *segment) error {
	t, err := v.s.loadTable(g)
	if err != nil {
		return err
	}
	pos := t.seek(g.base, max(area.base, v.first))
	take := func(_ int64, rec record) error {
		if pos >= t.len() || t.seq(g.base, pos) != rec.seq {
			return base.Corruptf("record %d is not where it should be", rec.seq)
		}
		if !t.isDead(pos) {
			area.collect(rec)
		}
		pos++
		return nil
	}
	if err := v.s.walkHeads(g, int64(t.offs[pos]), take); !base.IsCorrupt(err) {
		return err
	}
	return v.collectBesideDamage(area, g, t, pos)
}

// collect adds a message to an area that is being rebuilt.
func (a *openArea) collect(rec record) {
	e := a.subjects[rec.subject()]
	if e == nil {
		e = a.add(rec.subject(), postedTotal{}, nil)
	}
	e.listed = append(e.listed, rec.seq)
}

// collectBesideDamage reads the heads of a segment's live messages one by one, from a position on.
// Unless the index must be whole, a message whose head is damaged stays out of it. Its subject is
// lost, but it must not take the other messages with it.
func (v view) collectBesideDamage(area *openArea, g *segment, t *table, from int) error {
	h, err := v.open(g)
	if err != nil {
		return err
	}
	defer h.Release()
	var damage error
	lost := 0
	for pos := t.nextLive(from); pos < t.len(); pos = t.nextLive(pos + 1) {
		rec, err := v.s.readHead(h, placeAt(g, t, pos))
		if err == nil {
			area.collect(rec)
			continue
		}
		if !base.IsCorrupt(err) || v.s.needsWholeIndex.Load() {
			return err
		}
		damage = cmp.Or(damage, err)
		lost++
	}
	if lost > 0 {
		v.s.db.opts.Logger.Errorf("%v. %d damaged messages are not found by their subjects", damage, lost)
	}
	return nil
}

// NeedWholeIndex makes the store unusable if it cannot tell the subject of each message. That is
// for a replica that must agree with others, and that they can fill again. Call it before any read.
func (s *Store) NeedWholeIndex() { s.needsWholeIndex.Store(true) }

// loadTotals completes the entries of an area that is being rebuilt. A message is sealed exactly if
// it is not above the last one of its subject's total.
func (s *Store) loadTotals(area *openArea) (err error) {
	sortEntries(area.queue)
	withMemtables := lookup{unflushed: math.MaxUint64}
	defer func() { err = errors.Join(err, withMemtables.close()) }()
	for _, e := range area.queue {
		posted, listed, err := withMemtables.total(s, e.subject)
		if err != nil {
			return err
		}
		total := entry{posted: posted, listed: listed, sealed: uint8(len(listed))}
		isSealed := len(upTo(e.listed, total.lastSealed()))
		e.posted = posted
		e.listed = slices.Replace(e.listed, 0, isSealed, listed...)
		e.sealed = total.sealed
	}
	return nil
}
