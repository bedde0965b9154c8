package msgstore

import (
	"errors"

	"weir/internal/base"
	"weir/internal/store/msgfile"
)

// PassOverDamagedHeads lets the stores take changes although the heads of some messages are
// damaged. That is only for an export, whose changes are thrown away: it applies the log to save
// the messages in it. Every question about subjects still fails, and so does a read or delete of
// such a message. So an entry has the outcome that it had before, or fails.
// Call it before any store is read.
func (db *DB) PassOverDamagedHeads() { db.passesOverDamage.Store(true) }

// mayPassOver reports whether an error is damage that the caller should work around.
func (db *DB) mayPassOver(err error) bool { return base.IsCorrupt(err) && db.passesOverDamage.Load() }

// collectIntact is collect from a position on, for a segment with damaged heads.
func (v view) collectIntact(area *openArea, g *segment, t *table, from int) error {
	h, err := v.open(g)
	if err != nil {
		return err
	}
	defer h.Release()
	for pos := t.nextLive(from); pos < t.len(); pos = t.nextLive(pos + 1) {
		rec, err := v.s.readHead(h, placeAt(g, t, pos))
		if err == nil {
			area.collect(rec)
		} else if !base.IsCorrupt(err) {
			return err
		}
	}
	return nil
}

// scanIntact is scanSegment for a segment with damaged heads. It searches for the next intact head,
// and shares the bytes before it among the sequences that are missing. Reading those then fails.
func (f *segmentFiles) scanIntact(g *segment, damage error) (*table, error) {
	h, err := f.db.files.Open(f.file(g))
	if err != nil {
		return nil, errors.Join(damage, err)
	}
	defer h.Release()
	b := make([]byte, g.size)
	if err := h.Read(b[msgfile.HeadSize:], msgfile.HeadSize); err != nil {
		return nil, errors.Join(damage, err)
	}
	t := &table{offs: []uint32{msgfile.HeadSize}}
	next := g.base // the lowest sequence that may follow
	end := func() int { return int(t.offs[t.len()]) }
	fillUpTo := func(off int, seq uint64) {
		for ; end() < off && next < seq && t.len() < g.count; next++ {
			t.push(g.base, next, (off-end())/int(seq-next), false)
		}
	}
	for off := end(); off < len(b); {
		rec, need, err := parseHead(b[off:])
		isIntact := err == nil && need == 0
		isInOrder := rec.seq >= next && rec.seq <= g.last
		if !isIntact || !isInOrder {
			off++
			continue
		}
		fillUpTo(off, rec.seq)
		t.push(g.base, rec.seq, rec.size, rec.headerLen > 0)
		next = rec.seq + 1
		off += rec.size
	}
	fillUpTo(len(b), g.last+1)
	if t.len() != g.count || end() != len(b) {
		return nil, damage
	}
	return t, nil
}
