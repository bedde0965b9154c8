package msgstore

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
)

// inventory is what a receiver tells the sender at the start of a round. Its size is bounded,
// however large the store is.
type inventory struct {
	// The receiver's store has the messages up to the sequence after, and its staging those up to
	// last.
	after, last uint64
	erasedUpTo  uint64 // see stagingRecord
	spans       []span
	keys        keyRanges
}

// span counts the messages after the previous span, up to the sequence last. Within one history,
// messages are only deleted from a span. So a sender with the same count has the same messages.
type span struct{ last, messages uint64 }

// maxSpans bounds the spans of one store.
const maxSpans = 4096

// spans describes the committed messages from the descriptors of their segments alone.
func (s *Store) spans() (list []span) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	each := len(s.segs)/maxSpans + 1
	for i, g := range s.segs {
		if i%each == 0 {
			list = append(list, span{})
		}
		list[i/each] = span{g.last, list[i/each].messages + uint64(g.live())}
	}
	return append(list, span{last: s.committed.state.LastSeq})
}

// keyRanges divides all replicated keys into ranges, each with a digest of its keys and values. The
// first range begins with the empty key.
type keyRanges struct {
	salt uint64 // random, so that no user can choose keys whose digests cancel out
	list []keyRange
}

type keyRange struct {
	first  []byte
	digest uint64 // the sum of keyRanges.digest over its keys
}

const (
	// keysPerRange is the size of the ranges, unless they would take more than maxRangeBytes.
	keysPerRange  = 8
	maxRangeBytes = 2 << 20
	rangeOverhead = 9 // bytes of an encoded range beside its first key
)

func newKeyRanges() *keyRanges {
	return &keyRanges{salt: digest([]byte(rand.Text())), list: []keyRange{{}}}
}

func digest(b []byte) uint64 {
	sum := sha256.Sum256(b)
	return binary.LittleEndian.Uint64(sum[:])
}

func (k *keyRanges) digest(key, value []byte) uint64 {
	var buf [256]byte
	return digest(append(appendBytes(binary.LittleEndian.AppendUint64(buf[:0], k.salt), key), value...))
}

// describe fills new ranges with the committed keys of a store.
func (k *keyRanges) describe(s *Store) error {
	if err := s.writeDeferred(); err != nil {
		return err
	}
	var previous []byte
	each, filled, size := keysPerRange, 0, 0
	return scanUser(s.db.p, s.number, nil, func(key, value []byte) bool {
		if filled >= each {
			common := 0
			for common < len(previous) && previous[common] == key[common] {
				common++
			}
			k.list = append(k.list, keyRange{first: bytes.Clone(key[:common+1])})
			filled, size = 0, size+common+1+rangeOverhead
		}
		if size > maxRangeBytes {
			each, size = 2*each, k.halve()
		}
		k.list[len(k.list)-1].digest += k.digest(key, value)
		previous = append(previous[:0], key...)
		filled++
		return true
	})
}

// halve joins the ranges in pairs, and returns their encoded size.
func (k *keyRanges) halve() (size int) {
	for i, r := range k.list {
		if i%2 == 0 {
			k.list[i/2] = r
			size += len(r.first) + rangeOverhead
		} else {
			k.list[i/2].digest += r.digest
		}
	}
	k.list = k.list[:(len(k.list)+1)/2]
	return size
}

// scan visits the keys of a snapshot, each with its range.
func (k *keyRanges) scan(i *Snapshot, visit func(r *keyRange, key, value []byte) bool) error {
	rest := k.list
	return i.ScanKeys(nil, func(key, value []byte) bool {
		for len(rest) > 1 && bytes.Compare(rest[1].first, key) <= 0 {
			rest = rest[1:]
		}
		return visit(&rest[0], key, value)
	})
}

func (v *inventory) encode() []byte {
	b := appendUints([]byte{metaVersion}, v.after, v.last, v.erasedUpTo, v.keys.salt, uint64(len(v.spans)))
	for _, s := range v.spans {
		b = appendUints(b, s.last, s.messages)
	}
	for _, r := range v.keys.list {
		b = binary.LittleEndian.AppendUint64(appendBytes(b, r.first), r.digest)
	}
	return b
}

// errBadInventory is no corruption error, because nothing is wrong with the store that reads it.
var errBadInventory = errors.New("the receiver's description of its store does not decode")

func decodeInventory(b []byte) (*inventory, error) {
	d := decodeRecord(b)
	v := &inventory{after: d.Uvarint(), last: d.Uvarint(), erasedUpTo: d.Uvarint(), keys: keyRanges{salt: d.Uvarint()}}
	for n := d.Uvarint(); n > 0 && !d.Bad; n-- {
		v.spans = append(v.spans, span{d.Uvarint(), d.Uvarint()})
	}
	for len(d.Rest) > 0 && !d.Bad {
		first, sum := d.Block(), d.Bytes(8)
		if !d.Bad {
			v.keys.list = append(v.keys.list, keyRange{first, binary.LittleEndian.Uint64(sum)})
		}
	}
	if d.Bad || len(v.keys.list) == 0 {
		return nil, errBadInventory
	}
	return v, nil
}
