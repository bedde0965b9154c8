package msgstore

import (
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"weir/internal/base"
	"weir/internal/store/msgfile"
)

// maxRecord bounds the length that a record, or a frame of a snapshot, may claim to have.
const maxRecord = 1 << 30

// segment is one append-only file of records in the order of their sequences. The store's mu guards
// its counters. They include uncommitted appends, but not uncommitted deletes.
type segment struct {
	id        uint64
	base      uint64 // sequence of the first record
	last      uint64 // sequence of the last record
	firstTime int64
	lastTime  int64 // the latest time of any record
	backwards bool  // some record has an earlier time than one before it, because clocks differ
	size      int64 // bytes of the file that are valid; later bytes will be overwritten
	count     int   // records in the file
	dead      int   // records that are deleted
	deadBytes int64
	marked    bool      // some kindDead keys fall into [base, last]
	dirty     bool      // the descriptor in Pebble is to be written at the next Commit
	tabled    byte      // the kind of the table that follows the records in the file
	packed    int64     // the file's length if it is packed (see msgfile.Packer), or 0
	erasures  []erasure // messages to overwrite; only for a packed file
	damaged   bool      // copying it has failed, so it is not rewritten
	// A linked segment refers to payloads in the files from firstPayload to lastPayload. Both are 0
	// for other segments.
	firstPayload, lastPayload uint64
	use                       payloadUse
	deferred                  deferredSegment

	// tab is nil while the table is not in memory. A table is dropped only with the store's mu held
	// for writing. The tail's table is never dropped.
	tab     atomic.Pointer[table]
	loading sync.Mutex
	// uncacheable means that a fetch has not helped, so all readers wait for the disk.
	uncacheable atomic.Bool
	// dropped means that the segment has left its store.
	dropped atomic.Bool
}

// note counts a record as the segment's next.
func (g *segment) note(seq uint64, time int64, size int) {
	if g.count == 0 {
		g.base, g.firstTime, g.lastTime = seq, time, time
	}
	g.last, g.backwards, g.lastTime = seq, g.backwards || time < g.lastTime, max(time, g.lastTime)
	g.size += int64(size)
	g.count++
}

func (g *segment) isLinked() bool { return g.lastPayload > 0 }

func (g *segment) live() int { return g.count - g.dead }

// mayRewrite reports whether the segment may be rewritten.
func (g *segment) mayRewrite() bool { return !g.dirty && !g.damaged }

func (g *segment) liveBytes() int64 { return g.size - msgfile.HeadSize - g.deadBytes }

// fileSize returns the size of the file, not counting the table of an unpacked file.
func (g *segment) fileSize() int64 {
	if g.packed > 0 {
		return g.packed
	}
	return g.size
}

func (g *segment) encode(dst []byte) []byte {
	return appendUints(append(dst, metaVersion), g.base, g.last, uint64(g.firstTime), uint64(g.lastTime),
		uint64(g.size), uint64(g.count), uint64(g.dead), uint64(g.deadBytes), flag(g.marked), uint64(g.tabled), recordFormat, uint64(g.packed),
		flag(g.backwards), g.firstPayload, g.lastPayload)
}

func flag(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

func decodeSegment(id uint64, b []byte) (*segment, error) {
	d := decodeRecord(b)
	g := &segment{id: id, base: d.Uvarint(), last: d.Uvarint(), firstTime: int64(d.Uvarint()), lastTime: int64(d.Uvarint())}
	g.size, g.count, g.dead, g.deadBytes = int64(d.Uvarint()), int(d.Uvarint()), int(d.Uvarint()), int64(d.Uvarint())
	g.marked = d.Uvarint() == 1
	g.tabled = byte(d.Uvarint())
	format := d.Uvarint()
	g.packed, g.backwards = int64(d.Uvarint()), d.Uvarint() == 1
	if len(d.Rest) > 0 { // stores of layouts 1 and 2 have no linked segments
		g.firstPayload, g.lastPayload = d.Uvarint(), d.Uvarint()
	}
	if d.Bad || g.tabled != noTable && g.tabled != denseTable && g.tabled != sparseTable || format != recordFormat || g.size < msgfile.HeadSize || g.last < g.base || g.dead > g.count {
		return nil, base.Corruptf("descriptor of segment %d: %d bytes do not decode", id, len(b))
	}
	return g, nil
}

// table has the sequence and the offset of each record of a segment. Its lists are indexed by the
// record's position in the segment.
type table struct {
	seqs []uint32 // sequence minus base; nil if that equals the position for all records
	offs []uint32 // offset in the file; one more element has the end of the last record
	dead []uint64 // bitmap by position
	hdrs []uint64 // bitmap by position: the record has a header
}

func newTable() *table { return &table{offs: []uint32{msgfile.HeadSize}} }

func (t *table) len() int { return len(t.offs) - 1 }

func (t *table) bytes() int64 {
	return int64(4*cap(t.seqs) + 4*cap(t.offs) + 8*cap(t.dead) + 8*cap(t.hdrs))
}

// fits reports whether a record of n bytes can follow in the table of g.
func (t *table) fits(g *segment, seq uint64, n int) bool {
	return seq-g.base < math.MaxUint32 && g.size+int64(n) < math.MaxUint32
}

// push adds a record of n bytes, with a header or without.
func (t *table) push(base, seq uint64, n int, header bool) {
	pos := t.len()
	rel := uint32(seq - base)
	if t.seqs == nil && rel != uint32(pos) {
		t.seqs = make([]uint32, pos, pos+16)
		for i := range t.seqs {
			t.seqs[i] = uint32(i)
		}
	}
	if t.seqs != nil {
		t.seqs = append(t.seqs, rel)
	}
	t.offs = append(t.offs, t.offs[pos]+uint32(n))
	if pos/64 == len(t.dead) {
		t.dead = append(t.dead, 0)
		t.hdrs = append(t.hdrs, 0)
	}
	if header {
		t.hdrs[pos/64] |= 1 << (pos % 64)
	}
}

// seek is the first position whose sequence is at least seq.
func (t *table) seek(base, seq uint64) int {
	if seq <= base {
		return 0
	}
	rel := seq - base
	if t.seqs == nil {
		return int(min(rel, uint64(t.len())))
	}
	if rel > math.MaxUint32 {
		return t.len()
	}
	pos, _ := slices.BinarySearch(t.seqs, uint32(rel))
	return pos
}

func (t *table) seq(base uint64, pos int) uint64 {
	if t.seqs == nil {
		return base + uint64(pos)
	}
	return base + uint64(t.seqs[pos])
}

// find is the position of seq.
func (t *table) find(base, seq uint64) (pos int, ok bool) {
	pos = t.seek(base, seq)
	return pos, pos < t.len() && t.seq(base, pos) == seq
}

func (t *table) isDead(pos int) bool { return t.dead[pos/64]&(1<<(pos%64)) != 0 }
func (t *table) kill(pos int)        { t.dead[pos/64] |= 1 << (pos % 64) }
func (t *table) header(pos int) bool { return t.hdrs[pos/64]&(1<<(pos%64)) != 0 }
func (t *table) size(pos int) int    { return int(t.offs[pos+1] - t.offs[pos]) }

// nextLive is the first live position from pos; len() when there is none.
func (t *table) nextLive(pos int) int {
	for pos < t.len() {
		word := ^t.dead[pos/64] >> (pos % 64)
		if word != 0 {
			return min(pos+bits.TrailingZeros64(word), t.len())
		}
		pos = (pos/64 + 1) * 64
	}
	return t.len()
}

// prevLive is the last live position up to pos; -1 when there is none.
func (t *table) prevLive(pos int) int {
	for pos >= 0 {
		word := ^t.dead[pos/64] << (63 - pos%64)
		if word != 0 {
			return pos - bits.LeadingZeros64(word)
		}
		pos = pos/64*64 - 1
	}
	return -1
}

// countLive counts the live positions in [from, to).
func (t *table) countLive(from, to int) int {
	n := 0
	for i := from / 64; i*64 < to; i++ {
		word := ^t.dead[i]
		if i == from/64 {
			word &= ^uint64(0) << (from % 64)
		}
		if to < (i+1)*64 {
			word &= 1<<(to%64) - 1
		}
		n += bits.OnesCount64(word)
	}
	return n
}
