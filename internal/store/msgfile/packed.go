package msgfile

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"github.com/klauspost/compress/s2"

	"weir/internal/base"
)

// A complete segment of a store with compression is packed: its records are cut into frames of
// frameBytes, and each frame is compressed separately with S2, so that a read has little to
// decompress. Outside this file, offsets are logical: they are the offsets that the uncompressed
// records would have. The format is little endian:
//
//	packedMagic, uint32 offset of the index, uint32 number of frames
//	frames
//	index: uint32 end of each frame, uint64 logical end of the records,
//	       uint32 CRC32C of the first 16 bytes and the index
//	the bytes that the caller puts after the records
const (
	packedMagic = "WEIRSEG2"
	frameBytes  = 32 << 10
)

// packing maps the logical offsets of a packed file to its frames.
type packing struct {
	ends []uint32 // physical end of each frame; the first begins at HeadSize
	size int64    // logical end of the records
	rest int64    // physical offset of the bytes after the records
}

// frameCache has the frames that some files read last, so that sequential or repeated reads do not
// decompress them again. One for each open file could take a gigabyte.
type frameCache [256]atomic.Pointer[decompressed]

func (c *frameCache) slot(k Key) *atomic.Pointer[decompressed] {
	return &c[(31*uint64(k.Store)+k.ID)%uint64(len(c))]
}

type decompressed struct {
	of    *packing
	frame int
	b     []byte
}

// readPacking reads the index of a packed file with that head.
func (f Reader) readPacking(head []byte) (*packing, error) {
	at, count := int64(binary.LittleEndian.Uint32(head[8:])), int64(binary.LittleEndian.Uint32(head[12:]))
	info, err := f.f.Stat()
	if err != nil {
		return nil, fmt.Errorf("read segment %d: %w", f.key.ID, err)
	}
	end := at + 4*count + 12
	if end > info.Size() {
		return nil, f.damaged("its index ends at %d, the file at %d", end, info.Size())
	}
	index := make([]byte, end-at)
	if _, err := f.physical().ReadAt(index, at); err != nil {
		return nil, fmt.Errorf("read segment %d: %w", f.key.ID, err)
	}
	body, sum := index[:len(index)-4], binary.LittleEndian.Uint32(index[len(index)-4:])
	if base.Checksum(head, body) != sum {
		return nil, f.damaged("checksum of its index differs")
	}
	p := &packing{ends: make([]uint32, count), size: int64(binary.LittleEndian.Uint64(body[4*count:])), rest: end}
	for i := range p.ends {
		p.ends[i] = binary.LittleEndian.Uint32(body[4*i:])
	}
	return p, nil
}

// read fills b from a logical offset, which lies in the records or in the bytes after them.
func (p *packing) read(f Reader, b []byte, off int64) error {
	if off >= p.size {
		return f.read(b, off-p.size+p.rest)
	}
	if off < HeadSize || off+int64(len(b)) > p.size {
		return f.damaged("no record is at %d to %d", off, off+int64(len(b)))
	}
	for len(b) > 0 {
		i := int((off - HeadSize) / frameBytes)
		frame, err := p.frame(f, i)
		if err != nil {
			return err
		}
		n := copy(b, frame[(off-HeadSize)%frameBytes:])
		b, off = b[n:], off+int64(n)
	}
	return nil
}

// frame returns an unpacked frame, which must not be changed.
func (p *packing) frame(f Reader, i int) ([]byte, error) {
	slot := f.dir.frames.slot(f.key)
	if last := slot.Load(); last != nil && last.of == p && last.frame == i {
		return last.b, nil
	}
	begin := int64(HeadSize)
	if i > 0 {
		begin = int64(p.ends[i-1])
	}
	packed := make([]byte, int64(p.ends[i])-begin)
	if err := f.read(packed, begin); err != nil {
		return nil, err
	}
	want := int(min(frameBytes, p.size-HeadSize-int64(i)*frameBytes))
	if n, err := s2.DecodedLen(packed); err != nil || n != want {
		return nil, f.damaged("frame %d has not the length of %d", i, want)
	}
	b, err := s2.Decode(make([]byte, want), packed)
	if err != nil {
		return nil, f.damaged("frame %d: %v", i, err)
	}
	slot.Store(&decompressed{p, i, b})
	return b, nil
}

// Packer writes a packed file sequentially.
type Packer struct {
	f    *File
	raw  []byte // uncompressed bytes, less than a frame
	ends []uint32
	at   int64 // end of the written bytes
	size int64 // logical end of the records
	buf  []byte
}

// NewPacker returns a Packer that writes to the newly created file f.
func NewPacker(f *File) *Packer { return &Packer{f: f, at: HeadSize, size: HeadSize} }

// Write appends records.
func (p *Packer) Write(b []byte) error {
	p.raw, p.size = append(p.raw, b...), p.size+int64(len(b))
	done := 0
	for ; len(p.raw)-done >= frameBytes; done += frameBytes {
		p.pack(p.raw[done : done+frameBytes])
	}
	p.raw = append(p.raw[:0], p.raw[done:]...)
	return p.flush()
}

func (p *Packer) pack(frame []byte) {
	n := len(p.buf)
	p.buf = append(p.buf, make([]byte, s2.MaxEncodedLen(len(frame)))...)
	//lint:ignore SA1019 Other programs and releases read this as S2.
	p.buf = p.buf[:n+len(s2.EncodeBetter(p.buf[n:], frame))]
	p.ends = append(p.ends, uint32(p.at+int64(len(p.buf))))
}

func (p *Packer) flush() error {
	err := p.f.write(p.buf, p.at)
	p.at, p.buf = p.at+int64(len(p.buf)), p.buf[:0]
	return err
}

// Finish writes the last records, followed by rest. It returns the length of the file.
func (p *Packer) Finish(rest []byte) (int64, error) {
	if len(p.raw) > 0 {
		p.pack(p.raw)
	}
	if err := p.flush(); err != nil {
		return 0, err
	}
	le := binary.LittleEndian
	head := le.AppendUint32([]byte(packedMagic), uint32(p.at))
	head = le.AppendUint32(head, uint32(len(p.ends)))
	for _, end := range p.ends {
		p.buf = le.AppendUint32(p.buf, end)
	}
	p.buf = le.AppendUint64(p.buf, uint64(p.size))
	p.buf = le.AppendUint32(p.buf, base.Checksum(head, p.buf))
	l := &layout{packed: &packing{ends: p.ends, size: p.size, rest: p.at + int64(len(p.buf))}}
	p.buf = append(p.buf, rest...)
	if err := p.flush(); err != nil {
		return 0, err
	}
	if err := p.f.write(head, 0); err != nil {
		return 0, err
	}
	p.f.where.Store(l)
	return p.at, nil
}
