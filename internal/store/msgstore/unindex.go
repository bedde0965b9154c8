package msgstore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weir/internal/base"
)

// shrunkEntry is a subject that has lost messages since the last Commit.
type shrunkEntry struct {
	*entry
	gone int      // how many
	seqs []uint64 // those messages, ascending; set by sortDeletes
}

// noteDelete records a pending delete of one of the entry's messages.
func (s *Store) noteDelete(e *entry, v pendingDelete) {
	if e.shrunk == 0 {
		s.shrunk = append(s.shrunk, shrunkEntry{entry: e})
		e.shrunk = uint32(len(s.shrunk))
	}
	v.shrunk = e.shrunk - 1
	s.shrunk[v.shrunk].gone++
	s.victims = append(s.victims, v)
}

// gone counts the pending deletes of a subject. It is for the apply side, and not for unindex,
// which puts Store.shrunk in another order.
func (s *Store) gone(e *entry) uint64 {
	if e.shrunk == 0 {
		return 0
	}
	return uint64(s.shrunk[e.shrunk-1].gone)
}

// sortDeletes sorts the pending deletes, and gives each subject its own. It is the first step of a
// Commit, and needs no lock.
func (s *Store) sortDeletes() {
	slices.SortFunc(s.victims, func(x, y pendingDelete) int { return cmp.Compare(x.seq, y.seq) })
	s.goneSeqs = slices.Grow(s.goneSeqs[:0], len(s.victims))
	room := s.goneSeqs[:len(s.victims)]
	for i := range s.shrunk {
		x := &s.shrunk[i]
		x.seqs = room[:0:x.gone]
		room = room[x.gone:]
	}
	for _, v := range s.victims {
		x := &s.shrunk[v.shrunk]
		x.seqs = append(x.seqs, v.seq)
	}
}

// forgetDeletes clears the pending deletes.
func (s *Store) forgetDeletes() {
	for _, x := range s.shrunk {
		x.shrunk = 0
		x.inRun = false
	}
	clear(s.shrunk)
	clear(s.pending)
	s.victims = s.victims[:0]
	s.shrunk = s.shrunk[:0]
}

// unindex removes the deleted messages from the subject index. It writes the keys in sorted order,
// as seal does.
func (s *Store) unindex(b batch) error {
	writing := 0 // so many of the first subjects have keys to write
	for i, x := range s.shrunk {
		s.area.preserve(x.entry)
		s.unlist(x.entry, x.seqs)
		if x.dirty || x.seqs[0] <= x.posted().last {
			s.shrunk[i], s.shrunk[writing] = s.shrunk[writing], x
			writing++
		}
	}
	changed := s.shrunk[:writing]
	slices.SortFunc(changed, func(x, y shrunkEntry) int { return strings.Compare(x.subject, y.subject) })
	for _, x := range changed {
		if err := s.unpost(b, x.entry, upTo(x.seqs, x.posted().last)); err != nil {
			return err
		}
	}
	isLate := s.isLate()
	for _, x := range changed {
		// If an open message has replaced the subject's only sealed one, one write covers both
		// changes. But a subject that is replaced again and again is cheaper while it stays open.
		isReplaced := x.lastSealed() == 0 && len(x.listed) == 1
		staysOpen := isLate && x.wasWritten
		if isReplaced && !staysOpen {
			s.sealEntry(b, x.entry, 1)
		}
		s.writeTotal(b, x.entry)
	}
	return nil
}

// unlist removes those of a subject's deleted messages that no posting has. gone is ascending.
func (s *Store) unlist(e *entry, gone []uint64) {
	gone = gone[len(upTo(gone, e.posted().last)):]
	if sealed := upTo(gone, e.lastSealed()); len(sealed) > 0 {
		e.sealed -= uint8(len(sealed))
		s.area.sealed -= uint64(len(sealed))
		areFromFront := sealed[len(sealed)-1] < s.cur.state.FirstSeq
		e.dirty = e.sealed == 0 || !areFromFront
	}
	e.listed = without(e.listed, gone)
}

// upTo returns the sequences up to last. seqs ascend, and usually all or none of them are wanted.
func upTo(seqs []uint64, last uint64) []uint64 {
	n := len(seqs)
	if n > 0 && seqs[n-1] > last {
		n, _ = slices.BinarySearch(seqs, last+1)
	}
	return seqs[:n]
}

// without removes gone from seqs. Both ascend. It moves the sequences of the shorter end.
func without(seqs, gone []uint64) []uint64 {
	if len(gone) == 0 {
		return seqs
	}
	from, _ := slices.BinarySearch(seqs, gone[0])
	to := len(upTo(seqs, gone[len(gone)-1]))
	kept := from
	for _, seq := range seqs[from:max(from, to)] {
		if seq == gone[0] {
			gone = gone[1:]
			continue
		}
		seqs[kept] = seq
		kept++
	}
	if len(gone) > 0 { // checked first, so that the argument is not allocated each time
		base.Assert(false, "message %d is not indexed", gone[0])
	}
	// A short list stays at the start of its array, and so keeps its capacity.
	if after := len(seqs) - to; after > max(kept, maxListed) {
		copy(seqs[to-kept:], seqs[:kept])
		return seqs[to-kept:]
	}
	return append(seqs[:kept], seqs[to:]...)
}

// unpost removes messages of one subject from its postings and its total. gone is ascending.
func (s *Store) unpost(b batch, e *entry, gone []uint64) (err error) {
	if len(gone) == 0 {
		return nil
	}
	t := e.sum
	last := t.last
	count := t.count - uint64(len(gone))
	if count > 0 && gone[len(gone)-1] == last {
		// Pebble still has the postings from before this Commit. The apply side's view skips the
		// pending deletes in them.
		var ok bool
		if last, ok, err = s.applyView().lastPosted(e.subject, *t, last); err != nil {
			return err
		}
		base.Assert(ok, "subject %q has %d sealed messages and no last", e.subject, count)
	}
	if err := s.updatePostings(b, e, gone, count, last); err != nil {
		return err
	}
	t.count = count
	t.last = last
	if count == 1 { // a single message is always listed
		e.listed = slices.Insert(e.listed, 0, last)
		e.sealed = 1
	}
	if count <= 1 {
		*t = postedTotal{}
	}
	s.area.sealed -= uint64(len(gone))
	e.dirty = true
	return nil
}

// updatePostings removes the messages in gone, which is ascending, from a subject's postings. count
// is how many sealed messages the subject has afterwards, and last is the last of them.
//
// A message that leaves from the front of the stream stays in its posting as long as the same chunk
// may have other messages, because readers ignore sequences below FirstSeq. Such a stale posting is
// in the chunk of posted.first, and is deleted together with the subject's next message.
func (s *Store) updatePostings(b batch, e *entry, gone []uint64, count, last uint64) (err error) {
	t := e.sum
	first := s.cur.state.FirstSeq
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
	if chunkOf(e.sum.first) == chunk {
		if off := p.next(0); off >= 0 {
			e.sum.first = chunk<<chunkBits + uint64(off)
		} else {
			e.sum.first = min(endOf(chunk), last)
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
