package msgstore

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"weir/internal/base"
)

// resetThreshold is the number of messages above which a purge of all messages deletes ranges of
// the index, instead of message by message.
const resetThreshold = 1000

// Purge removes the messages with a sequence less than below, and counts them. It stops after most
// messages, unless it can drop all messages of the store at once. done is true if no such message
// is left.
func (s *Store) Purge(below uint64, most int) (msgs uint64, done bool, err error) {
	if err := s.usable(); err != nil {
		return 0, false, err
	}
	if st := s.cur.state; below > st.LastSeq && st.Msgs > s.db.resetFrom {
		s.resetAll()
		return st.Msgs, true, nil
	}
	if msgs, err = s.purgeOldest(below, min(most, maxChanges)); err != nil {
		return msgs, false, err
	}
	for s.cur.state.Msgs > 0 && s.cur.state.FirstSeq < below {
		if msgs == uint64(most) {
			return msgs, false, nil
		}
		_, ok, err := s.Delete(s.cur.state.FirstSeq, false)
		if err != nil {
			return msgs, false, err
		}
		base.Assert(ok, "first message %d is missing", s.cur.state.FirstSeq)
		msgs++
	}
	return msgs, true, nil
}

// resetAll removes all messages. The structures that readers use stay unchanged until Commit.
func (s *Store) resetAll() {
	st := &s.cur.state
	s.reset = st.LastSeq + 1
	s.cur.openBase = s.reset
	s.area = newOpenArea(s.reset)
	for _, v := range s.victims {
		if v.erase {
			s.erased = append(s.erased, v)
		}
	}
	s.forgetDeletes()
	s.runs = nil
	s.tail = nil
	s.buf = s.buf[:0]
	s.links = s.links[:0]
	st.Msgs = 0
	st.Bytes = 0
	st.NumSubjects = 0
	st.FirstSeq = s.reset
	st.FirstTime = 0
}

// oldSubject is the subject of some of the messages that purgeOldest removes.
type oldSubject struct {
	literal string
	entry   *entry
}

// purgeOldest removes up to most of the oldest messages below a sequence and before the tail, whose
// file may lack the newest records. Unlike Delete, it reads all heads at once, and finds each
// subject once. In alphabetical order, each lookup continues in the tables of the index that the
// last one has opened.
func (s *Store) purgeOldest(below uint64, most int) (msgs uint64, err error) {
	if s.tail != nil {
		below = min(below, s.tail.base)
	}
	if s.cur.state.Msgs == 0 || s.cur.state.FirstSeq >= below {
		return 0, nil
	}
	seqs, of, err := s.oldestSubjects(below, most)
	if err != nil {
		return 0, err
	}
	for i, seq := range seqs {
		info, ok, err := s.infoOf(of[i].entry, seq)
		if err != nil {
			return msgs, errors.Join(err, s.advanceFirst(seq))
		}
		base.Assert(ok, "a message that was scanned is not there")
		s.countDelete(of[i].entry, info, false)
		s.cur.state.FirstSeq = seq + 1
		msgs++
	}
	return msgs, s.advanceFirst(s.cur.state.FirstSeq)
}

// oldestSubjects returns up to most of the oldest messages below a sequence, and their subjects.
func (s *Store) oldestSubjects(below uint64, most int) (seqs []uint64, of []*oldSubject, err error) {
	subjects := map[string]*oldSubject{}
	s.mu.RLock()
	v := s.applyView()
	v.last = min(v.last, below-1)
	visit := func(seq uint64, literal string) bool {
		if len(seqs) == most {
			return false
		}
		if v.isPending(seq) {
			return true
		}
		x := subjects[literal]
		if x == nil {
			x = &oldSubject{literal: strings.Clone(literal)}
			subjects[x.literal] = x
		}
		seqs = append(seqs, seq)
		of = append(of, x)
		return true
	}
	for from := v.first; from != 0 && err == nil; {
		from, _, err = v.scanHeads(from, readWindow, visit)
	}
	s.mu.RUnlock()
	if err != nil {
		return nil, nil, err
	}
	byLiteral := func(x, y *oldSubject) int { return strings.Compare(x.literal, y.literal) }
	for _, x := range slices.SortedFunc(maps.Values(subjects), byLiteral) {
		x.entry, err = s.entry(x.literal)
		if err != nil {
			return nil, nil, err
		}
	}
	return seqs, of, nil
}
