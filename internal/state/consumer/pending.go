package consumer

import (
	"encoding/binary"
	"slices"
	"sort"

	"weir/internal/base"
)

// Pending is a message that was delivered and waits for its ack.
type Pending struct {
	Seq         uint64 // stream sequence
	ConsumerSeq uint64 // of the first delivery; of the last under ack policy all
	Time        int64  // start of the ack wait, or the end of the rest; in Unix nanoseconds
	Key         Key    // set only if the consumer has keys
	Deliveries  uint32 // at least 1
	// Resting means that the last delivery has failed, and that no client has the message until it
	// is delivered again. It is recorded only for consumers with options for jobs.
	Resting bool
	// Uncounted means that a worker has put the last delivery off, so that the next one has the
	// same number.
	Uncounted bool
	// Latest is the consumer sequence of the last delivery, or 0 unless the message was ever put
	// off. Only then does the number of a delivery not tell it from earlier ones.
	Latest uint64
}

// Spans counts, for each span of stream sequences, the consumers that may have a pending message in
// it. Each stream has one Spans, so that removing a message that is not pending anywhere costs a
// single lookup.
type Spans struct{ users map[uint64]int }

// NewSpans returns an empty Spans.
func NewSpans() *Spans { return &Spans{users: map[uint64]int{}} }

// Used reports whether a consumer may wait for the ack of a message.
func (s *Spans) Used(seq uint64) bool { return s.users[chunkBase(seq)] > 0 }

func (s *Spans) add(base uint64) { s.users[base]++ }

func (s *Spans) drop(base uint64) {
	s.users[base]--
	if s.users[base] == 0 {
		delete(s.users, base)
	}
}

// chunkSpan is the number of stream sequences that share a chunk, and therefore a store key.
const chunkSpan = 64

// pendingSet holds the pending messages in order of stream sequence, in chunks of neighbouring
// sequences. A chunk is stored under one key, so a batch of deliveries or acks rewrites a few keys.
// Chunks that become empty stay until flush.
type pendingSet struct {
	shared *Spans
	chunks []*chunk // sorted by base
	head   int      // all chunks before this index are empty
	n      int
	dirty  []uint64 // bases of chunks that changed since the last flush
}

type chunk struct {
	base    uint64    // first sequence of the span, a multiple of chunkSpan
	entries []Pending // sorted by Seq
	dirty   bool
	stored  bool // the chunk's key exists in the store
}

func chunkBase(seq uint64) uint64 { return seq - seq%chunkSpan }

// position returns the index at which the chunk with base b is or would be inserted, and whether it
// exists.
func (s *pendingSet) position(b uint64) (int, bool) {
	if last := len(s.chunks) - 1; last >= 0 && s.chunks[last].base == b {
		return last, true
	}
	if s.head < len(s.chunks) && s.chunks[s.head].base == b { // acks mostly come in order
		return s.head, true
	}
	i := sort.Search(len(s.chunks), func(i int) bool { return s.chunks[i].base >= b })
	return i, i < len(s.chunks) && s.chunks[i].base == b
}

func (c *chunk) find(seq uint64) (int, bool) {
	if len(c.entries) > 0 && c.entries[0].Seq >= seq {
		return 0, c.entries[0].Seq == seq
	}
	for i := len(c.entries) - 1; i >= 0; i-- {
		if c.entries[i].Seq <= seq {
			if c.entries[i].Seq == seq {
				return i, true
			}
			return i + 1, false
		}
	}
	return 0, false
}

func (s *pendingSet) get(seq uint64) *Pending {
	if s.n == 0 {
		return nil
	}
	i, ok := s.position(chunkBase(seq))
	if !ok {
		return nil
	}
	j, ok := s.chunks[i].find(seq)
	if !ok {
		return nil
	}
	return &s.chunks[i].entries[j]
}

// touch is like get, but marks the entry as changed.
func (s *pendingSet) touch(seq uint64) *Pending {
	p := s.get(seq)
	if p != nil {
		i, _ := s.position(chunkBase(seq))
		s.mark(s.chunks[i])
	}
	return p
}

func (s *pendingSet) mark(c *chunk) {
	if !c.dirty {
		c.dirty = true
		s.dirty = append(s.dirty, c.base)
	}
}

// put adds p or replaces the entry of its sequence.
func (s *pendingSet) put(p Pending) {
	b := chunkBase(p.Seq)
	i, ok := s.position(b)
	if !ok {
		s.chunks = slices.Insert(s.chunks, i, &chunk{base: b})
		s.shared.add(b)
	}
	s.head = min(s.head, i)
	c := s.chunks[i]
	s.mark(c)
	j, ok := c.find(p.Seq)
	if ok {
		c.entries[j] = p
		return
	}
	if n := len(c.entries); n == cap(c.entries) { // most chunks hold one message, or nearly all
		room := min(3*n, chunkSpan-n) + 1
		if n == 1 && c.entries[0].Seq+1 == p.Seq { // a run, which will probably fill the chunk
			room = int(b + chunkSpan - p.Seq)
		}
		c.entries = slices.Grow(c.entries, room)
	}
	c.entries = slices.Insert(c.entries, j, p)
	s.n++
}

func (s *pendingSet) remove(seq uint64) (Pending, bool) {
	i, ok := s.position(chunkBase(seq))
	if !ok {
		return Pending{}, false
	}
	c := s.chunks[i]
	j, ok := c.find(seq)
	if !ok {
		return Pending{}, false
	}
	p := c.entries[j]
	if j == 0 && len(c.entries) > 1 {
		c.entries = c.entries[1:]
	} else {
		c.entries = slices.Delete(c.entries, j, j+1)
	}
	s.mark(c)
	s.n--
	return p, true
}

// first returns the entry with the lowest sequence, or nil if the set is empty.
func (s *pendingSet) first() *Pending {
	if s.n == 0 {
		return nil
	}
	for len(s.chunks[s.head].entries) == 0 {
		s.head++
	}
	return &s.chunks[s.head].entries[0]
}

// removeBelow removes the entries with a sequence less than below, and calls visit for each.
func (s *pendingSet) removeBelow(below uint64, visit func(Pending)) {
	for p := s.first(); p != nil && p.Seq < below; p = s.first() {
		removed, _ := s.remove(p.Seq)
		visit(removed)
	}
}

// ascend visits the entries from a sequence on until visit returns false.
func (s *pendingSet) ascend(from uint64, visit func(Pending) bool) {
	i, _ := s.position(chunkBase(from))
	for _, c := range s.chunks[i:] {
		for _, p := range c.entries {
			if p.Seq >= from && !visit(p) {
				return
			}
		}
	}
}

// flush calls save for every changed chunk, with nil entries for an empty chunk, and then drops the
// empty chunks.
func (s *pendingSet) flush(save func(base uint64, entries []Pending)) {
	var emptied []int
	for _, b := range s.dirty {
		i, ok := s.position(b)
		base.Assert(ok, "dirty chunk %d is not in the set", b)
		c := s.chunks[i]
		c.dirty = false
		if len(c.entries) > 0 {
			c.stored = true
			save(b, c.entries)
			continue
		}
		emptied = append(emptied, i)
		if c.stored {
			save(b, nil)
		}
	}
	s.dirty = s.dirty[:0]
	if len(emptied) == 0 {
		return
	}
	for _, i := range emptied {
		s.shared.drop(s.chunks[i].base)
		s.chunks[i] = nil
	}
	// A million retries may be in a million chunks, so the others are not visited.
	from := slices.Min(emptied)
	kept := slices.DeleteFunc(s.chunks[from:], func(c *chunk) bool { return c == nil })
	s.chunks, s.head = s.chunks[:from+len(kept)], 0
}

// pendingSize is roughly the most bytes that one encoded entry of a chunk takes, including its key.
const pendingSize = 24

// appendChunk encodes entries: count, then per entry offset in the chunk, consumer sequence, time
// (first absolute, then differences) and deliveries. The offset also has the flags below.
func appendChunk(dst []byte, b uint64, entries []Pending) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(entries)))
	last := int64(0)
	for _, p := range entries {
		offset := p.Seq - b
		if p.Resting {
			offset |= restingFlag
		}
		if p.Latest != 0 {
			offset |= putOffFlag
		}
		dst = binary.AppendUvarint(dst, offset)
		dst = binary.AppendUvarint(dst, p.ConsumerSeq)
		dst = binary.AppendVarint(dst, p.Time-last)
		dst = binary.AppendUvarint(dst, uint64(p.Deliveries))
		if p.Latest != 0 {
			dst = base.AppendBool(binary.AppendUvarint(dst, p.Latest), p.Uncounted)
		}
		last = p.Time
	}
	return dst
}

const (
	restingFlag = chunkSpan
	putOffFlag  = 2 * chunkSpan // the entry ends with Latest and Uncounted
)

// appendKeys adds the keys of entries to their chunk, for a consumer that has keys.
func appendKeys(dst []byte, entries []Pending) []byte {
	for _, p := range entries {
		dst = p.Key.append(dst)
	}
	return dst
}

// decodeChunk reads what appendChunk wrote, and with keys what appendKeys added.
func decodeChunk(b uint64, value []byte, keys keySize) (*chunk, error) {
	r := base.Decoder{Rest: value}
	n := r.Uvarint()
	if n == 0 || n > chunkSpan {
		return nil, base.Corruptf("pending chunk of %d entries", n)
	}
	c := &chunk{base: b, stored: true, entries: make([]Pending, n)}
	time := int64(0)
	for i := range c.entries {
		offset, consumerSeq := r.Uvarint(), r.Uvarint()
		time += r.Varint()
		c.entries[i] = Pending{Seq: b + offset%chunkSpan, ConsumerSeq: consumerSeq, Time: time, Deliveries: uint32(r.Uvarint()), Resting: offset&restingFlag != 0}
		if offset&putOffFlag != 0 {
			c.entries[i].Latest, c.entries[i].Uncounted = r.Uvarint(), r.Byte() == 1
		}
		if offset >= 2*putOffFlag || (i > 0 && c.entries[i-1].Seq >= c.entries[i].Seq) {
			return nil, base.Corruptf("pending chunk out of order")
		}
	}
	for i := range c.entries {
		c.entries[i].Key = keys.decode(&r)
	}
	if !r.Done() {
		return nil, base.Corruptf("pending chunk of %d bytes", len(value))
	}
	return c, nil
}
