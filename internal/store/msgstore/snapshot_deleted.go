package msgstore

import (
	"weir/internal/base"
)

// Deleted visits the ranges of sequences that have no message, from the snapshot's first message to
// its last sequence, in ascending order, until visit returns false. Adjacent ranges are merged.
func (i *Snapshot) Deleted(visit func(first, last uint64) bool) error {
	st := &i.meta.state
	if st.Msgs == 0 {
		return nil
	}
	segs, err := i.segments()
	if err != nil {
		return err
	}
	next, more := st.FirstSeq, true // next is the sequence after the last message seen
	live := func(first, last uint64) {
		if first > next && more {
			more = visit(next, first-1)
		}
		next = last + 1
	}
	for _, g := range segs {
		if !more {
			return nil
		}
		if g.live() == 0 || g.last < next {
			continue
		}
		if err := i.liveRuns(g, next, live); err != nil {
			return err
		}
	}
	if more && next <= st.LastSeq {
		visit(next, st.LastSeq)
	}
	return nil
}

// liveRuns visits the live messages of a segment from a sequence on, as ranges of consecutive
// sequences. It reads the segment's table only if the file lacks some sequences.
func (i *Snapshot) liveRuns(g *segment, from uint64, visit func(first, last uint64)) error {
	from = max(from, g.base)
	if uint64(g.count) == g.last-g.base+1 {
		return i.runsBetweenDead(g, from, visit)
	}
	t, err := i.tableFromFile(g)
	if err != nil {
		return err
	}
	dead, err := i.deadFrom(g, from)
	if err != nil {
		return err
	}
	defer dead.it.Close()
	for pos := t.seek(g.base, from); pos < t.len(); pos++ {
		if seq := t.seq(g.base, pos); !dead.has(seq) {
			visit(seq, seq)
		}
	}
	return dead.it.Error()
}

// runsBetweenDead is liveRuns for a segment with a record for each of its sequences.
func (i *Snapshot) runsBetweenDead(g *segment, from uint64, visit func(first, last uint64)) error {
	dead, err := i.deadFrom(g, from)
	if err != nil {
		return err
	}
	defer dead.it.Close()
	for ; dead.more; dead.more = dead.it.Next() {
		seq, _ := uintOfKey(dead.prefix, dead.it.Key())
		if seq > from {
			visit(from, seq-1)
		}
		from = seq + 1
	}
	if from <= g.last {
		visit(from, g.last)
	}
	return dead.it.Error()
}

// erasedBefore is the sequence of a mark that a restore writes. It stands for the unknown messages
// that were erased before the snapshot was taken.
const erasedBefore = 0

// ErasedSince visits the sequences of the messages that entries after an index have erased. It
// visits the sequence 0 if the list is incomplete. Any message that was deleted since the index may
// have been erased then.
func (i *Snapshot) ErasedSince(index uint64, visit func(seq uint64)) error {
	return scanErased(i.snap, i.number, func(seq, at uint64) error {
		if at > index {
			visit(seq)
		}
		return nil
	})
}

// erasedMark returns the key and the value which say that a message was erased by an index.
func erasedMark(store uint32, seq, index uint64) (key, value []byte) {
	return appendUintKey(nil, store, kindErased, seq), appendUints([]byte{metaVersion}, index)
}

// scanErased visits the marks of a store's erased messages.
func scanErased(r reader, store uint32, visit func(seq, index uint64) error) error {
	prefix := appendPrefix(nil, store, kindErased)
	return scan(r, prefix, func(key, value []byte) (bool, error) {
		d := decodeRecord(value)
		index := d.Uvarint()
		if d.Bad {
			return false, base.Corruptf("mark of an erased message does not decode")
		}
		seq, _ := uintOfKey(prefix, key)
		return true, visit(seq, index)
	})
}
