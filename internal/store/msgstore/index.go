package msgstore

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"weir/internal/base"
	"weir/internal/protocol/subject"
)

const (
	maxSubject = 1<<16 - 1
	// maxEntries is the number of subjects in memory above which the subjects without open
	// sequences are evicted.
	maxEntries = 4 * chunkSize
)

// openArea is the subject index of the newest sequences, from base on. It is only in memory, and is
// rebuilt from the segments when a store is opened. When a chunk is complete, it moves into Pebble:
// see seal.
type openArea struct {
	base     uint64
	subjects map[string]*entry
}

// entry is one subject in memory.
type entry struct {
	subject string
	total   subjectTotal // of the sealed messages; equals Pebble's unless dirty
	open    []uint64     // live sequences that are not sealed, ascending and above total.last
	gone    []uint64     // deleted since the last Commit, sealed or open
	from    uint64       // a lower bound of the first message on the apply side; see Store.FirstFor
	dirty   bool         // total differs from Pebble's
	inRun   bool         // the subject is part of one of Store.runs
}

func newOpenArea(base uint64) *openArea {
	return &openArea{base: base, subjects: map[string]*entry{}}
}

// entry finds or loads the entry of a subject, for the apply side.
func (s *Store) entry(subj string) (*entry, error) {
	if e := s.area.subjects[subj]; e != nil {
		return e, nil
	}
	base.Assert(strings.IndexByte(subj, 0) < 0, "subject %q has a zero byte", subj)
	var total subjectTotal
	if s.reset == 0 && s.cur.state.LastSeq > 0 { // a store that never had a message has no totals
		var err error
		if total, err = s.lookup.total(s, subj); err != nil {
			return nil, err
		}
	}
	return s.addEntry(subj, total), nil
}

// addEntry creates the entry of a subject that has none, with the given total.
func (s *Store) addEntry(subj string, total subjectTotal) *entry {
	e := &entry{subject: strings.Clone(subj), total: total}
	s.mu.Lock()
	s.area.subjects[e.subject] = e
	s.updatePrefix(e.subject)
	s.mu.Unlock()
	return e
}

// live counts the messages of a subject as the apply side sees them.
func (s *Store) live(e *entry) uint64 {
	return e.total.count + uint64(len(e.open)) - uint64(len(e.gone))
}

// total reads the persisted total of a subject.
func (v view) total(subj string) (subjectTotal, error) {
	var buf [128]byte
	value, closer, err := v.index.Get(appendSubjectKey(buf[:0], v.number, kindTotal, subj))
	if err == pebble.ErrNotFound {
		return subjectTotal{}, nil
	}
	if err != nil {
		return subjectTotal{}, indexError("read subject", err)
	}
	defer closer.Close()
	return decodeTotal(value)
}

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
	if err := s.loadPrefix(area); err != nil {
		return err
	}
	s.open.subjects = area.subjects
	s.areaLoaded.Store(true)
	return nil
}

// collect adds the messages of a segment to an area that is being rebuilt.
func (v view) collect(area *openArea, g *segment) error {
	t, err := v.s.loadTable(g)
	if err != nil {
		return err
	}
	pos := t.seek(g.base, max(area.base, v.first))
	return v.s.walkHeads(g, int64(t.offs[pos]), func(_ int64, rec record) error {
		pos++
		if pos > t.len() || t.seq(g.base, pos-1) != rec.seq {
			return base.Corruptf("record %d is not where it should be", rec.seq)
		}
		if t.isDead(pos - 1) {
			return nil
		}
		e := area.subjects[rec.subject()]
		if e == nil {
			e = &entry{subject: strings.Clone(rec.subject())}
			e.total, err = v.total(e.subject)
			if err != nil {
				return err
			}
			area.subjects[e.subject] = e
		}
		if e.total.count == 0 || rec.seq > e.total.last {
			e.open = append(e.open, rec.seq)
		}
		return nil
	})
}

// sealed visits the postings of a subject in the chunks from..to, upwards or downwards, until visit
// returns false. A subject with a single sealed message has no posting.
func (v view) sealed(subj string, from, to uint64, down bool, visit func(chunk uint64, p *posting) bool) error {
	if from > to || v.s.reset != 0 && v.apply {
		return nil
	}
	if err := v.search.Spend(postingsCost); err != nil {
		return err
	}
	it, err := newIter(v.index, &pebble.IterOptions{
		LowerBound: appendPostingKey(nil, v.number, subj, from),
		UpperBound: appendPostingKey(nil, v.number, subj, to+1),
	})
	if err != nil {
		return indexError("read subject index", err)
	}
	defer it.Close()
	step, ok := it.Next, it.First()
	if down {
		step, ok = it.Prev, it.Last()
	}
	var p posting
	for ; ok; ok = step() {
		value, err := it.ValueAndErr()
		if err != nil {
			return indexError("read subject index", err)
		}
		if err := cmp.Or(p.decode(value), v.search.Spend(postingCost)); err != nil {
			return err
		}
		key := it.Key()
		chunk := binary.BigEndian.Uint64(key[len(key)-8:])
		p.clip(chunk, v.first)
		if !visit(chunk, &p) {
			break
		}
	}
	if err := it.Error(); err != nil {
		return indexError("read subject index", err)
	}
	return nil
}

// lookup returns the total and the open sequences of a subject as the view sees them. It does not
// create an entry.
func (v view) lookup(subj string) (subjectTotal, []uint64, error) {
	if e := v.area.subjects[subj]; e != nil {
		return e.total, v.visibleOpen(e), nil
	}
	if v.apply && v.s.reset != 0 {
		return subjectTotal{}, nil, nil
	}
	if err := v.search.Spend(postingsCost); err != nil {
		return subjectTotal{}, nil, err
	}
	total, err := v.total(subj)
	return total, nil, err
}

// visibleOpen is the part of e.open that the view may see.
func (v view) visibleOpen(e *entry) []uint64 {
	n := len(e.open)
	for n > 0 && e.open[n-1] > v.last {
		n--
	}
	return e.open[:n]
}

// ascend visits the messages of a subject from a sequence on, until visit returns false. It
// includes pending deletes. total and open are the results of lookup.
func (v view) ascend(subj string, total subjectTotal, open []uint64, from uint64, visit func(seq uint64) bool) (err error) {
	more := true
	switch {
	case total.count == 0 || from > total.last:
	case total.count == 1:
		more = visit(total.last)
	default:
		first := max(from, total.first)
		err = v.sealed(subj, chunkOf(first), chunkOf(total.last), false, func(chunk uint64, p *posting) bool {
			start := chunk << chunkBits
			for off := p.next(int(max(first, start) - start)); more && off >= 0; off = p.next(off + 1) {
				more = visit(start + uint64(off))
			}
			return more
		})
	}
	for i, _ := slices.BinarySearch(open, from); err == nil && more && i < len(open); i++ {
		more = visit(open[i])
	}
	return err
}

// firstOf returns the first message of a subject from a sequence on. total and open are the results
// of lookup.
func (v view) firstOf(subj string, total subjectTotal, open []uint64, from uint64) (found uint64, ok bool, err error) {
	err = v.ascend(subj, total, open, from, func(seq uint64) bool {
		if ok = !v.isPending(seq); ok {
			found = seq
		}
		return !ok
	})
	return found, ok, err
}

// lastFor is the last message of a subject up to seq.
func (v view) lastFor(subj string, seq uint64) (found uint64, ok bool, err error) {
	total, open, err := v.lookup(subj)
	if err != nil {
		return 0, false, err
	}
	return v.lastOf(subj, total, open, seq)
}

// lastOf is like lastFor, for a caller that has the results of lookup.
func (v view) lastOf(subj string, total subjectTotal, open []uint64, seq uint64) (found uint64, ok bool, err error) {
	i, exact := slices.BinarySearch(open, seq)
	if !exact {
		i--
	}
	for ; i >= 0; i-- {
		if !v.isPending(open[i]) {
			return open[i], true, nil
		}
	}
	if total.count == 0 || seq < total.first {
		return 0, false, nil
	}
	if seq >= total.last && !v.isPending(total.last) {
		return total.last, true, nil
	}
	if total.count == 1 {
		return 0, false, nil
	}
	return v.lastSealed(subj, total, min(seq, total.last))
}

// lastSealed is the last message of a subject up to seq in the sealed chunks.
func (v view) lastSealed(subj string, total subjectTotal, seq uint64) (found uint64, ok bool, err error) {
	err = v.sealed(subj, chunkOf(total.first), chunkOf(seq), true, func(chunk uint64, p *posting) bool {
		upTo := chunkSize - 1
		if chunkOf(seq) == chunk {
			upTo = int(seq & chunkMask)
		}
		for off := p.prev(upTo); off >= 0; {
			if found = chunk<<chunkBits + uint64(off); !v.isPending(found) {
				ok = true
				return false
			}
			off--
			if off < 0 {
				break
			}
			off = p.prev(off)
		}
		return true
	})
	return found, ok, err
}

// countFrom counts the messages of a subject from seq on. total and open are the results of lookup.
// It costs one step per chunk above seq.
func (v view) countFrom(subj string, total subjectTotal, open []uint64, seq uint64) (uint64, error) {
	i, _ := slices.BinarySearch(open, seq)
	n := uint64(len(open) - i)
	switch {
	case total.count == 0 || seq > total.last:
	case total.count == 1 || seq <= total.first:
		n += total.count
	default:
		err := v.sealed(subj, chunkOf(seq), chunkOf(total.last), false, func(chunk uint64, p *posting) bool {
			from := 0
			if chunk == chunkOf(seq) {
				from = int(seq & chunkMask)
			}
			n += uint64(p.count(from))
			return true
		})
		if err != nil {
			return 0, err
		}
	}
	return n, nil
}

// subjects visits the subjects that the filter matches, with the results of lookup, until visit
// returns false. The order is that of the filter's patterns, and alphabetical within each pattern.
func (v view) subjects(f subject.Filter, visit func(subj string, total subjectTotal, open []uint64) (bool, error)) error {
	patterns := f.Subjects()
	if f.All() {
		patterns = []string{">"}
	}
	for i, pattern := range patterns {
		seen := func(subj string) bool {
			return !f.Disjoint() && slices.ContainsFunc(patterns[:i], func(p string) bool { return subject.Match(subj, p) })
		}
		stop := false
		err := v.matching(pattern, func(subj string, total subjectTotal, open []uint64) (bool, error) {
			if seen(subj) || total.count == 0 && len(open) == 0 {
				return true, nil
			}
			more, err := visit(subj, total, open)
			stop = !more
			return more, err
		})
		if err != nil || stop {
			return err
		}
	}
	return nil
}
