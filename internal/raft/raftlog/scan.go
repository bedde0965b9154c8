package raftlog

import (
	"encoding/binary"
	"fmt"
	"math"

	"weir/internal/base"
)

// scanner reads the files of a log in order; doc.go has the rules. It holds the records that follow
// damage within an epoch in "limbo", until a later epoch proves that this epoch has reached the
// disk. It does the same for the records that follow a reference to a payload. If records are still
// in limbo at the end, those from the first damage on are a torn tail.
type scanner struct {
	log    *Log
	states map[groupKey]*replicaState
	// firstFile and firstEpoch are the first file and epoch that were seen. epoch is the epoch of
	// the last accepted record. accounted is the last epoch that was seen or that a hole accounts
	// for.
	firstFile, firstEpoch, epoch, accounted uint64
	// seg and end are where the last accepted record ends. begin is where its epoch begins.
	seg        *segment
	begin, end int64
	// data is the content of seg.
	data *fileData
	// low is the number of the oldest file that is needed.
	low uint64

	limbo limbo
	holes []hole
	// lostFiles are the completely unreadable files since the last record.
	lostFiles hole
}

// limbo has the records after damage, or after a reference to a payload, in an epoch that may be
// the last.
type limbo struct {
	// epoch is 0 if no records are in limbo.
	epoch uint64
	// seg and at are where the damage begins.
	seg   *segment
	at    int64
	items []limboItem
}

// limboItem is a record, a damaged record (body nil), or a hole (header zero).
type limboItem struct {
	header header
	body   []byte
}

// hole is an unreadable part of the log. Records of the epochs in [next, last], in the files
// [firstFile, lastFile], may be lost. The directories of those epochs or files show whose records
// they were.
type hole struct {
	next, last          uint64
	firstFile, lastFile uint64
}

// scanFile processes the records of one file.
func (s *scanner) scanFile(seg *segment, data *fileData) error {
	at := int64(dataStart)
	for at < data.end() {
		h, ok := parseHeader(data.b[at:], seg.stamp, at)
		intact := ok
		if !ok {
			h, ok = parseFlippedHeader(data.b[at:], seg.stamp, at)
		}
		if !ok || h.epoch < s.now() {
			if h, ok = s.resync(seg, data, at+recordAlign); !ok {
				return nil
			}
			if err := s.takeHole(seg, at, &h); err != nil {
				return err
			}
			at = h.at
			continue
		}
		body, good := data.bodyOf(&h)
		if !intact || !good {
			body = nil
		}
		if err := s.take(seg, h, body); err != nil {
			return err
		}
		at += h.size()
	}
	return nil
}

// now returns the epoch that the scan has reached.
func (s *scanner) now() uint64 { return max(s.epoch, s.limbo.epoch) }

// resync finds the next intact record from the offset at on that is not older than the current
// epoch. An older record is a leftover of a torn tail that was cut off.
func (s *scanner) resync(seg *segment, data *fileData, at int64) (header, bool) {
	for ; at+headerSize <= data.end(); at += recordAlign {
		if binary.LittleEndian.Uint64(data.b[at+8:]) != seg.stamp {
			continue
		}
		h, ok := parseHeader(data.b[at:], seg.stamp, at)
		if !ok || h.epoch < s.now() {
			continue
		}
		if _, ok := data.bodyOf(&h); ok {
			return h, true
		}
	}
	return header{}, false
}

// takeHole notes that nothing can be read from at up to the record h.
func (s *scanner) takeHole(seg *segment, at int64, h *header) error {
	now := s.now()
	if h.epoch > now {
		if err := s.prove(h.epoch); err != nil {
			return err
		}
		first := s.firstEpoch == 0 || h.epoch == s.accounted+1
		if !first || h.epochStart != at {
			// Records before h's epoch are lost too.
			s.addHole(now, h.epoch-1, seg.number, seg.number)
		}
		if h.epochStart == h.at {
			return nil
		}
		at = max(at, h.epochStart)
	}
	s.enterLimbo(seg, at, h.epoch)
	s.limbo.items = append(s.limbo.items, limboItem{})
	return nil
}

// lostFile notes that a file is missing or that nothing in it can be read.
func (s *scanner) lostFile(number uint64) {
	if s.lostFiles.firstFile == 0 {
		s.lostFiles.firstFile = number
	}
	s.lostFiles.lastFile = number
}

func (s *scanner) addHole(first, last, firstFile, lastFile uint64) {
	s.accounted = max(s.accounted, last)
	s.holes = append(s.holes, hole{next: max(first, 1), last: last, firstFile: firstFile, lastFile: lastFile})
}

// account records that the scan has reached epoch, and adds a hole if epochs were skipped.
func (s *scanner) account(epoch uint64) {
	if s.firstEpoch == 0 {
		s.firstEpoch, s.accounted = epoch, epoch
	}
	if epoch > s.accounted+1 {
		first, last := s.lostFiles.firstFile, s.lostFiles.lastFile
		if first == 0 {
			first, last = s.seg.number, s.seg.number
		}
		s.addHole(s.accounted, epoch-1, first, last)
	}
	s.accounted = max(s.accounted, epoch)
	s.lostFiles = hole{}
}

// take handles the next record; body is nil if it is damaged.
func (s *scanner) take(seg *segment, h header, body []byte) error {
	if err := s.prove(h.epoch); err != nil {
		return err
	}
	s.account(h.epoch)
	if body == nil || s.awaitsPayloads(&h, body) {
		s.enterLimbo(seg, h.at, h.epoch)
	}
	if s.limbo.epoch != 0 {
		s.limbo.items = append(s.limbo.items, limboItem{h, body})
		return nil
	}
	return s.apply(seg, &h, body)
}

func (s *scanner) enterLimbo(seg *segment, at int64, epoch uint64) {
	if s.limbo.epoch == 0 {
		s.limbo = limbo{epoch: epoch, seg: seg, at: at}
	}
	base.Assert(s.limbo.epoch == epoch && s.limbo.seg == seg,
		"damage of epoch %d in limbo of epoch %d", epoch, s.limbo.epoch)
}

// prove is called when a record of epoch is found. If that epoch is later than the epoch in limbo,
// the records in limbo had reached the disk, and are processed now.
func (s *scanner) prove(epoch uint64) error {
	l := s.limbo
	if l.epoch == 0 || epoch <= l.epoch {
		return nil
	}
	s.limbo = limbo{}
	for _, item := range l.items {
		switch h := item.header; {
		case h.kind == 0:
			s.addHole(l.epoch, l.epoch, l.seg.number, l.seg.number)
		case item.body == nil:
			s.lose(l.seg, &h)
		default:
			if err := s.apply(l.seg, &h, item.body); err != nil {
				return err
			}
		}
	}
	s.epoch = l.epoch
	return nil
}

// lose processes a damaged record.
func (s *scanner) lose(seg *segment, h *header) {
	s.epoch, s.seg, s.begin, s.end = h.epoch, seg, h.epochStart, h.at+h.size()
	if h.kind == kindMark {
		return
	}
	st := s.state(h.key)
	st.lose(base.Corruptf("record %d at offset %d of %s is damaged", h.seq, h.at, seg.path))
	st.seq, st.epoch, st.file = h.seq, h.epoch, seg.number
}

func (s *scanner) state(key groupKey) *replicaState {
	st := s.states[key]
	if st == nil {
		st = &replicaState{g: &Group{log: s.log, key: key}}
		s.states[key] = st
	}
	return st
}

// apply processes an intact record. An error means that this version cannot decode it.
func (s *scanner) apply(seg *segment, h *header, body []byte) error {
	s.epoch, s.seg, s.begin, s.end = h.epoch, seg, h.epochStart, h.at+h.size()
	switch h.kind {
	case kindMark:
		m, err := decodeCheckpoint(body)
		if err != nil {
			return fmt.Errorf("%s, offset %d: %w", seg.path, h.at, err)
		}
		s.applyMark(&m)
	case kindTombstone:
		s.state(h.key).apply(seg, h, nil)
	default:
		c, err := decodeBatch(body)
		if err != nil {
			return fmt.Errorf("%s, offset %d: %w", seg.path, h.at, err)
		}
		s.state(h.key).apply(seg, h, &c)
	}
	return nil
}

// applyMark compares a mark's directory with the records that were found, and closes the holes that
// the directory explains.
func (s *scanner) applyMark(m *checkpoint) {
	s.low = max(s.low, m.low)
	if m.closes == 0 || m.sealed != 0 && m.sealed < s.firstFile || m.sealed == 0 && m.from < s.firstEpoch {
		// The mark has no directory, or describes files that were recycled since.
		return
	}
	for _, e := range m.directory {
		st := s.state(e.key)
		if st.seq < e.seq {
			st.lose(base.Corruptf("records %d to %d are missing", st.seq+1, e.seq))
			st.seq = e.seq
		}
	}
	left := s.holes[:0]
	for _, h := range s.holes {
		if m.from <= h.next && h.next <= m.closes {
			h.next = m.closes + 1
		}
		if m.sealed == h.firstFile {
			h.firstFile++
		}
		if h.next <= h.last && h.firstFile <= h.lastFile {
			left = append(left, h)
		}
	}
	s.holes = left
}

// finish records the remaining damage after the last file.
func (s *scanner) finish() {
	if s.lostFiles.firstFile != 0 {
		s.addHole(s.accounted, math.MaxUint64, s.lostFiles.firstFile, s.lostFiles.lastFile)
	}
	missing := s.low > 0 && s.firstFile > s.low
	s.log.lostUnknown = missing || len(s.holes) > 0
	for _, st := range s.states {
		for _, h := range s.holes {
			if !st.dead && st.anchored && st.epoch <= h.last {
				st.lose(base.Corruptf("records of epochs up to %d cannot be read, and their groups are not known", h.last))
			}
		}
	}
}
