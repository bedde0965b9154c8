package msgstore

import (
	"sync/atomic"
)

// readAhead caches pieces of segment files for reads that continue or repeat the previous read.
// That serves a runner that delivers one message after the other, and many runners that deliver the
// same message. All stores of a DB share a few slots. A reader that finds another file's piece in
// its slot reads from the file.
type readAhead []aheadSlot

// newReadAhead returns slots that hold at most size bytes together, or one usual piece each.
func newReadAhead(slots int, size int64) readAhead {
	a := make(readAhead, slots)
	for i := range a {
		a[i].largest = max(size/int64(slots), aheadBytes)
	}
	return a
}

type aheadSlot struct {
	largest int64 // the size of the largest record that is kept
	piece   atomic.Pointer[piece]
	// begun and ended are the offsets at which the last read began and ended.
	begun, ended atomic.Int64
}

// piece holds the bytes of committed records from an offset of a segment file. It never needs to be
// invalidated: records in a file change only when they are erased, and no reader looks for an
// erased record.
type piece struct {
	seg *segment
	off int64
	b   []byte
}

// aheadBytes is the size of a piece.
const aheadBytes = 64 << 10

func (a readAhead) slot(store uint32, g *segment) *aheadSlot {
	return &a[(uint64(store)+g.id)%uint64(len(a))]
}

// held returns the cached bytes from the start of a record. It returns nil unless the whole record
// is cached.
func (a *aheadSlot) held(at recordPos) []byte {
	p := a.piece.Load()
	if p == nil || p.seg != at.seg || at.off < p.off || at.off+int64(at.size) > p.off+int64(len(p.b)) {
		return nil
	}
	a.note(at)
	return p.b[at.off-p.off:]
}

// note remembers a read and reports whether it repeats the last one, or continues at most maxGap
// after it.
func (a *aheadSlot) note(at recordPos) (follows bool) {
	begun, ended := a.begun.Swap(at.off), a.ended.Swap(at.off+int64(at.size))
	return at.off == begun || at.off >= ended && at.off-ended <= maxGap
}

// committedEnd returns the offset after the last record of a segment that is visible to the view,
// or 0 if the segment's table is not in memory.
func (v view) committedEnd(g *segment) int64 {
	t := g.tab.Load()
	if t == nil {
		return 0
	}
	return int64(t.offs[t.seek(g.base, v.last+1)])
}

// read fills b with a record from the open file h. If reads are sequential, it also caches the
// bytes that follow, up to the offset end.
func (a *aheadSlot) read(h segmentReader, at recordPos, end int64, b []byte) error {
	if !a.note(at) || end-at.off <= int64(at.size) || int64(at.size) > a.largest {
		err := h.Read(b, at.off)
		if err != nil {
			a.note(recordPos{}) // the read after a fetch is no repetition
		}
		return err
	}
	p := &piece{at.seg, at.off, make([]byte, max(min(end-at.off, aheadBytes), int64(at.size)))}
	if err := h.Read(p.b, at.off); missOf(err) != nil {
		return h.Read(b, at.off) // the system reads ahead on the disk
	} else if err != nil {
		return err
	}
	a.piece.Store(p)
	copy(b, p.b)
	return nil
}

// readSpan fills b with neighbouring records, whose total size is span.size. A long span bypasses
// the cache, because copying it would cost more than the system call.
func (a *aheadSlot) readSpan(h segmentReader, span recordPos, end int64, b []byte) error {
	if held := a.held(span); held != nil {
		copy(b, held)
		return nil
	}
	if span.size > aheadBytes/8 {
		return h.Read(b, span.off)
	}
	return a.read(h, span, end, b)
}
