package msgstore

import (
	"fmt"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/state/msg"
	"weir/internal/store/msgfile"
)

// segmentFiles reads the files that a store has under one store number. A restore gives the store a
// new number, while snapshots and the compactor continue with the old one.
type segmentFiles struct {
	db     *DB
	id     StoreID
	number uint32 // the store number, which is part of the files' names and of the keys
}

func (f *segmentFiles) file(g *segment) msgfile.Key { return msgfile.Key{Store: f.number, ID: g.id} }

// walk visits the complete records of a segment. It does not check their bodies.
func (f *segmentFiles) walk(g *segment, visit func(off int64, rec record) error) error {
	return f.walkRecords(g, msgfile.HeadSize, true, visit)
}

// walkHeads visits the heads of a segment's records from an offset on. The bodies may be
// incomplete.
func (f *segmentFiles) walkHeads(g *segment, from int64, visit func(off int64, rec record) error) error {
	return f.walkRecords(g, from, false, visit)
}

func (f *segmentFiles) walkRecords(g *segment, from int64, whole bool, visit func(off int64, rec record) error) error {
	h, err := f.db.files.Open(f.file(g))
	if err != nil {
		return err
	}
	defer h.Release()
	window := int64(scanWindow)
	if !whole && g.size/int64(max(g.count, 1)) > scanWindow/16 {
		window = 4 << 10 // records are large, so avoid reading their bodies
	}
	buf := make([]byte, 0, min(window, g.size-msgfile.HeadSize))
	start := from // offset of buf in the file
	for off := start; off < g.size; {
		at := recordPos{seg: g, off: off}
		rec, need, err := parseHead(buf[min(off-start, int64(len(buf))):])
		if err == nil && need == 0 && whole && rec.size > len(rec.b) {
			need = rec.size
		}
		if err == nil && need > 0 {
			n := min(max(int64(need), window), g.size-off)
			if n < int64(need) {
				return f.damaged(at, errRecordCut)
			}
			buf, start = slices.Grow(buf[:0], int(n))[:n], off
			if err := h.Read(buf, off); err != nil {
				return err
			}
			continue
		}
		if err == nil {
			err = visit(off, rec)
		}
		if err != nil {
			return f.damaged(at, err)
		}
		off += int64(rec.size)
	}
	return nil
}

// tableFromFile reads a segment's table from its file. If the file has no table, or a damaged one,
// it rebuilds the table from the records.
func (f *segmentFiles) tableFromFile(g *segment) (*table, error) {
	h, err := f.db.files.Open(f.file(g))
	if err != nil {
		return nil, err
	}
	defer h.Release()
	return f.tableFrom(segmentReader{Reader: msgfile.Reader{File: h}, seg: g})
}

func (f *segmentFiles) tableFrom(h segmentReader) (*table, error) {
	g := h.seg
	if g.tabled == noTable {
		return f.scanSegment(g)
	}
	t, err := f.readTable(h)
	if base.IsCorrupt(err) {
		f.db.opts.Logger.Warnf("%v. Rebuilding the table from the messages", err)
		return f.scanSegment(g)
	}
	return t, err
}

// scanSegment builds a segment's table from its file.
func (f *segmentFiles) scanSegment(g *segment) (*table, error) {
	t := &table{offs: make([]uint32, 1, g.count+1)}
	t.offs[0] = msgfile.HeadSize
	err := f.walkHeads(g, msgfile.HeadSize, func(off int64, rec record) error {
		if rec.seq < g.base || t.len() > 0 && rec.seq <= t.seq(g.base, t.len()-1) {
			return base.Corruptf("sequence %d is out of order", rec.seq)
		}
		t.push(g.base, rec.seq, rec.size, rec.headerLen > 0)
		return nil
	})
	if f.db.mayPassOver(err) {
		return f.scanIntact(g, err)
	}
	if err != nil {
		return nil, err
	}
	if t.len() != g.count {
		return nil, base.Corruptf("store %s: segment %d has %d records, %d are known", f.id, g.id, t.len(), g.count)
	}
	return t, nil
}

// decode fills m from the bytes of a whole record.
func (f *segmentFiles) decode(b []byte, at recordPos, m *msg.Message) error {
	before := m.Subject
	if err := f.decodeInPlace(b, at, m); err != nil {
		return err
	}
	if m.Subject == before {
		m.Subject = before
	} else {
		m.Subject = strings.Clone(m.Subject)
	}
	return nil
}

// decodeInPlace is like decode, but the subject of m points into b, too.
func (f *segmentFiles) decodeInPlace(b []byte, at recordPos, m *msg.Message) error {
	rec, need, err := parseHead(b)
	if err == nil && need > 0 {
		err = errRecordCut
	}
	if err == nil {
		err = f.checkPlace(rec, at)
	}
	if err == nil {
		err = rec.message(m)
	}
	if err != nil {
		return f.damaged(at, err)
	}
	return nil
}

func (f *segmentFiles) checkPlace(rec record, at recordPos) error {
	if rec.seq != at.seq || rec.size != at.size {
		return f.damaged(at, base.Corruptf("record %d of %d bytes found", rec.seq, rec.size))
	}
	return nil
}

// damaged adds the location of a record to an error.
func (f *segmentFiles) damaged(at recordPos, err error) error {
	return fmt.Errorf("store %s, segment %d, message %d at offset %d: %w", f.id, at.seg.id, at.seq, at.off, err)
}
