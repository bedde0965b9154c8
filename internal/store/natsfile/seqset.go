package natsfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
)

// SeqSet is a set of sequences.
type SeqSet struct {
	parts map[uint64]*seqPart // by the sequence divided by seqsInPart
}

const (
	seqsInPart = 2048
	maxParts   = 1 << 20
)

type seqPart [seqsInPart / 64]uint64

func (s *SeqSet) Has(seq uint64) bool {
	p := s.parts[seq/seqsInPart]
	return p != nil && p[seq%seqsInPart/64]>>(seq%64)&1 != 0
}

func (s *SeqSet) Add(seq uint64) error {
	p := s.parts[seq/seqsInPart]
	if p == nil {
		if len(s.parts) >= maxParts {
			return errors.New("too many messages are deleted")
		}
		if s.parts == nil {
			s.parts = make(map[uint64]*seqPart)
		}
		p = new(seqPart)
		s.parts[seq/seqsInPart] = p
	}
	p[seq%seqsInPart/64] |= 1 << (seq % 64)
	return nil
}

// read adds a set of an index:
//
//	22, 2       a byte each
//	nodes       their number, 4 bytes, little endian, as the rest
//	sequences   their number, 4 bytes
//	for each node its first sequence (8 bytes), 2048 bits of which each is a sequence, and two bytes without a meaning here
func (s *SeqSet) read(in *fields) error {
	var head [10]byte
	in.read(head[:])
	if in.err != nil {
		return in.err
	}
	if head[0] != fileMagic || head[1] != 2 {
		return fmt.Errorf("it has a set of kind %d, version %d, which is not supported", head[0], head[1])
	}
	var node [8 + seqsInPart/8 + 2]byte
	for n := binary.LittleEndian.Uint32(head[2:]); n > 0; n-- {
		in.read(node[:])
		if in.err != nil {
			return in.err
		}
		first := binary.LittleEndian.Uint64(node[:])
		for i := range seqsInPart / 64 {
			for word := binary.LittleEndian.Uint64(node[8+8*i:]); word != 0; word &= word - 1 {
				if err := s.Add(first + uint64(64*i+bits.TrailingZeros64(word))); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
