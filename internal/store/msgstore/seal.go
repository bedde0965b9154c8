package msgstore

import "slices"

// Sealing moves the complete chunks from the open area into Pebble. They may have many thousands of
// subjects, so the work is spread over the following Commits. Meanwhile the area's base does not
// move, and only the total of a subject tells whether a message is sealed. settle.go says when it
// begins.
type sealing struct {
	to      uint64   // the area's base once all subjects are sealed; 0: no sealing is under way
	waiting []*entry // subjects that had open sequences below to
	sorted  int      // how many of the first are in order
}

// A Commit writes sealStep keys for sealing, or sealPace for each of its new messages. So the area
// grows by only a part of its size until the work is done.
const (
	sealStep = 32
	sealPace = 4
)

// sortStep is how many waiting subjects are sorted at once. The stream's log waits meanwhile.
const sortStep = 4 * chunkSize

// completeEnd returns the sequence after the last complete chunk.
func (m *meta) completeEnd() uint64 { return chunkOf(m.state.LastSeq) << chunkBits }

// planSealing does the part of a Commit's sealing that needs no lock.
func (s *Store) planSealing(isDue bool) {
	a := s.area
	w := &a.sealing
	if end := s.cur.completeEnd(); w.to == 0 && isDue && end > a.base {
		w.to = end
		for _, e := range a.queue {
			if open := e.open(); len(open) > 0 && open[0] < end {
				w.waiting = append(w.waiting, e)
			}
		}
	}
	if w.sorted == 0 {
		w.sorted = min(len(w.waiting), sortStep)
		sortEntries(w.waiting[:w.sorted])
	}
}

// seal seals the next of the waiting subjects, until it has written about so many keys. All
// postings are written before the totals, because keys are cheaper to write in sorted order.
func (s *Store) seal(b batch, keys int) {
	w := &s.area.sealing
	if w.to == 0 {
		return
	}
	n := 0
	for ; n < w.sorted && keys > 0; n++ {
		e := w.waiting[n]
		// The messages may have been deleted meanwhile, or sealed when they replaced others.
		if count, _ := slices.BinarySearch(e.open(), w.to); count > 0 {
			keys -= s.sealEntry(b, e, count)
		}
		keys--
	}
	for _, e := range w.waiting[:n] {
		s.writeTotal(b, e)
	}
	clear(w.waiting[:n])
	w.waiting = w.waiting[n:]
	w.sorted -= n
	if len(w.waiting) == 0 {
		s.area.base = w.to
		s.cur.openBase = w.to
		*w = sealing{}
	}
}

// sealEntry moves the first n open sequences of a subject into its total, or into postings if the
// total cannot list them. It returns the number of postings that it has written.
func (s *Store) sealEntry(b batch, e *entry, n int) (postings int) {
	s.area.preserve(e)
	s.area.sealed += uint64(n)
	e.dirty = true
	seqs := e.listed[:int(e.sealed)+n]
	posted := e.posted()
	if posted.count == 0 && len(seqs) <= s.db.longestList() {
		e.sealed = uint8(len(seqs))
		return 0
	}
	if posted.count == 0 {
		posted.first = seqs[0]
	}
	posted.count += uint64(len(seqs))
	posted.last = seqs[len(seqs)-1]
	e.setPosted(posted)
	postings = s.writePostings(b, e.subject, seqs)
	e.listed = slices.Delete(e.listed, 0, len(seqs))
	e.sealed = 0
	return postings
}

// longestList returns how many sequences a total may list.
func (db *DB) longestList() int {
	if db.opts.Layout() < listFormat {
		return 1
	}
	return maxListed
}

// writePostings persists the postings of a subject in the chunks of seqs, which ascend, and counts
// them.
func (s *Store) writePostings(b batch, subject string, seqs []uint64) (postings int) {
	for ; len(seqs) > 0; postings++ {
		chunk := chunkOf(seqs[0])
		n, _ := slices.BinarySearch(seqs, endOf(chunk))
		s.key = appendPostingKey(s.key[:0], s.number, subject, chunk)
		s.scratch = appendPosting(s.scratch[:0], seqs[:n])
		b.set(s.key, s.scratch)
		seqs = seqs[n:]
	}
	return postings
}
