package msgstore

import (
	"errors"

	"weir/internal/base"
	"weir/internal/store/msgfile"
)

// PassOverDamagedHeads lets the stores take changes although the heads of some messages are
// damaged. That is only for an export, whose changes are thrown away: it applies the log to save
// the messages in it. An entry fails if it asks the subject index, or reads such a message. Beside
// a gap in the sequences, that of a damaged message is a guess (scanIntact), so a delete may miss
// it. Call it before any store is read.
func (db *DB) PassOverDamagedHeads() { db.passesOverDamage.Store(true) }

// mayPassOver reports whether an error is damage that the caller should work around.
func (db *DB) mayPassOver(err error) bool { return base.IsCorrupt(err) && db.passesOverDamage.Load() }

// intactHead is a record that a search has found, or the end of its segment.
type intactHead struct {
	record
	skipped int // damaged bytes before it
}

// intactHeads searches the bytes of a segment's records for intact heads. It appends one for the
// end.
func intactHeads(g *segment, b []byte) (heads []intactHead) {
	next, skipped := g.base, 0
	for len(b) > 0 {
		rec, need, err := parseHead(b)
		isWhole := err == nil && need == 0 && rec.size <= len(b)
		isInOrder := rec.seq >= next && rec.seq <= g.last
		if !isWhole || !isInOrder {
			b = b[1:]
			skipped++
			continue
		}
		heads = append(heads, intactHead{rec, skipped})
		b = b[rec.size:]
		next = rec.seq + 1
		skipped = 0
	}
	return append(heads, intactHead{record{seq: g.last + 1}, skipped})
}

// scanIntact is scanSegment for a segment with damaged heads. The records that it does not find
// share the damaged bytes, so reading them fails. They get the first sequences that are free there.
func (f *segmentFiles) scanIntact(g *segment, damage error) (*table, error) {
	h, err := f.db.files.Open(f.file(g))
	if err != nil {
		return nil, errors.Join(damage, err)
	}
	defer h.Release()
	b := make([]byte, g.size-msgfile.HeadSize)
	if err := h.Read(b, msgfile.HeadSize); err != nil {
		return nil, errors.Join(damage, err)
	}
	heads := intactHeads(g, b)
	spare := g.count - (len(heads) - 1) // the missing records beyond one for each damaged place
	for _, head := range heads {
		spare -= min(head.skipped, 1)
	}
	t := &table{offs: []uint32{msgfile.HeadSize}}
	next := g.base
	for _, head := range heads {
		if head.skipped > 0 {
			missing := int(min(head.seq-next, uint64(max(spare, 0)+1)))
			spare -= missing - 1
			for ; missing > 0; missing-- {
				size := head.skipped / missing
				t.push(g.base, next, size, false)
				head.skipped -= size
				next++
			}
		}
		if head.size > 0 {
			t.push(g.base, head.seq, head.size, head.headerLen > 0)
		}
		next = head.seq + 1
	}
	if t.len() != g.count || int64(t.offs[t.len()]) != g.size {
		return nil, damage
	}
	return t, nil
}
