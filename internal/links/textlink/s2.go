package textlink

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"sync"

	"github.com/klauspost/compress/s2"

	"weir/internal/base"
)

// blockSize is the size of an S2 block. It equals the size of a send queue's largest buffers.
const blockSize = base.LargeBuffer

// encoder writes S2 streams of one level.
type encoder struct {
	out bytes.Buffer
	s2  *s2.Writer
}

var encoders = map[string]*sync.Pool{
	CompressionUncompressed: encodersOf(s2.WriterUncompressed()),
	CompressionFast:         encodersOf(),
	CompressionBetter:       encodersOf(s2.WriterBetterCompression()),
	CompressionBest:         encodersOf(s2.WriterBestCompression()),
}

func encodersOf(level ...s2.WriterOption) *sync.Pool {
	options := append(level, s2.WriterConcurrency(1), s2.WriterFlushOnWrite(), s2.WriterBlockSize(blockSize))
	return &sync.Pool{New: func() any { return &encoder{s2: s2.NewWriter(nil, options...)} }}
}

// encode compresses at most blockSize bytes into one stream. The result is valid until the next
// call.
func (e *encoder) encode(b []byte) []byte {
	e.out.Reset()
	e.s2.Reset(&e.out)
	e.s2.Write(b) // to memory
	return e.out.Bytes()
}

// decoder reads consecutive S2 streams as one stream. It holds memory for a block only while a part
// of that block is unread.
type decoder struct {
	from  *bufio.Reader
	block []byte // the decoded block
	left  []byte // the unread part of block
}

// These are the kinds of chunks in a stream. The kinds between chunkPlain and chunkSkipped are
// reserved.
const (
	chunkCompressed = 0x00
	chunkPlain      = 0x01
	chunkSkipped    = 0x80
)

const (
	headSize     = 4 // kind and length
	checksumSize = 4
	// longestBlock is the largest block size that S2 allows.
	longestBlock = 4 << 20
)

func (d *decoder) Read(b []byte) (int, error) {
	for len(d.left) == 0 {
		if n, err := d.next(b); n > 0 || err != nil {
			return n, err
		}
	}
	n := copy(b, d.left)
	d.left = d.left[n:]
	if len(d.left) == 0 {
		base.FreeBuffer(d.block)
		d.block = nil
	}
	return n, nil
}

// next decodes one chunk into b if it fits, and otherwise into d.block.
func (d *decoder) next(b []byte) (int, error) {
	head, err := d.from.Peek(headSize)
	if err != nil {
		return 0, err
	}
	kind, size := head[0], int(head[1])|int(head[2])<<8|int(head[3])<<16
	d.from.Discard(headSize)
	if kind >= chunkSkipped { // this includes the chunk that begins a stream
		_, err := d.from.Discard(size)
		return 0, err
	}
	size -= checksumSize
	if kind > chunkPlain || size < 0 || size > s2.MaxEncodedLen(longestBlock) {
		return 0, s2.ErrCorrupt
	}
	if head, err = d.from.Peek(checksumSize); err != nil {
		return 0, err
	}
	want := binary.LittleEndian.Uint32(head)
	d.from.Discard(checksumSize)
	var block []byte
	if kind == chunkPlain {
		block = d.room(b, size)
		_, err = io.ReadFull(d.from, block)
	} else {
		block, err = d.decompress(b, size)
	}
	switch {
	case err != nil:
		return 0, err
	case checksum(block) != want:
		return 0, s2.ErrCRC
	case d.block == nil:
		return len(block), nil
	}
	d.left = block
	return 0, nil
}

// room returns size bytes of b, or a new d.block if b is too short.
func (d *decoder) room(b []byte, size int) []byte {
	if size <= len(b) {
		return b[:size]
	}
	d.block = base.NewBuffer(size, true)[:size]
	return d.block
}

func (d *decoder) decompress(b []byte, size int) ([]byte, error) {
	chunk := base.NewBuffer(size, true)[:size]
	defer base.FreeBuffer(chunk)
	if _, err := io.ReadFull(d.from, chunk); err != nil {
		return nil, err
	}
	size, err := s2.DecodedLen(chunk)
	if err != nil || size > longestBlock {
		return nil, s2.ErrCorrupt
	}
	return s2.Decode(d.room(b, size), chunk)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the masked CRC that a chunk carries for its content.
func checksum(b []byte) uint32 {
	c := crc32.Update(0, castagnoli, b)
	return c>>15 | c<<17 + 0xa282ead8
}
