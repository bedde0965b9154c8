package msgstore

import (
	"errors"
	"fmt"

	"weir/internal/state/msg"
)

// A merge changes a store in place, from a staging that has everything. A small merge is one
// Commit. A larger one first marks the staging. From then on the store counts as having the new
// state: nothing can be read or applied, also after a restart, until FinishMerge has repeated the
// merge to its end. So each part of a merge must do no harm when it is repeated.

// ErrMerging is returned by a store that is between two states.
var ErrMerging = errors.New("the replica is storing the messages that it had missed")

// IsMerging reports whether the store is between two states.
func (s *Store) IsMerging() bool { return s.merging.Load() }

// FinishMerge continues a merge that was interrupted. It must have returned nil before a store is
// used. It returns ErrMerging when isStopped returns true, or if another goroutine is merging.
func (s *Store) FinishMerge(isStopped func() bool) error {
	if !s.IsMerging() {
		return nil
	}
	if !s.mergeMu.TryLock() {
		return ErrMerging
	}
	defer s.mergeMu.Unlock()
	if err := s.usable(); err != nil || !s.IsMerging() {
		return err
	}
	return s.merge(isStopped)
}

func (s *Store) merge(isStopped func() bool) error {
	s.merging.Store(true)
	m := merger{s: s, g: s.staging, isStopped: isStopped}
	err := m.run()
	if err == nil {
		s.staging = nil
		err = errors.Join(s.db.dropStaging(s.id), s.db.Flush())
	}
	if err != nil && !errors.Is(err, ErrMerging) {
		s.err = fmt.Errorf("merge into store %s: %w", s.id, err)
	}
	s.merging.Store(err != nil && m.g.merging)
	return err
}

// merger merges the staging g into the store s.
type merger struct {
	s         *Store
	g         *staging
	isStopped func() bool
}

// run deletes before it appends, so that a stream at its limit does not grow meanwhile.
func (m merger) run() error {
	s, g := m.s, m.g
	err := scanErased(s.db.p, g.number, func(seq, _ uint64) error {
		if _, _, err := s.Delete(seq, true); err != nil {
			return err
		}
		return m.step()
	})
	if err != nil {
		return err
	}
	if err := s.deleteBelow(g.want.state.FirstSeq, m.step); err != nil {
		return err
	}
	if err := s.applyPatch(g, m.step); err != nil {
		return err
	}
	if err := m.appendStaged(); err != nil {
		return err
	}
	if err := s.db.copyKind(g.number, s.number, kindErased); err != nil {
		return err
	}
	return s.reach(g.want)
}

// step commits the changes so far, if that is due.
func (m merger) step() error {
	if m.s.changes+len(m.s.changedKeys) < m.s.db.opts.CatchUpStep {
		return nil
	}
	return m.commit()
}

func (m merger) commit() error {
	if !m.g.merging {
		m.g.merging = true
		if err := m.s.saveStaging(); err != nil {
			return err
		}
	}
	if err := m.s.Commit(m.g.want.applied); err != nil {
		return err
	}
	if m.isStopped() {
		return ErrMerging
	}
	return nil
}

// appendStaged copies the staged messages that the store does not have yet.
func (m merger) appendStaged() error {
	s, db := m.s, m.s.db
	state, _, err := db.loadMeta(m.g.number)
	if err != nil {
		return err
	}
	staged := &Snapshot{segmentFiles: segmentFiles{db, s.id, m.g.number}, meta: state, snap: db.p}
	segs, err := staged.segments()
	if err != nil {
		return err
	}
	var x msg.Message
	add := func(rec record) error {
		if err := rec.message(&x); err != nil {
			return err
		}
		if err := s.Append(&x); err != nil {
			return err
		}
		return m.step()
	}
	for n, seg := range segs {
		if from := max(s.cur.state.LastSeq+1, state.state.FirstSeq); seg.last >= from {
			err = staged.segmentRecords(seg, from, add)
		}
		if err == nil && n+1 < len(segs) {
			err = m.release(staged, seg)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// release frees a staged segment whose messages were copied.
func (m merger) release(staged *Snapshot, seg *segment) error {
	if err := m.commit(); err != nil {
		return err
	}
	db := m.s.db
	b := newBatch(db)
	defer b.Close()
	b.delete(appendUintKey(nil, staged.number, kindSegment, seg.id))
	if err := b.commit(); err != nil {
		return err
	}
	db.garbage.addFile(staged.file(seg), seg.fileSize())
	db.compactor.request(m.s) // it makes a checkpoint when there is much garbage
	return nil
}
