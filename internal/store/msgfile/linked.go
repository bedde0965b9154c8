package msgfile

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"weir/internal/base"
)

// A linked segment stores its records without the bodies that the Raft log has already put into the
// replica's payload files. Outside this file, offsets are logical: they are the offsets that the
// complete records would have. The format is little endian:
//
//	linkedMagic, uint64 group, uint64 replica, uint32 CRC32C of the 24 bytes before, uint32 zero
//	pieces, each with the records of one write:
//	   uint32 CRC32C of the logical offset of its records (uint64), the rest of this head, and
//	          the links
//	   uint32 logical length of the records, uint32 number of their bytes that are stored here,
//	   uint32 length of the links, uint64 file with their payloads
//	   links, as uvarints: number of record bytes before the payload, its length, its offset
//	   record bytes
//
// A crash may leave uncommitted pieces at the end. They are overwritten.
const (
	linkedMagic = "WEIRSEG3"
	linkedHead  = 32
	pieceHead   = 24
)

// maxPieces bounds the memory for a linked file while it is open.
const maxPieces = 16 << 10

// maxLinks is how many links a new piece gets. The read of one message checks all links of its
// piece.
const maxLinks = 64

// links maps the logical offsets of a linked file to the file and its payloads.
type links struct {
	from *Replica
	// mu guards pieces. Its elements never change, so readers may keep the slice.
	mu     sync.Mutex
	pieces []piecePlace
	// cuts counts how often uncommitted pieces at the end were discarded.
	cuts int
	// latest and around cache the most recently read parts of the file. They help callers that go
	// from message to message, such as the removal of the oldest messages.
	latest atomic.Pointer[pieceLinks]
	around atomic.Pointer[window]
}

// pieceLinks holds a piece's head and links, with a mark at every markEvery-th link.
type pieceLinks struct {
	piecePlace
	b     []byte
	marks []linkMark
}

// linkMark locates one link of a piece. link is its offset among the piece's links. off and at are
// the logical offset within the piece, and the physical offset, of the record bytes before its
// payload.
type linkMark struct{ link, off, at int64 }

// markEvery is how many links there are from one mark to the next.
const markEvery = 16

// window is a cached range of a file.
type window struct {
	at int64
	b  []byte
}

// held returns n bytes at a physical offset, or nil. w may be nil.
func (w *window) held(at int64, n int) []byte {
	if w == nil || at < w.at || at+int64(n) > w.at+int64(len(w.b)) {
		return nil
	}
	return w.b[at-w.at:][:n]
}

// windowBytes is the size of a window. It holds the heads of many records.
const windowBytes = 4 << 10

// piecePlace locates a piece. start and size are the logical range of its records, at is the
// physical offset of its links, links is their length, and n is the number of record bytes after
// them.
type piecePlace struct {
	start, size uint32
	at          uint32
	links, n    uint32
}

func (p *piecePlace) end() int64 { return int64(p.start) + int64(p.size) }

// Link is a reference to a payload that replaces a message's body.
type Link struct {
	At   int // offset in the bytes that are written with the link
	Size int
	File uint64 // ID of the replica's payload file
	off  int    // offset in the payload file
}

// endLocked returns the logical and the physical offset at which the next piece begins.
func (l *links) endLocked() (start, at int64) {
	if len(l.pieces) == 0 {
		return HeadSize, linkedHead
	}
	last := &l.pieces[len(l.pieces)-1]
	return last.end(), int64(last.at) + int64(last.links) + int64(last.n)
}

// link marks a new file as linked, and returns the head that has to be written to it.
func (f *File) link(to *Replica) (head []byte) {
	f.where.Store(&layout{linked: &links{from: to}})
	le := binary.LittleEndian
	head = le.AppendUint64([]byte(linkedMagic), uint64(to.id.Group))
	head = le.AppendUint64(head, uint64(to.id.Replica))
	head = le.AppendUint32(head, base.Checksum(head))
	return le.AppendUint32(head, 0)
}

// readLinks finds the pieces of a linked file.
func (f Reader) readLinks() (*links, error) {
	head := make([]byte, linkedHead)
	if err := f.read(head, 0); err != nil {
		return nil, err
	}
	le := binary.LittleEndian
	if f.dir.opts.Payloads == nil || base.Checksum(head[:24]) != le.Uint32(head[24:]) {
		return nil, f.damaged("checksum of its head differs")
	}
	id := StoreID{base.GroupID(le.Uint64(head[8:])), base.ReplicaID(le.Uint64(head[16:]))}
	info, err := f.f.Stat()
	if err != nil {
		return nil, fmt.Errorf("read segment %d: %w", f.key.ID, err)
	}
	l := &links{from: f.dir.opts.Payloads.Replica(id)}
	in := windowReader{f: f.physical(), size: info.Size()}
	for {
		start, at := l.endLocked()
		b, err := in.read(at, pieceHead)
		if err == nil {
			b, err = in.read(at, pieceHead+int(min(le.Uint32(b[12:]), math.MaxInt32-pieceHead)))
		}
		if errors.Is(err, io.EOF) {
			return l, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read segment %d: %w", f.key.ID, err)
		}
		if sumOfPiece(start, b) != le.Uint32(b) {
			return l, nil
		}
		l.pieces = append(l.pieces, placeOfPiece(start, at, b))
	}
}

// sumOfPiece returns the checksum of a piece whose head and links are b.
func sumOfPiece(start int64, b []byte) uint32 {
	return base.Checksum(binary.LittleEndian.AppendUint64(nil, uint64(start)), b[4:])
}

func placeOfPiece(start, at int64, head []byte) piecePlace {
	le := binary.LittleEndian
	return piecePlace{
		start: uint32(start), size: le.Uint32(head[4:]),
		at: uint32(at) + pieceHead, links: le.Uint32(head[12:]), n: le.Uint32(head[8:]),
	}
}

// windowReader buffers small sequential reads of a file.
type windowReader struct {
	f    io.ReaderAt
	size int64 // size of the file
	b    []byte
	off  int64
}

// read returns n bytes, which are valid until the next call, or io.EOF if the file is too short. n
// may be arbitrarily large, because it may come from leftovers after the last piece.
func (w *windowReader) read(off int64, n int) ([]byte, error) {
	if int64(n) > w.size-off {
		return nil, io.EOF
	}
	if off < w.off || off+int64(n) > w.off+int64(len(w.b)) {
		w.b = slices.Grow(w.b[:0], max(n, 16<<10))
		got, err := w.f.ReadAt(w.b[:min(int64(cap(w.b)), w.size-off)], off)
		w.b, w.off = w.b[:got], off
		if got < n {
			if err == nil || errors.Is(err, io.EOF) {
				return nil, io.EOF
			}
			return nil, err
		}
	}
	return w.b[off-w.off:][:n], nil
}

// write appends records without their linked bodies. Each piece refers to one payload file.
func (l *links) write(f *File, b []byte, start int64, all []Link) (full bool, err error) {
	for len(b) > 0 {
		n, end := 0, len(b)
		for n < min(len(all), maxLinks) && all[n].File == all[0].File {
			n++
		}
		if n < len(all) {
			end = all[n-1].At
		}
		piece, next, err := l.add(f, b[:end], start, all[:n])
		if err == nil {
			err = f.write(piece, next)
		}
		if err != nil {
			return false, err
		}
		start += int64(end)
		for _, k := range all[:n] {
			start += int64(k.Size)
		}
		b, all = b[end:], all[n:]
		for i := range all {
			all[i].At -= end
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.pieces) >= maxPieces, nil
}

// add builds a piece for records that begin at the logical offset start, and discards any later
// pieces. It returns the bytes to write and their physical offset. All links must refer to the same
// payload file.
func (l *links) add(f *File, b []byte, start int64, all []Link) ([]byte, int64, error) {
	le := binary.LittleEndian
	out := make([]byte, pieceHead, pieceHead+16*len(all)+len(b))
	size, done := len(b), 0
	for _, k := range all {
		out = binary.AppendUvarint(out, uint64(k.At-done))
		out = binary.AppendUvarint(out, uint64(k.Size))
		out = binary.AppendUvarint(out, uint64(k.off))
		size, done = size+k.Size, k.At
		le.PutUint64(out[16:], k.File)
	}
	le.PutUint32(out[4:], uint32(size))
	le.PutUint32(out[8:], uint32(len(b)))
	le.PutUint32(out[12:], uint32(len(out)-pieceHead))
	le.PutUint32(out, sumOfPiece(start, out))
	out = append(out, b...)

	l.mu.Lock()
	defer l.mu.Unlock()
	n := len(l.pieces)
	for n > 0 && int64(l.pieces[n-1].start) >= start {
		n--
	}
	if n < len(l.pieces) { // leftovers of a crash
		l.pieces = slices.Clone(l.pieces[:n])
		l.cuts++
		l.forgetRead()
	}
	end, at := l.endLocked()
	if end != start {
		return nil, 0, f.damaged("its pieces end at %d, not at %d", end, start)
	}
	l.pieces = append(l.pieces, placeOfPiece(start, at, out))
	return out, at, nil
}

// part is a range of bytes to read, in the segment file or in a payload file.
type part struct {
	b    []byte
	at   int64
	file uint64 // ID of the payload file, or 0 for the segment file
}

// parts splits b, which stands for the bytes from the logical offset off, into parts.
func (l *links) parts(f Reader, b []byte, off int64) (parts []part, err error) {
	for len(b) > 0 {
		p, err := l.pieceAt(f, off)
		if err != nil {
			return nil, err
		}
		err = l.walk(f, p, off-int64(p.start), func(size, at int64, file uint64) bool {
			n := min(size, int64(len(b)))
			parts, b, off = append(parts, part{b[:n], at, file}), b[n:], off+n
			return len(b) > 0
		})
		if err != nil {
			return nil, err
		}
	}
	return parts, nil
}

// pieceAt returns the piece that contains a logical offset.
func (l *links) pieceAt(f Reader, off int64) (*piecePlace, error) {
	l.mu.Lock()
	pieces := l.pieces
	l.mu.Unlock()
	i := sort.Search(len(pieces), func(i int) bool { return pieces[i].end() > off })
	if i == len(pieces) || off < HeadSize {
		return nil, f.damaged("it ends before offset %d", off+1)
	}
	return &pieces[i], nil
}

// linksOf reads the links of a piece.
func (l *links) linksOf(f Reader, p *piecePlace) (*pieceLinks, error) {
	if latest := l.latest.Load(); latest != nil && latest.piecePlace == *p {
		return latest, nil
	}
	b, err := l.near(f, int64(p.at)-pieceHead, pieceHead+int(p.links))
	if err != nil {
		return nil, err
	}
	if sumOfPiece(int64(p.start), b) != binary.LittleEndian.Uint32(b) {
		return nil, f.damaged("checksum of the links at %d differs", p.at)
	}
	k := &pieceLinks{piecePlace: *p, b: b}
	next := linkMark{at: int64(p.at) + int64(p.links)}
	d := base.Decoder{Rest: b[pieceHead:]}
	for n := 0; len(d.Rest) > 0; n++ {
		if n%markEvery == 0 {
			next.link = int64(len(b) - len(d.Rest))
			k.marks = append(k.marks, next)
		}
		before, size, _ := int64(d.Uvarint()), int64(d.Uvarint()), d.Uvarint()
		next.off += before + size
		next.at += before
	}
	l.latest.Store(k)
	return k, nil
}

// near returns n bytes at a physical offset, and caches the following bytes for the next call. The
// caller must not change the result.
func (l *links) near(f Reader, at int64, n int) ([]byte, error) {
	if held := l.around.Load().held(at, n); held != nil {
		return held, nil
	}
	l.mu.Lock()
	cuts := l.cuts
	end := int64(l.pieces[len(l.pieces)-1].at) - pieceHead // the last piece may not be written yet
	l.mu.Unlock()
	b := make([]byte, max(int64(n), min(windowBytes, end-at)))
	if err := f.read(b, at); err != nil {
		return nil, err
	}
	if len(b) <= windowBytes {
		l.mu.Lock()
		defer l.mu.Unlock()
		if cuts == l.cuts {
			l.around.Store(&window{at, b})
		}
	}
	return b[:n], nil
}

// forgetRead drops the cached bytes. It is called when the file's content changes.
func (l *links) forgetRead() {
	l.latest.Store(nil)
	l.around.Store(nil)
}

// walk visits the ranges that make up a piece's records from the offset off on. Each range is in
// the segment file or in a payload file. It stops when visit returns false.
func (l *links) walk(f Reader, p *piecePlace, off int64, visit func(size, at int64, file uint64) bool) error {
	at, done := int64(p.at)+int64(p.links), int64(0) // done is the logical offset within the piece
	var d base.Decoder
	var payloads uint64
	if p.links > 0 {
		k, err := l.linksOf(f, p)
		if err != nil {
			return err
		}
		from := k.marks[sort.Search(len(k.marks), func(i int) bool { return k.marks[i].off > off })-1]
		at, done, d.Rest = from.at, from.off, k.b[from.link:]
		payloads = binary.LittleEndian.Uint64(k.b[16:])
	}
	for done < int64(p.size) {
		before, size, start := int64(p.size)-done, int64(0), int64(0)
		if len(d.Rest) > 0 {
			before, size, start = int64(d.Uvarint()), int64(d.Uvarint()), int64(d.Uvarint())
		}
		if skip := max(off-done, 0); skip < before && !visit(before-skip, at+skip, 0) {
			return nil
		}
		at, done = at+before, done+before
		if skip := max(off-done, 0); skip < size && !visit(size-skip, start+skip, payloads) {
			return nil
		}
		done += size
	}
	return nil
}

// read fills b from an offset on.
func (l *links) read(f Reader, b []byte, off int64) error {
	parts, err := l.parts(f, b, off)
	if err != nil {
		return err
	}
	slices.SortStableFunc(parts, func(x, y part) int { return cmp.Compare(x.file, y.file) })
	for len(parts) > 0 {
		n, file := 1, parts[0].file
		for n < len(parts) && parts[n].file == file {
			n++
		}
		read := func(b []byte, at int64) error {
			if held := l.around.Load().held(at, len(b)); held != nil {
				copy(b, held)
				return nil
			}
			return f.read(b, at)
		}
		if file != 0 {
			read = func(b []byte, at int64) error {
				return l.from.at(file, func(payloads *File) error { return Reader{payloads, f.CacheOnly, f.Waits}.Read(b, at) })
			}
		}
		if err := readParts(parts[:n], read); err != nil {
			return err
		}
		parts = parts[n:]
	}
	return nil
}

// readHead reads the bytes from a logical offset up to the next payload.
func (l *links) readHead(f Reader, b []byte, off int64) (n int, err error) {
	p, err := l.pieceAt(f, off)
	if err != nil {
		return 0, err
	}
	var from int64
	err = l.walk(f, p, off-int64(p.start), func(size, at int64, file uint64) bool {
		if file == 0 {
			n, from = int(min(size, int64(len(b)))), at
		}
		return false
	})
	if err != nil || n == 0 {
		return 0, err
	}
	head, err := l.near(f, from, n)
	return copy(b, head), err
}

// spans has buffers for readParts.
var spans = sync.Pool{New: func() any { return new([]byte) }}

// readParts reads parts of one file. It uses a single read if the gaps between them are small.
func readParts(parts []part, read func(b []byte, at int64) error) error {
	first, last, sum := parts[0].at, parts[len(parts)-1], 0
	for _, p := range parts {
		sum += len(p.b)
	}
	if all := last.at + int64(len(last.b)) - first; len(parts) > 1 && all >= int64(sum) && all <= int64(2*sum) {
		memory := spans.Get().(*[]byte)
		defer spans.Put(memory)
		*memory = slices.Grow((*memory)[:0], int(all))
		b := (*memory)[:all]
		if err := read(b, first); err != nil {
			return err
		}
		for _, p := range parts {
			copy(p.b, b[p.at-first:])
		}
		return nil
	}
	for _, p := range parts {
		if err := read(p.b, p.at); err != nil {
			return err
		}
	}
	return nil
}

func (l *links) overwrite(f *File, b []byte, off int64) error {
	parts, err := l.parts(Reader{File: f}, b, off)
	l.forgetRead()
	for _, p := range parts {
		if p.file == 0 {
			err = f.overwriteLocked(p.b, p.at)
		} else {
			err = l.from.at(p.file, func(f *File) error { return f.Overwrite(p.b, p.at) })
		}
		if err != nil {
			return err
		}
	}
	return err
}
