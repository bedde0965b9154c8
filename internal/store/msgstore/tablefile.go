package msgstore

import (
	"encoding/binary"

	"weir/internal/base"
	"weir/internal/store/msgfile"
)

// The table of a complete segment follows the records in its file. All values are uint32, little
// endian:
//
//   - the offset of each record, and the end of the last record
//   - for a sparse table, each record's sequence minus base
//   - a bitmap of the records that have a header
//   - the CRC32C of all the above
//
// The dead bits are not in the file, but in Pebble.
const (
	noTable     = 0
	denseTable  = 3 // without sequences
	sparseTable = 4
)

func (t *table) kind() byte {
	if t.seqs != nil {
		return sparseTable
	}
	return denseTable
}

func headerWords(count int) int { return (count + 31) / 32 }

func (t *table) encode() []byte {
	b := make([]byte, 0, 4*(len(t.offs)+len(t.seqs)+1))
	for _, off := range t.offs {
		b = binary.LittleEndian.AppendUint32(b, off)
	}
	for _, seq := range t.seqs {
		b = binary.LittleEndian.AppendUint32(b, seq)
	}
	for i := range headerWords(t.len()) {
		b = binary.LittleEndian.AppendUint32(b, uint32(t.hdrs[i/2]>>(i%2*32)))
	}
	return binary.LittleEndian.AppendUint32(b, base.Checksum(b))
}

// tableSize is the length of the table in the segment's file.
func (g *segment) tableSize() int {
	words := g.count + 2 + headerWords(g.count)
	switch g.tabled {
	case noTable:
		return 0
	case sparseTable:
		words += g.count
	}
	return 4 * words
}

// writeTable writes the table of a complete segment after its records. The caller must then write
// the segment's descriptor.
func (f *segmentFiles) writeTable(h *msgfile.File, g *segment, t *table) error {
	if _, err := h.Write(t.encode(), g.size, nil); err != nil {
		return err
	}
	g.tabled = t.kind()
	return nil
}

// readTable reads the table from the segment's file, without dead bits.
func (f *segmentFiles) readTable(h segmentReader) (*table, error) {
	g := h.seg
	b := make([]byte, g.tableSize())
	if err := h.Read(b, g.size); err != nil {
		return nil, err
	}
	n := len(b) - 4
	if base.Checksum(b[:n]) != binary.LittleEndian.Uint32(b[n:]) {
		return nil, base.Corruptf("store %s, table of segment %d: checksum differs", f.id, g.id)
	}
	bitmap := (g.count + 63) / 64
	t := &table{offs: make([]uint32, g.count+1), dead: make([]uint64, bitmap), hdrs: make([]uint64, bitmap)}
	for i := range t.offs {
		t.offs[i] = binary.LittleEndian.Uint32(b[4*i:])
	}
	b = b[4*len(t.offs):]
	if g.tabled == sparseTable {
		t.seqs = make([]uint32, g.count)
		for i := range t.seqs {
			t.seqs[i] = binary.LittleEndian.Uint32(b[4*i:])
		}
		b = b[4*len(t.seqs):]
	}
	for i := range headerWords(g.count) {
		t.hdrs[i/2] |= uint64(binary.LittleEndian.Uint32(b[4*i:])) << (i % 2 * 32)
	}
	return t, nil
}

// findInFile is like find, for a segment whose table is not in memory and should not be loaded. It
// makes two small reads. done is false if the caller must load the table instead.
func (v view) findInFile(g *segment, seq uint64) (at recordPos, ok, done bool, err error) {
	if g.tabled == noTable || g.tabled == sparseTable || g.tab.Load() != nil || v.s.db.tables.hasRoom() {
		return recordPos{}, false, false, nil
	}
	pos := int(seq - g.base)
	if pos >= g.count {
		return recordPos{}, false, true, nil
	}
	if g.marked {
		var buf [16]byte
		dead, err := v.s.db.get(appendUintKey(buf[:0], v.s.number, kindDead, seq))
		if err != nil || dead != nil {
			return recordPos{}, false, true, err
		}
	}
	h, err := v.open(g)
	if err != nil {
		return recordPos{}, false, true, err
	}
	defer h.Release()
	var b [8]byte
	if err := h.Read(b[:], g.size+4*int64(pos)); err != nil {
		return recordPos{}, false, true, err
	}
	off, end := binary.LittleEndian.Uint32(b[:]), binary.LittleEndian.Uint32(b[4:])
	if off < msgfile.HeadSize || end < off+recordLeast || int64(end) > g.size {
		return recordPos{}, false, true, base.Corruptf("store %s, table of segment %d: message %d at %d to %d", v.s.id, g.id, seq, off, end)
	}
	return recordPos{seg: g, pos: pos, seq: seq, off: int64(off), size: int(end - off)}, true, true, nil
}
