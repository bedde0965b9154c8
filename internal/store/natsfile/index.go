package natsfile

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"weir/internal/base"
)

// Index holds the deleted messages according to the indexes of a stream. The index of all blocks,
// index.db, has these fields, which are varints unless noted otherwise:
//
//	11, version          a byte each
//	messages, bytes
//	first sequence, time; last sequence, time    times are signed
//	subjects             their number; for each its length and itself, its messages, their first block and, from version 4 on or
//	                     with several messages, the last one
//	blocks               their number; for each its own, bytes, first sequence, time, last sequence, time, number of deleted
//	                     messages, from version 2 on that of messages with a time to live, from version 3 on that of
//	                     schedules, and the deleted sequences, see SeqSet
//	last block, and the checksum of the last record there when the index was written (8 bytes)
//	checksum             8 bytes, over all before it
//
// Servers write the index only occasionally, so it may not match the blocks. It is valid if the
// blocks contain the record that it names. Deletions after that record have their own records. If
// that record is missing, only the blocks count, and limits take effect again when the messages are
// restored. nats-server does the same.
type Index struct {
	// Last is the stream's last sequence, and Time is the time of that message in Unix nanoseconds.
	// They are 0 if unknown.
	Last uint64
	Time int64
	// Messages is the number of messages and Bytes is their size. The indexes of single blocks do
	// not provide them.
	Messages, Bytes uint64

	blocks  map[uint64]Span // nil before an index was read
	deleted SeqSet
	of      struct { // the last record that the index covers
		block uint64
		sum   Checksum
	}
	holds bool

	// block and sum identify the last record that was read.
	block uint64
	sum   Checksum
}

// Span is an inclusive range of sequences. It is empty if First is greater than Last.
type Span struct{ First, Last uint64 }

const (
	indexMagic   = 11
	indexVersion = 4 // the newest known version
	maxBlocks    = 1 << 20
)

// Begin must be called at the start of each block, and Pass for each of its records.
func (x *Index) Begin(block uint64) {
	x.block, x.sum = block, Checksum{}
	x.match()
}

func (x *Index) Pass(sum Checksum) {
	x.sum = sum
	x.match()
}

func (x *Index) match() {
	if x.blocks != nil && x.block == x.of.block && x.sum == x.of.sum {
		x.holds = true
	}
}

// Holds reports whether the index is valid for the blocks.
func (x *Index) Holds() bool { return x.holds }

// End returns the block and checksum of the last record that the index covers.
func (x *Index) End() (block uint64, sum Checksum) { return x.of.block, x.of.sum }

// Blocks returns the range of sequences of each block, according to the index.
func (x *Index) Blocks() map[uint64]Span { return x.blocks }

// Gone reports whether a message is deleted.
func (x *Index) Gone(block, seq uint64) bool {
	if !x.holds || seq > x.Last {
		return false
	}
	span, listed := x.blocks[block]
	return !listed || seq < span.First || x.deleted.Has(seq)
}

// Deleted reports whether the index lists a message as deleted, whatever block it was in.
func (x *Index) Deleted(seq uint64) bool { return x.holds && x.deleted.Has(seq) }

// Read reads index.db.
func (x *Index) Read(r io.Reader, size int64, stream string) error {
	if x.blocks != nil || size < int64(len(Checksum{})) {
		return errors.New("it is out of place")
	}
	hash := NewSum(stream)
	if err := x.Decode(io.TeeReader(io.LimitReader(r, size-int64(len(Checksum{}))), hash)); err != nil {
		return err
	}
	var sum Checksum
	if _, err := io.ReadFull(r, sum[:]); err != nil {
		return err
	}
	if Checksum(hash.Sum(nil)) != sum {
		return ErrSum
	}
	return nil
}

// Decode reads index.db without its checksum.
func (x *Index) Decode(r io.Reader) error {
	in := fields{Reader: bufio.NewReader(r)}
	if err := x.decode(&in); err != nil {
		return err
	}
	if _, err := in.Discard(1); !errors.Is(err, io.EOF) {
		return errors.New("there is more than there should be")
	}
	x.match()
	return nil
}

func (x *Index) decode(in *fields) error {
	magic, version := in.uvarint(), in.uvarint()
	if in.err == nil && (magic != indexMagic || version < 1 || version > indexVersion) {
		return fmt.Errorf("it is of kind %d, version %d, which is not supported", magic, version)
	}
	x.Messages, x.Bytes = in.uvarint(), in.uvarint()
	in.skip(2) // first sequence and time
	x.Last, x.Time = in.uvarint(), in.varint()
	for n := in.uvarint(); n > 0 && in.err == nil; n-- {
		in.discard(in.uvarint())
		several := in.uvarint() > 1
		in.skip(1)
		if several || version >= 4 {
			in.skip(1)
		}
	}
	blocks := in.uvarint()
	if blocks > maxBlocks {
		return fmt.Errorf("it speaks of %d blocks", blocks)
	}
	x.blocks = make(map[uint64]Span)
	for ; blocks > 0 && in.err == nil; blocks-- {
		if err := x.decodeBlock(in, version); err != nil {
			return err
		}
	}
	x.of.block = in.uvarint()
	in.read(x.of.sum[:])
	return in.err
}

func (x *Index) decodeBlock(in *fields, version uint64) error {
	number := in.uvarint()
	in.skip(1)
	first := in.uvarint()
	in.skip(1)
	x.blocks[number] = Span{first, in.uvarint()}
	in.skip(1)
	deleted := in.uvarint()
	in.skip(int(min(version, 3)) - 1)
	if deleted == 0 {
		return in.err
	}
	return x.deleted.read(in)
}

// ReadBlock reads the index of one block, which nats-server before 2.10 keeps for each block:
//
//	22, 1                a byte each
//	messages, bytes; first sequence, time; last sequence, time
//	deleted messages     their number
//	checksum             8 bytes, of the last record
//	the deleted sequences, beyond the first one
//
// The server writes it for a backup, and otherwise only occasionally. It is valid if fits accepts
// its checksum. A caller that cannot check the checksum accepts any.
func (x *Index) ReadBlock(r io.Reader, number uint64, fits func(Checksum) bool) error {
	in := fields{Reader: bufio.NewReader(r)}
	magic, version := in.uvarint(), in.uvarint()
	if in.err == nil && (magic != fileMagic || version != 1) {
		return fmt.Errorf("it is of kind %d, version %d, which is not supported", magic, version)
	}
	in.skip(2)
	first := in.uvarint()
	in.skip(1)
	last, time := in.uvarint(), in.varint()
	deleted := in.uvarint()
	var sum Checksum
	in.read(sum[:])
	if in.err == nil && !fits(sum) {
		return errOutdated
	}
	for ; deleted > 0 && in.err == nil; deleted-- {
		if err := x.deleted.Add(first + in.uvarint()); err != nil {
			return err
		}
	}
	if in.err != nil {
		return in.err
	}
	return x.addBlock(number, Span{first, last}, time)
}

var errOutdated = errors.New("it is older than the block")

// Trust makes all records of a block count. It is for a block without its own index when other
// blocks have one.
func (x *Index) Trust(number uint64) error { return x.addBlock(number, Span{1, 0}, 0) }

// addBlock notes a block with an index of its own.
func (x *Index) addBlock(number uint64, of Span, time int64) error {
	if of.Last >= x.Last {
		x.Last, x.Time = of.Last, time
	}
	if len(x.blocks) >= maxBlocks {
		return errors.New("there are too many blocks")
	}
	base.Put(&x.blocks, number, of)
	x.holds = true
	return nil
}

// fields reads numbers. After an error, all further numbers are 0.
type fields struct {
	*bufio.Reader
	err error
}

func (f *fields) uvarint() (v uint64) {
	if f.err == nil {
		v, f.err = binary.ReadUvarint(f)
	}
	return v
}

func (f *fields) varint() (v int64) {
	if f.err == nil {
		v, f.err = binary.ReadVarint(f)
	}
	return v
}

func (f *fields) skip(n int) {
	for range n {
		f.uvarint()
	}
}

func (f *fields) discard(n uint64) {
	if f.err == nil {
		_, f.err = io.CopyN(io.Discard, f, int64(min(n, 1<<62)))
	}
}

func (f *fields) read(p []byte) {
	if f.err == nil {
		_, f.err = io.ReadFull(f, p)
	}
}

// fileMagic begins the files of consumers and, before 2.10, of indexes.
const fileMagic = 22
