package msgstore

import (
	"encoding/binary"

	"weir/internal/base"
)

// The total of a subject is its key in the index. It stands for the subject's sealed messages in
// one of two ways, never both: it lists their sequences, or it sums up their postings. Both are
// stored as count, first and last − first. A list goes on with the distances between the sequences
// before the last, after a byte that marks it. A single message needs no such mark, and is always
// listed.
//
// A list may begin with sequences below the store's FirstSeq, which are dropped when it is read. So
// a stream at its limit writes a total once, and deletes it with the subject's last message.

// maxListed is the longest list of a total. Before format 11 it is 1; see Options.Layout.
const (
	maxListed  = 16
	listFormat = 11
	listMark   = 'l'
)

// postedTotal sums up the postings of a subject. It is zero if there are none.
type postedTotal struct {
	count uint64 // 0, or at least 2
	first uint64 // a lower bound for the subject's first message
	last  uint64
}

func (t postedTotal) encode(dst []byte) []byte {
	return appendUints(append(dst, metaVersion), t.count, t.first, t.last-t.first)
}

// appendListed encodes a total that lists seqs, which ascend.
func appendListed(dst []byte, seqs []uint64) []byte {
	dst = postedTotal{uint64(len(seqs)), seqs[0], seqs[len(seqs)-1]}.encode(dst)
	if len(seqs) == 1 {
		return dst
	}
	dst = append(dst, listMark)
	for i := 1; i < len(seqs)-1; i++ {
		dst = binary.AppendUvarint(dst, seqs[i]-seqs[i-1])
	}
	return dst
}

// decodeTotal returns either a sum of postings, or the listed sequences from first on. It appends
// those to buf.
func decodeTotal(b []byte, first uint64, buf []uint64) (posted postedTotal, listed []uint64, err error) {
	d := decodeRecord(b)
	t := postedTotal{count: d.Uvarint(), first: d.Uvarint()}
	t.last = t.first + d.Uvarint()
	if !d.Bad && t.count > 1 && len(d.Rest) == 0 {
		return t, buf, nil
	}
	if t.count == 0 || t.count > maxListed || (t.count > 1 && d.Byte() != listMark) {
		d.Fail()
	}
	listed = buf
	for i, seq := uint64(1), t.first; i < t.count && !d.Bad; i++ {
		if i > 1 {
			seq += d.Uvarint()
		}
		if seq >= t.last {
			d.Fail()
		}
		if seq >= first {
			listed = append(listed, seq)
		}
	}
	if d.Bad || len(d.Rest) > 0 {
		return postedTotal{}, nil, base.Corruptf("subject record of %d bytes does not decode", len(b))
	}
	return postedTotal{}, append(listed, t.last), nil
}

// writeTotal persists the total of an entry that has changed.
func (s *Store) writeTotal(b batch, e *entry) {
	if !e.dirty {
		return
	}
	e.dirty = false
	e.wasWritten = true
	s.written = append(s.written, e)
	s.key = appendSubjectKey(s.key[:0], s.number, kindTotal, e.subject)
	switch {
	case e.posted().count > 0:
		s.scratch = e.posted().encode(s.scratch[:0])
		b.set(s.key, s.scratch)
	case e.sealed > 0:
		s.scratch = appendListed(s.scratch[:0], e.listed[:e.sealed])
		b.set(s.key, s.scratch)
	case !e.inRun:
		b.delete(s.key)
	}
}
