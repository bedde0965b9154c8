package msgstore

import (
	"slices"
	"strings"
)

// sealStep is the smallest number of subjects that a Commit seals while subjects wait to be sealed.
const sealStep = 32

// seal moves the complete chunks from the open area into Pebble. A chunk may have thousands of
// subjects, so the work is spread over the following Commits. Each Commit seals at least twice as
// many subjects as it has new messages, so that the work is done before the next chunk is complete.
// Meanwhile the area's base does not move, and only the total of a subject tells whether a message
// is sealed.
func (s *Store) seal(b batch) error {
	next := chunkOf(s.cur.state.LastSeq) << chunkBits
	if next <= s.area.base {
		return nil
	}
	if len(s.sealing) == 0 {
		s.sealTo = next
		for _, e := range s.area.subjects {
			if len(e.open) > 0 && e.open[0] < next {
				s.sealing = append(s.sealing, e)
			}
		}
		slices.SortFunc(s.sealing, func(x, y *entry) int { return strings.Compare(x.subject, y.subject) })
	}
	fresh := s.cur.state.LastSeq - s.committed.state.LastSeq
	return s.sealSome(b, int(min(max(sealStep, 2*fresh), uint64(len(s.sealing)))))
}

// sealSome seals the next n of the waiting subjects. They are sorted, and all postings are written
// before the totals, because keys are cheaper to write in sorted order.
func (s *Store) sealSome(b batch, n int) error {
	for _, e := range s.sealing[:n] {
		k, _ := slices.BinarySearch(e.open, s.sealTo)
		if k == 0 {
			continue // deleted meanwhile, or sealed when it replaced another
		}
		s.sealEntry(b, e, k)
	}
	for _, e := range s.sealing[:n] {
		if !e.dirty {
			continue
		}
		s.writeTotal(b, e)
	}
	s.sealing = s.sealing[n:]
	if len(s.sealing) > 0 {
		return nil
	}
	s.sealing = nil
	s.area.base, s.cur.openBase = s.sealTo, s.sealTo
	return s.evictEntries()
}

// sealEntry moves the first n open sequences of a subject into its total. It also writes postings,
// unless the subject then has only one sealed message.
func (s *Store) sealEntry(b batch, e *entry, n int) {
	t := &e.total
	seqs := e.open[:n]
	switch {
	case t.count == 0:
		t.first = seqs[0]
	case t.count == 1:
		seqs = append([]uint64{t.last}, seqs...)
	}
	t.count += uint64(n)
	t.last = seqs[len(seqs)-1]
	e.dirty = true
	if t.count > 1 {
		s.writePostings(b, e.subject, seqs)
	}
	e.open = slices.Delete(e.open, 0, n)
}

// writePostings persists the postings of a subject in the chunks of seqs, which
// ascend.
func (s *Store) writePostings(b batch, subject string, seqs []uint64) {
	for len(seqs) > 0 {
		var p posting
		chunk, k := chunkOf(seqs[0]), 0
		for ; k < len(seqs) && chunkOf(seqs[k]) == chunk; k++ {
			p.add(seqs[k])
		}
		seqs = seqs[k:]
		s.scratch = p.encode(s.scratch[:0])
		b.set(appendPostingKey(nil, s.number, subject, chunk), s.scratch)
	}
}

// evictEntries drops the entries of the subjects that have no open sequences.
func (s *Store) evictEntries() error {
	for name, e := range s.area.subjects {
		if len(e.open) == 0 {
			delete(s.area.subjects, name)
		}
	}
	return s.lookup.close()
}
