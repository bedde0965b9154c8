package msgstore

import (
	"maps"
	"slices"

	"weir/internal/base"
)

// The subject of an open message is stored only in its head. If that is damaged, the area cannot be
// rebuilt. So each complete chunk that has to wait for its sealing gets a copy of its subjects, as
// one key. A copy is read only in place of damaged heads, and deleted when its chunk is sealed or
// gone. Store.copied lists the chunks that have one.
//
// For each message a copy has the distance from the previous sequence, how many bytes the subject
// shares with the previous one, and the rest of the subject. It has all live messages of its chunk,
// and those that were deleted after it was made.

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
		if err != nil || !ok || at.seq >= end {
			return err
		}
		from = at.seq
		s.scratch, err = v.appendCopy(s.scratch[:0], from)
		if err != nil {
			return err
		}
		b.set(appendUintKey(nil, s.number, kindCopy, chunkOf(from)), s.scratch)
		s.copied = append(s.copied, chunkOf(from))
	}
	return nil
}

// appendCopy encodes the subjects from a sequence to the end of its chunk.
func (v view) appendCopy(dst []byte, from uint64) (_ []byte, err error) {
	end := endOf(chunkOf(from))
	last := end - chunkSize
	var previous []byte
	dst = append(dst, metaVersion)
	add := func(seq uint64, subj string) bool {
		if seq >= end {
			return false
		}
		shared := sharedLength(subj, base.View(previous))
		dst = base.AppendBlock(appendUints(dst, seq-last, uint64(shared)), subj[shared:])
		previous = append(previous[:shared], subj[shared:]...)
		last = seq
		return true
	}
	for from != 0 && err == nil {
		from, _, err = v.scanHeads(from, readWindow, add)
	}
	return dst, err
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

// copiedSubjects returns the subjects that the copies have of a segment, by sequence.
func (s *Store) copiedSubjects(g *segment) (map[uint64]string, error) {
	subjects := map[uint64]string{}
	prefix := appendPrefix(nil, s.number, kindCopy)
	lower := appendUintKey(nil, s.number, kindCopy, chunkOf(g.base))
	upper := appendUintKey(nil, s.number, kindCopy, chunkOf(g.last)+1)
	err := scanRange(s.db.p, lower, upper, func(key, value []byte) (bool, error) {
		chunk, _ := uintOfKey(prefix, key)
		return true, decodeCopy(value, chunk, subjects)
	})
	maps.DeleteFunc(subjects, func(seq uint64, _ string) bool { return seq < g.base || seq > g.last })
	return subjects, err
}

func decodeCopy(value []byte, chunk uint64, subjects map[uint64]string) error {
	d := decodeRecord(value)
	seq := chunk << chunkBits
	subj := ""
	for len(d.Rest) > 0 {
		seq += d.Uvarint()
		shared := d.Uvarint()
		if shared > uint64(len(subj)) {
			d.Fail()
			break
		}
		subj = subj[:shared] + string(d.Block())
		subjects[seq] = subj
	}
	if d.Bad {
		return base.Corruptf("the copy of the subjects of chunk %d does not decode", chunk)
	}
	return nil
}

// collectCopied is collect for a segment whose table cannot be loaded. It returns damage unless the
// copies tell exactly which open messages the segment has.
func (s *Store) collectCopied(area *openArea, g *segment, damage error) error {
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
	// A rewrite drops deleted messages with their marks, and the copies may still have them. It
	// leaves gaps, and then only a count can tell.
	hasGaps := uint64(g.count) <= g.last-g.base
	isCounted := area.base <= max(g.base, first) && len(subjects) == g.live()
	isCopied := slices.Contains(s.copied, chunkOf(g.last))
	isExact := !hasGaps || isCounted
	if !isCopied || !isExact {
		return damage
	}
	for _, seq := range slices.Sorted(maps.Keys(subjects)) {
		area.collect(seq, subjects[seq])
	}
	return nil
}
