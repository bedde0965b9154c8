package msgstore

import (
	"maps"
	"slices"
	"strings"

	"weir/internal/base"
)

// The subject of an open message is stored only in its head. If that is damaged, the area cannot be
// rebuilt. So each complete chunk that has to wait for its sealing gets a copy of its subjects, as
// one key. A copy stands in for heads that are damaged or cannot be read. It is deleted when its
// chunk is sealed or gone. Store.copied lists the chunks that have one.
//
// For each message a copy has the distance from the previous sequence, how many bytes the subject
// shares with the previous one, and the rest of the subject. It has all live messages of its chunk.
// It may also have deleted ones, but none that a rewrite has dropped. Chunks are copied in order,
// and those without a live message are left out, except for the last.

// copySubjects adds the copies that are due to a Commit. It follows planSealing. It stops at a
// chunk whose heads it cannot read.
func (s *Store) copySubjects(b batch) error {
	end := s.cur.completeEnd()
	from := max(s.area.base, s.cur.state.FirstSeq)
	sealsAtOnce := s.area.sealing.to == end && from+chunkSize >= end
	if n := len(s.copied); n > 0 {
		from = max(from, endOf(s.copied[n-1]))
	}
	mayBeLate := s.hasManySubjects() && s.db.opts.Layout() >= lateFormat && !s.measuresRoom()
	isDue := from < end && mayBeLate && !sealsAtOnce
	isWholeOnDisk := !s.db.opts.Memory && s.area.damage == nil
	if !isDue || !isWholeOnDisk {
		return nil
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	for v := s.applyView(); from < end; from = endOf(chunkOf(from)) {
		at, ok, err := v.nextLive(from)
		if err != nil {
			return err
		}
		from = end - 1
		if ok {
			from = min(from, at.seq)
		}
		s.scratch, err = v.appendCopy(s.scratch[:0], from)
		if err != nil {
			return err
		}
		b.set(appendUintKey(nil, s.number, kindCopy, chunkOf(from)), s.scratch)
		s.copied = append(s.copied, chunkOf(from))
	}
	return nil
}

// copyWriter encodes a copy.
type copyWriter struct {
	value    []byte
	last     uint64
	previous []byte
}

func newCopyWriter(dst []byte, chunk uint64) copyWriter {
	return copyWriter{value: append(dst, metaVersion), last: chunk << chunkBits}
}

func (w *copyWriter) add(seq uint64, subj string) {
	shared := sharedLength(subj, base.View(w.previous))
	w.value = base.AppendBlock(appendUints(w.value, seq-w.last, uint64(shared)), subj[shared:])
	w.previous = append(w.previous[:shared], subj[shared:]...)
	w.last = seq
}

// appendCopy encodes the subjects from a sequence to the end of its chunk.
func (v view) appendCopy(dst []byte, from uint64) (_ []byte, err error) {
	end := endOf(chunkOf(from))
	w := newCopyWriter(dst, chunkOf(from))
	add := func(seq uint64, subj string) bool {
		if seq < end {
			w.add(seq, subj)
		}
		return seq < end
	}
	for from != 0 && err == nil {
		from, _, err = v.scanHeads(from, readWindow, add)
	}
	return w.value, err
}

// trimCopies removes the messages that a rewrite drops from the copies. Their marks go with them.
func (c *compaction) trimCopies(b batch, fresh *segment) error {
	first := c.run[0].base
	last := c.run[len(c.run)-1].last
	t := fresh.tab.Load()
	return c.s.scanSubjectCopies(first, last, func(chunk uint64, value []byte) error {
		w := newCopyWriter(nil, chunk)
		isTrimmed := false
		err := decodeCopy(value, chunk, func(seq uint64, subj string) {
			_, isKept := t.find(fresh.base, seq)
			if isKept || seq < first || seq > last {
				w.add(seq, subj)
			} else {
				isTrimmed = true
			}
		})
		if isTrimmed {
			b.set(appendUintKey(nil, c.number, kindCopy, chunk), w.value)
		}
		return err
	})
}

// dropCopies deletes the copies of chunks without open messages.
func (s *Store) dropCopies(b batch) {
	for len(s.copied) > 0 && endOf(s.copied[0]) <= max(s.area.base, s.cur.state.FirstSeq) {
		b.delete(appendUintKey(nil, s.number, kindCopy, s.copied[0]))
		s.copied = s.copied[1:]
	}
}

// findCopies fills Store.copied when the store is opened.
func (s *Store) findCopies() error {
	s.copied = nil
	if !s.committed.isBehind() {
		return nil
	}
	prefix := appendPrefix(nil, s.number, kindCopy)
	return scan(s.db.p, prefix, func(key, _ []byte) (bool, error) {
		chunk, _ := uintOfKey(prefix, key)
		s.copied = append(s.copied, chunk)
		return true, nil
	})
}

// scanSubjectCopies visits the copies of the chunks from one sequence to another.
func (s *Store) scanSubjectCopies(first, last uint64, visit func(chunk uint64, value []byte) error) error {
	prefix := appendPrefix(nil, s.number, kindCopy)
	lower := appendUintKey(nil, s.number, kindCopy, chunkOf(first))
	upper := appendUintKey(nil, s.number, kindCopy, chunkOf(last)+1)
	return scanRange(s.db.p, lower, upper, func(key, value []byte) (bool, error) {
		chunk, _ := uintOfKey(prefix, key)
		return true, visit(chunk, value)
	})
}

// copiedSubjects returns the subjects that the copies have of a segment, by sequence.
func (s *Store) copiedSubjects(g *segment) (map[uint64]string, error) {
	subjects := map[uint64]string{}
	err := s.scanSubjectCopies(g.base, g.last, func(chunk uint64, value []byte) error {
		return decodeCopy(value, chunk, func(seq uint64, subj string) {
			if seq >= g.base && seq <= g.last {
				subjects[seq] = strings.Clone(subj)
			}
		})
	})
	return subjects, err
}

// decodeCopy visits the messages of a copy. A subject is valid only during its visit.
func decodeCopy(value []byte, chunk uint64, visit func(seq uint64, subj string)) error {
	d := decodeRecord(value)
	seq := chunk << chunkBits
	var subj []byte
	for len(d.Rest) > 0 {
		seq += d.Uvarint()
		shared := d.Uvarint()
		if shared > uint64(len(subj)) {
			d.Fail()
			break
		}
		subj = append(subj[:shared], d.Block()...)
		visit(seq, base.View(subj))
	}
	if d.Bad {
		return base.Corruptf("the copy of the subjects of chunk %d does not decode", chunk)
	}
	return nil
}

// collectCopied is collect for a segment whose table cannot be loaded. It returns damage unless the
// copies reach the segment's end.
func (s *Store) collectCopied(area *openArea, g *segment, damage error) error {
	if n := len(s.copied); n == 0 || s.copied[n-1] < chunkOf(g.last) {
		return damage
	}
	subjects, err := s.copiedSubjects(g)
	if err != nil {
		return err
	}
	first := s.committed.state.FirstSeq
	maps.DeleteFunc(subjects, func(seq uint64, _ string) bool { return seq < max(area.base, first) })
	prefix := appendPrefix(nil, s.number, kindDead)
	lower := appendUintKey(nil, s.number, kindDead, g.base)
	upper := appendUintKey(nil, s.number, kindDead, g.last+1)
	err = scanRange(s.db.p, lower, upper, func(key, _ []byte) (bool, error) {
		seq, _ := uintOfKey(prefix, key)
		delete(subjects, seq)
		return true, nil
	})
	if err != nil {
		return err
	}
	for _, seq := range slices.Sorted(maps.Keys(subjects)) {
		area.collect(seq, subjects[seq])
	}
	return nil
}
