package msgstore

import (
	"encoding/binary"

	"weir/internal/base"
)

// The subject of an open message is stored only in its head. If that is damaged, the area cannot be
// rebuilt. So a store that seals late writes a copy of the subjects of each chunk, as one key. It
// is read only in place of a damaged head, and deleted when the chunk is sealed or gone.
//
// For each message a copy has the distance from the previous sequence, how many bytes the subject
// shares with the previous one, and the rest of the subject. It may list deleted messages, too.
type subjectCopies struct {
	stored []uint64 // the chunks that have a copy in Pebble, ascending

	// value is the copy that is being made, or empty. seq and subject are of its last message.
	value   []byte
	seq     uint64
	subject string
}

func (c *subjectCopies) add(seq uint64, subj string) {
	if len(c.value) == 0 {
		c.value = append(c.value, metaVersion)
		c.seq = chunkOf(seq) << chunkBits
		c.subject = ""
	}
	shared := sharedLength(subj, c.subject)
	c.value = binary.AppendVarint(c.value, int64(seq-c.seq))
	c.value = binary.AppendUvarint(c.value, uint64(shared))
	c.value = base.AppendBlock(c.value, subj[shared:])
	c.seq = seq
	c.subject = subj
}

// begin adds the open messages of one chunk, up to the sequence last.
func (c *subjectCopies) begin(area *openArea, last uint64) {
	for _, e := range area.queue {
		seqs := upTo(e.open(), last)
		for i := len(seqs) - 1; i >= 0 && chunkOf(seqs[i]) == chunkOf(last); i-- {
			c.add(seqs[i], e.subject)
		}
	}
}

// copySubjects adds the messages of a Commit to the copies. It needs no lock.
func (s *Store) copySubjects(b batch) {
	c := &s.copies
	isNeeded := s.isLate() && !s.db.opts.Memory
	if len(c.value) == 0 && isNeeded && len(s.appended) > 0 {
		c.begin(s.area, s.committed.state.LastSeq)
	}
	for _, m := range s.appended {
		if chunk := chunkOf(c.seq); len(c.value) > 0 && chunk != chunkOf(m.seq) {
			if isNeeded {
				b.set(appendUintKey(nil, s.number, kindCopy, chunk), c.value)
				c.stored = append(c.stored, chunk)
			}
			c.value = c.value[:0]
		}
		// A copy that has begun goes on to the end of its chunk, because begin visits all entries.
		if isNeeded || len(c.value) > 0 {
			c.add(m.seq, m.entry.subject)
		}
	}
}

// dropCopies deletes the copies of chunks without open messages.
func (s *Store) dropCopies(b batch) {
	c := &s.copies
	for len(c.stored) > 0 && endOf(c.stored[0]) <= max(s.area.base, s.cur.state.FirstSeq) {
		b.delete(appendUintKey(nil, s.number, kindCopy, c.stored[0]))
		c.stored = c.stored[1:]
	}
}

// loadCopies finds the copies of a store that is being opened.
func (s *Store) loadCopies() error {
	s.copies.stored = nil
	if !s.committed.isBehind() {
		return nil
	}
	prefix := appendPrefix(nil, s.number, kindCopy)
	return scan(s.db.p, prefix, func(key, _ []byte) (bool, error) {
		chunk, _ := uintOfKey(prefix, key)
		s.copies.stored = append(s.copies.stored, chunk)
		return true, nil
	})
}

// copiedSubjects returns the subjects that the copy of a chunk has, by sequence.
func (s *Store) copiedSubjects(chunk uint64) (map[uint64]string, error) {
	subjects := map[uint64]string{}
	value, err := s.db.get(appendUintKey(nil, s.number, kindCopy, chunk))
	if value == nil {
		return subjects, err
	}
	d := decodeRecord(value)
	seq := chunk << chunkBits
	subj := ""
	for len(d.Rest) > 0 {
		seq += uint64(d.Varint())
		shared := d.Uvarint()
		if shared > uint64(len(subj)) {
			d.Fail()
			break
		}
		subj = subj[:shared] + string(d.Block())
		subjects[seq] = subj
	}
	if d.Bad {
		return nil, base.Corruptf("the copy of the subjects of chunk %d does not decode", chunk)
	}
	return subjects, nil
}
