package natsfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"hash"
	"io"
	"math"
	"strconv"

	"weir/internal/state/msg"
)

// BlockReader reads a block, which is a file of messages. A block consists of records, with
// integers in little endian:
//
//	length of the record  4 bytes; the highest bit says that there is a header
//	sequence              8 bytes; the highest bit says that the message was erased, the next one that the record only
//	                      tells of a deletion, which may be of a message in another block
//	time                  8 bytes, unix ns
//	length of the subject 2 bytes
//	subject
//	length of the header  4 bytes, if there is one
//	header, data
//	checksum              8 bytes, over sequence, time, subject, header and data
//
// Messages may be deleted without a trace in the blocks.
type BlockReader struct {
	Number uint64
	in     *bufio.Reader
	left   int64 // unread bytes
	hash   hash.Hash64
	body   bytes.Buffer
}

// Kind is what a record is.
type Kind int

// An Erased record means that its sequence has no message. A Tombstone means that the message with
// its sequence was deleted.
const (
	Message Kind = iota
	Erased
	Tombstone
)

// Record is a record of a block.
type Record struct {
	msg.Message
	Kind Kind
	Sum  Checksum
}

// These limit how much of a record is kept in memory.
const (
	MaxHeader = math.MaxUint16
	MaxData   = 64 << 20
)

const (
	recordHead = 4 + 8 + 8 + 2
	headerBit  = 1 << 31
	erasedBit  = 1 << 63
	deletedBit = 1 << 62
)

// BlockNumber reads the number in a block's name.
func BlockNumber(text string) (uint64, error) { return strconv.ParseUint(text, 10, 32) }

// NewBlockReader returns a reader for the block with the given number and size in bytes.
func NewBlockReader(r io.Reader, size int64, stream string, number uint64) *BlockReader {
	return &BlockReader{
		Number: number, in: bufio.NewReaderSize(r, 64<<10), left: size, hash: NewSum(stream + "-" + strconv.FormatUint(number, 10)),
	}
}

// Left returns the number of unread bytes.
func (b *BlockReader) Left() int64 { return b.left }

// RecordError is the error of a damaged record. The following records can still be read.
type RecordError struct{ error }

func (e RecordError) Unwrap() error { return e.error }

// Next reads the next record into m, which is valid until the next call; false at the end. After an
// error other than RecordError nothing more can be read.
func (b *BlockReader) Next(m *Record) (bool, error) {
	if b.left == 0 {
		return false, nil
	}
	if b.left < recordHead+int64(len(m.Sum)) {
		return false, fmt.Errorf("%d bytes are too few for a message", b.left)
	}
	var head [recordHead]byte
	if _, err := io.ReadFull(b.in, head[:]); err != nil {
		return false, err
	}
	length, seq := binary.LittleEndian.Uint32(head[:]), binary.LittleEndian.Uint64(head[4:])
	subject := int64(binary.LittleEndian.Uint16(head[20:]))
	size := int64(length &^ headerBit)
	body := size - recordHead - int64(len(m.Sum))
	if size > b.left || body < subject || body > math.MaxUint16+4+MaxHeader+MaxData {
		return false, fmt.Errorf("message %d has %d bytes, %d of them in its subject", seq&^(erasedBit|deletedBit), size, subject)
	}
	b.body.Reset()
	if _, err := io.CopyN(&b.body, b.in, body); err != nil {
		return false, err
	}
	if _, err := io.ReadFull(b.in, m.Sum[:]); err != nil {
		return false, err
	}
	b.left -= size
	m.Message = msg.Message{Seq: seq &^ (erasedBit | deletedBit), Time: int64(binary.LittleEndian.Uint64(head[12:]))}
	if err := m.split(b.body.Bytes(), subject, length&headerBit != 0); err != nil {
		return false, err
	}
	b.hash.Reset()
	for _, part := range [...][]byte{head[4:20], b.body.Bytes()[:subject], m.Header, m.Data} {
		b.hash.Write(part)
	}
	var sum Checksum
	b.hash.Sum(sum[:0])
	if sum != m.Sum {
		return false, RecordError{fmt.Errorf("message %d: %w", m.Seq, ErrSum)}
	}
	switch {
	case seq&deletedBit != 0:
		m.Kind = Tombstone
	case seq&erasedBit != 0:
		m.Kind = Erased
	default:
		m.Kind = Message
	}
	return true, nil
}

// split takes subject, header and data out of a record.
func (m *Record) split(body []byte, subject int64, header bool) error {
	m.Subject, m.Data = string(body[:subject]), body[subject:]
	if !header {
		return nil
	}
	if len(m.Data) >= 4 {
		if n := uint64(binary.LittleEndian.Uint32(m.Data)); n <= uint64(len(m.Data)-4) {
			m.Header, m.Data = m.Data[4:4+n:4+n], m.Data[4+n:]
			return nil
		}
	}
	return RecordError{fmt.Errorf("message %d has a header that is longer than itself", m.Seq)}
}
