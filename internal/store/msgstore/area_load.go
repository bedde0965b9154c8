package msgstore

import (
	"errors"
	"math"
	"slices"

	"weir/internal/base"
)

// loadArea rebuilds the open area from the segments, once. If a damaged head has no copy, no
// subject can be trusted to have all its messages. Then it notes that in the area, and returns nil,
// so that messages can still be read by their sequences.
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
	err := s.rebuildArea()
	if base.IsCorrupt(err) {
		s.open.damage = err
	} else if err != nil {
		return err
	}
	s.areaLoaded.Store(true)
	return nil
}

func (s *Store) rebuildArea() error {
	area := newOpenArea(s.committed.openBase)
	v := s.readView()
	if err := s.findCopies(); err != nil {
		return err
	}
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
	s.open.damage = area.damage
	s.open.subjects = area.subjects
	s.open.queue = area.queue
	s.open.born = area.born
	s.open.sealed = s.committed.state.Msgs
	for _, e := range area.queue {
		s.open.sealed -= uint64(len(e.open()))
	}
	s.countAreaLocked()
	return nil
}

// collect adds the messages of a segment to an area that is being rebuilt, all as open ones.
func (v view) collect(area *openArea, g *segment) error {
	t, err := v.s.loadTable(g)
	if err != nil {
		return v.s.collectCopied(area, g, err)
	}
	pos := t.seek(g.base, max(area.base, v.first))
	err = v.s.walkHeads(g, int64(t.offs[pos]), func(_ int64, rec record) error {
		if pos >= t.len() || t.seq(g.base, pos) != rec.seq {
			return base.Corruptf("record %d is not where it should be", rec.seq)
		}
		if !t.isDead(pos) {
			area.collect(rec.seq, rec.subject())
		}
		pos++
		return nil
	})
	if err != nil {
		return v.collectBesideDamage(area, g, t, pos)
	}
	return nil
}

// collectBesideDamage is collect from a position on, for a segment with heads that cannot be read.
// It reads only those that have no copy, because each read of a bad sector may take seconds.
func (v view) collectBesideDamage(area *openArea, g *segment, t *table, from int) error {
	copied, err := v.s.copiedSubjects(g)
	if err != nil {
		return err
	}
	for pos := t.nextLive(from); pos < t.len(); pos = t.nextLive(pos + 1) {
		at := placeAt(g, t, pos)
		if subj, ok := copied[at.seq]; ok {
			area.collect(at.seq, subj)
		} else if err := v.collectHead(area, at); v.s.db.mayPassOver(err) {
			area.damage = err
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (v view) collectHead(area *openArea, at recordPos) error {
	h, err := v.open(at.seg)
	if err != nil {
		return err
	}
	defer h.Release()
	rec, err := v.s.readHead(h, at)
	if err == nil {
		area.collect(at.seq, rec.subject())
	}
	return err
}

// collect adds a message to an area that is being rebuilt.
func (a *openArea) collect(seq uint64, subj string) {
	e := a.subjects[subj]
	if e == nil {
		e = a.add(subj, postedTotal{}, nil)
	}
	e.listed = append(e.listed, seq)
}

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
		total := entry{sum: &posted, listed: listed, sealed: uint8(len(listed))}
		isSealed := len(upTo(e.listed, total.lastSealed()))
		e.setPosted(posted)
		e.listed = slices.Replace(e.listed, 0, isSealed, listed...)
		e.sealed = total.sealed
	}
	return nil
}
