package msgstore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/store/msgfile"
)

// A Commit is due after maxChanges changes, because they take memory. It is also due after maxHoles
// deletes between other messages, because searches have to skip those.
const (
	maxChanges = 4096
	maxHoles   = 256
)

// IsCommitDue reports whether the caller should Commit before it applies further entries. Entries
// come by the thousands when a server replays its log after a crash, or when a replica catches up.
func (s *Store) IsCommitDue() bool {
	return s.changes+len(s.changedKeys) >= maxChanges || len(s.pending) >= maxHoles
}

// Passed counts how often searches of the apply side had to skip a deleted message. That should
// happen only a few times for each stored message, whatever is deleted.
func (s *Store) Passed() int { return s.passed }

// Commit ends a step of the apply side. All changes since the last Commit become visible to
// readers, together with the applied index, in one Pebble batch. Nothing is synced; see
// DB.Checkpoint. After an error the store is unusable until it is opened again.
func (s *Store) Commit(applied uint64) error { return s.endStep(applied, false) }

// CommitForCheckpoint is a Commit that a checkpoint cannot do without. It may take the last room of
// the disk, because nothing is freed before a checkpoint.
func (s *Store) CommitForCheckpoint(applied uint64) error { return s.endStep(applied, true) }

func (s *Store) endStep(applied uint64, mayTakeLastRoom bool) error {
	if err := errors.Join(s.db.failure(), s.db.shortage.err()); err != nil {
		return err
	}
	if err := s.usable(); err != nil {
		return err
	}
	if s.staging != nil && applied != s.staging.ownerApplied && !s.IsMerging() {
		if err := s.DropStaging(); err != nil { // the log has taken over
			return err
		}
	}
	// The iterator keeps all tables that compactions have replaced, or replace during a delay.
	if ended := s.db.compactions.ended.Load(); ended != s.lookup.compactions || s.db.mayDelayCommit() {
		s.lookup.compactions = ended
		if err := s.lookup.close(); err != nil {
			return err
		}
	}
	if err := s.db.awaitFlush(); err != nil {
		return err
	}
	if !mayTakeLastRoom {
		if err := s.db.checkFlushRoom(); err != nil {
			return err
		}
	}
	if err := s.awaitRoomForDeletes(); err != nil {
		return err
	}
	if err := s.writeBuffer(); err != nil {
		return err
	}
	s.cur.applied, s.source, s.changes = applied, msgfile.Payload{}, 0
	b := newBatch(s.db)
	defer b.Close()
	life, runs := s.life, len(s.runs)
	if err := s.commit(b); err != nil {
		s.err = fmt.Errorf("commit store %s at %d: %w", s.id, applied, err)
		return s.err
	}
	if s.life != life || runs > 0 {
		s.lookup.unflushed = s.db.recent.next()
	}
	full := s.db.recent.add(s, s.written)
	clear(s.written)
	s.written = s.written[:0]
	s.db.tables.trim()
	if s.newlyDead >= s.db.opts.SegmentSize/8 && !s.staged {
		s.newlyDead = 0
		s.db.compactor.request(s)
	}
	if full {
		if _, err := s.db.flushIndex(); err != nil {
			return fmt.Errorf("flush index: %w", err)
		}
	}
	return nil
}

func (s *Store) commit(b batch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = true // stays set if this function returns early
	s.reportChanges()
	if err := s.writeReset(b); err != nil {
		return err
	}
	s.writeRuns(b)
	if err := errors.Join(s.writeDeletes(b), s.seal(b)); err != nil {
		return err
	}
	s.writeSegments(b)
	s.writeKeys(b)
	s.scratch = s.cur.encode(s.scratch[:0])
	b.set(appendPrefix(nil, s.number, kindMeta), s.scratch)
	s.db.unflushed.Add(int64(b.Len())) // before the commit, because a flush may begin at once
	s.indexBytes += uint64(b.Len())
	if err := b.commit(); err != nil {
		return err
	}
	s.committed, s.failed = s.cur, false
	// Only now may the files be released. A checkpoint may come at any time, and would otherwise
	// delete files that the durable state refers to.
	s.db.garbage.add(&s.waste)
	return nil
}

// writeReset adds a pending purge of all messages (resetAll) to the batch.
func (s *Store) writeReset(b batch) error {
	if s.reset == 0 {
		return nil
	}
	for _, v := range s.erased {
		g, t, pos, err := s.recordOf(v)
		if err != nil {
			return err
		}
		s.eraseLater(b, v, g, t, pos)
	}
	s.erased = nil
	for _, kind := range []byte{kindPosting, kindTotal, kindDead} {
		prefix := appendPrefix(nil, s.number, kind)
		b.deleteRange(prefix, upperBound(prefix))
	}
	s.segs = slices.DeleteFunc(s.segs, func(g *segment) bool {
		if g.base >= s.reset {
			return false
		}
		g.dirty = false
		b.delete(appendUintKey(nil, s.number, kindSegment, g.id))
		s.waste.release(s.file(g), g)
		return true
	})
	s.touched = slices.DeleteFunc(s.touched, func(g *segment) bool { return g.base < s.reset })
	s.open, s.reset, s.sealing = s.area, 0, nil
	s.life++
	return s.lookup.close()
}

// writeRuns deletes the totals of runs of subjects by ranges. If one of these subjects has messages
// again, the same batch writes its total after the range deletion.
func (s *Store) writeRuns(b batch) {
	for _, r := range s.runs {
		first := appendSubjectKey(nil, s.number, kindTotal, r.first)
		last := appendSubjectKey(nil, s.number, kindTotal, r.last)
		b.deleteRange(first, append(last, 0))
	}
	s.runs = s.runs[:0]
}

// writeDeletes adds the deletes since the last Commit to the batch. It writes the keys in sorted
// order, as sealSome does.
func (s *Store) writeDeletes(b batch) error {
	if len(s.victims) == 0 {
		return nil
	}
	slices.SortFunc(s.victims, func(x, y pendingDelete) int { return cmp.Compare(x.seq, y.seq) })
	for _, v := range s.victims {
		if err := s.kill(b, v); err != nil {
			return err
		}
	}
	slices.SortFunc(s.shrunk, func(x, y *entry) int { return strings.Compare(x.subject, y.subject) })
	for _, e := range s.shrunk {
		slices.Sort(e.gone)
		if err := s.unindex(b, e); err != nil {
			return err
		}
	}
	for _, e := range s.shrunk {
		if e.dirty && e.total.count == 0 && len(e.open) == 1 {
			// The open message has replaced the subject's only sealed message. Seal it at once, so
			// that one write covers both changes.
			s.sealEntry(b, e, 1)
		}
		s.writeTotal(b, e)
	}
	s.forgetDeletes()
	if len(s.area.subjects) > maxEntries {
		return s.evictEntries()
	}
	return nil
}

// forgetDeletes clears the pending deletes.
func (s *Store) forgetDeletes() {
	for _, e := range s.shrunk {
		e.gone = e.gone[:0]
	}
	clear(s.shrunk)
	clear(s.pending)
	s.victims, s.shrunk = s.victims[:0], s.shrunk[:0]
}

// recordOf is where the record of a deleted message is.
func (s *Store) recordOf(v pendingDelete) (*segment, *table, int, error) {
	i := s.segmentFor(v.seq)
	base.Assert(i < len(s.segs) && s.segs[i].base <= v.seq, "deleted message %d has no segment", v.seq)
	g := s.segs[i]
	t, err := s.loadTable(g)
	if err != nil {
		return nil, nil, 0, err
	}
	pos, ok := t.find(g.base, v.seq)
	base.Assert(ok && !t.isDead(pos), "deleted message %d is not there", v.seq)
	return g, t, pos, nil
}

// kill marks the record of a message as dead, in its table and in the batch.
func (s *Store) kill(b batch, v pendingDelete) error {
	g, t, pos, err := s.recordOf(v)
	if err != nil {
		return err
	}
	s.touchLocked(g)
	t.kill(pos)
	g.dead++
	g.deadBytes += int64(t.size(pos))
	s.newlyDead += int64(t.size(pos))
	if v.erase {
		s.eraseLater(b, v, g, t, pos)
	}
	if v.seq < s.cur.state.FirstSeq {
		return nil
	}
	g.marked = true
	s.scratch = appendUintKey(s.scratch[:0], s.number, kindDead, v.seq)
	b.set(s.scratch, nil)
	return nil
}

// unindex removes a subject's deleted messages from the subject index.
func (s *Store) unindex(b batch, e *entry) error {
	n := 0
	if e.total.count > 0 {
		n, _ = slices.BinarySearch(e.gone, e.total.last+1)
	}
	if n > 0 {
		if err := s.unindexSealed(b, e, e.gone[:n]); err != nil {
			return err
		}
	}
	if gone := e.gone[n:]; len(gone) > 0 {
		e.open = slices.DeleteFunc(e.open, func(seq uint64) bool {
			if len(gone) == 0 || gone[0] != seq {
				return false
			}
			gone = gone[1:]
			return true
		})
		base.Assert(len(gone) == 0, "messages %d of %q are not indexed", gone, e.subject)
	}
	return nil
}

// unindexSealed removes sealed messages of one subject from its postings and its total. gone is
// ascending.
func (s *Store) unindexSealed(b batch, e *entry, gone []uint64) (err error) {
	t := &e.total
	last, count := t.last, t.count-uint64(len(gone))
	if count > 0 && gone[len(gone)-1] == last {
		// Pebble still has the postings from before this Commit. The apply side's view skips the
		// pending deletes in them.
		var ok bool
		if last, ok, err = s.applyView().lastSealed(e.subject, *t, last); err != nil {
			return err
		}
		base.Assert(ok, "subject %q has %d sealed messages and no last", e.subject, count)
	}
	if t.count > 1 { // a single message has no posting
		if err := s.updatePostings(b, e, gone, count, last); err != nil {
			return err
		}
	}
	t.count, t.last = count, last
	e.dirty = true
	return nil
}

// updatePostings removes the messages in gone, which is ascending, from a subject's postings. count
// is how many sealed messages the subject has afterwards, and last is the last of them.
//
// A message that leaves from the front of the stream stays in its posting as long as the same chunk
// may have other messages, because readers ignore sequences below FirstSeq. Such a stale posting is
// in the chunk of total.first, and is deleted together with the subject's next message.
func (s *Store) updatePostings(b batch, e *entry, gone []uint64, count, last uint64) (err error) {
	t, first := &e.total, s.cur.state.FirstSeq
	drop := func(chunk uint64) { b.delete(appendPostingKey(nil, s.number, e.subject, chunk)) }
	if old := chunkOf(t.first); t.first&chunkMask != 0 && old < chunkOf(gone[0]) && (count <= 1 || endOf(old) <= first) {
		drop(old)
		t.first = min(endOf(old), last)
	}
	for rest := gone; len(rest) > 0 && err == nil; {
		chunk := chunkOf(rest[0])
		n, _ := slices.BinarySearch(rest, endOf(chunk))
		switch newest := rest[n-1]; {
		case count <= 1 || endOf(chunk) <= first: // the posting is empty, or a single message needs none
			drop(chunk)
			t.first = max(t.first, min(endOf(chunk), last))
		case newest < first:
			t.first = max(t.first, newest+1)
		default:
			err = s.updatePosting(b, e, chunk, rest[:n], last)
		}
		rest = rest[n:]
	}
	if count == 1 {
		t.first = last
		drop(chunkOf(last))
	}
	return err
}

// updatePosting removes messages of one chunk from a subject's posting. last is the subject's last
// sealed message afterwards.
func (s *Store) updatePosting(b batch, e *entry, chunk uint64, gone []uint64, last uint64) error {
	key := appendPostingKey(nil, s.number, e.subject, chunk)
	value, err := s.db.get(key)
	if err != nil {
		return err
	}
	var p posting
	if err := p.decode(value); err != nil {
		return fmt.Errorf("posting of %q in chunk %d: %w", e.subject, chunk, err)
	}
	for _, seq := range gone {
		base.Assert(p.has(seq), "message %d of %q is not indexed", seq, e.subject)
		p.drop(seq)
	}
	if chunkOf(e.total.first) == chunk {
		if off := p.next(0); off >= 0 {
			e.total.first = chunk<<chunkBits + uint64(off)
		} else {
			e.total.first = min(endOf(chunk), last)
		}
	}
	if p.next(0) < 0 {
		b.delete(key)
		return nil
	}
	s.scratch = p.encode(s.scratch[:0])
	b.set(key, s.scratch)
	return nil
}

// writeTotal persists the total of an entry that changed.
func (s *Store) writeTotal(b batch, e *entry) {
	inRun := e.inRun
	e.inRun = false
	if !e.dirty {
		return
	}
	e.dirty = false
	s.written = append(s.written, e)
	if e.total.count == 0 && inRun {
		e.total, e.inRun = subjectTotal{}, true // recent.add resets inRun
		return
	}
	key := appendSubjectKey(nil, s.number, kindTotal, e.subject)
	if e.total.count == 0 {
		e.total = subjectTotal{}
		b.delete(key)
		return
	}
	s.scratch = e.total.encode(s.scratch[:0])
	b.set(key, s.scratch)
}

// writeSegments persists the descriptors that changed, and drops segments
// without a live message.
func (s *Store) writeSegments(b batch) {
	dropped := false
	for _, g := range s.touched {
		g.dirty = false
		key := appendUintKey(nil, s.number, kindSegment, g.id)
		if g.live() > 0 || g == s.tail {
			s.scratch = g.encode(s.scratch[:0])
			b.set(key, s.scratch)
			continue
		}
		dropped = true
		s.dropSegment(b, g, key)
	}
	s.touched = s.touched[:0]
	if dropped {
		s.segs = slices.DeleteFunc(s.segs, func(g *segment) bool { return g.live() == 0 && g != s.tail })
	}
}

// dropSegment deletes a segment's keys in Pebble. Its file is deleted by the next checkpoint.
func (s *Store) dropSegment(b batch, g *segment, key []byte) {
	s.waste.release(s.file(g), g)
	b.delete(key)
	if g.marked {
		lower := appendUintKey(nil, s.number, kindDead, g.base)
		upper := appendUintKey(nil, s.number, kindDead, g.last+1)
		b.deleteRange(lower, upper)
	}
}
