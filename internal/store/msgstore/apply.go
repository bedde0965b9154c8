package msgstore

import (
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// applying locks the store for reading and returns the apply side's view. The caller must unlock
// s.mu, unless there is an error.
func (s *Store) applying() (view, error) {
	if err := s.usable(); err != nil {
		return view{}, err
	}
	s.mu.RLock()
	return s.applyView(), nil
}

// Has reports whether there is a message under seq as the apply side sees it.
func (s *Store) Has(seq uint64) (bool, error) {
	v, err := s.applying()
	if err != nil {
		return false, err
	}
	defer s.mu.RUnlock()
	_, ok, err := v.find(seq)
	return ok, err
}

// Info describes the message under seq as the apply side sees it; false when
// there is none.
func (s *Store) Info(seq uint64) (msg.Info, bool, error) {
	if err := s.usable(); err != nil {
		return msg.Info{}, false, err
	}
	if seq > 0 && seq == s.firstMsg.Seq && seq == s.cur.state.FirstSeq {
		return s.firstMsg, true, nil
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	v := s.applyView()
	at, ok, err := v.find(seq)
	if err != nil || !ok {
		return msg.Info{}, false, err
	}
	return v.info(at)
}

// NextInfo describes the first message from a sequence on.
func (s *Store) NextInfo(from uint64) (msg.Info, bool, error) {
	if err := s.usable(); err != nil {
		return msg.Info{}, false, err
	}
	if first := s.cur.state.FirstSeq; from <= first && first > 0 && first == s.firstMsg.Seq {
		return s.firstMsg, true, nil
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	v := s.applyView()
	at, ok, err := v.nextLive(from)
	if err != nil || !ok {
		return msg.Info{}, false, err
	}
	return v.info(at)
}

// PassOthers passes up to most messages from a sequence on, until one matches the filter. next is
// the sequence after the last one that it has passed, or from.
func (s *Store) PassOthers(from uint64, f subject.Filter, most int) (next uint64, passed int, err error) {
	if err := s.usable(); err != nil {
		return from, 0, err
	}
	if err := s.writeBuffer(); err != nil { // the scan reads only files
		return from, 0, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	v := s.applyView()
	next = from
	visit := func(seq uint64, literal string) bool {
		if v.isPending(seq) {
			return true
		}
		if passed == most || f.Match(literal) {
			return false
		}
		next = seq + 1
		passed++
		return true
	}
	// The match is often near.
	for at, window := max(from, 1), readWindow/16; at != 0 && err == nil; window = min(2*window, readWindow) {
		at, _, err = v.scanHeads(at, window, visit)
	}
	return next, passed, err
}

func (v view) info(at recordPos) (msg.Info, bool, error) {
	rec, err := v.headOf(at)
	if err != nil {
		return msg.Info{}, false, err
	}
	return rec.info(v.s.db.opts.Memory), true, nil
}

// headOf reads the head of a record. When small records are read one after the other, as expiry
// does, it reads a whole piece of the file at once. For linked segments, msgfile's ReadHead does
// that.
func (v view) headOf(at recordPos) (record, error) {
	slot := v.s.db.ahead.slot(v.number, at.seg)
	if b := slot.held(at); b != nil {
		return v.s.headIn(b, at)
	}
	h, err := v.handleFor(at)
	if err != nil {
		return record{}, err
	}
	defer h.Release()
	if h.File == nil || at.size > largeRecord || at.seg.isLinked() {
		return v.s.readHead(h, at)
	}
	n := min(v.fileEnd(at.seg)-at.off, aheadBytes)
	if !slot.note(at) || n < int64(at.size) {
		return v.s.readHead(h, at)
	}
	p := &piece{at.seg, at.off, make([]byte, n)}
	if err := h.Read(p.b, at.off); err != nil {
		return record{}, err
	}
	slot.piece.Store(p)
	return v.s.headIn(p.b, at)
}

// headIn parses the head of a record from bytes that have all of the record.
func (s *Store) headIn(b []byte, at recordPos) (record, error) {
	rec, need, err := parseHead(b)
	if err == nil && need > 0 {
		err = errRecordCut
	}
	if err != nil {
		return record{}, s.damaged(at, err)
	}
	return rec, s.checkPlace(rec, at)
}

// fileEnd returns the offset after the last record of a segment that is visible to the view and
// already written to the file.
func (v view) fileEnd(g *segment) int64 {
	switch {
	case !v.apply:
		return v.committedEnd(g)
	case g == v.s.tail:
		return v.s.bufStart
	}
	return g.size
}

// Load reads the message with the sequence seq, as the apply side sees it. It returns false if
// there is none. Header and Data of m point into buf if that is large enough, and into new memory
// otherwise.
func (s *Store) Load(seq uint64, m *msg.Message, buf []byte) (bool, error) {
	v, err := s.applying()
	if err != nil {
		return false, err
	}
	defer s.mu.RUnlock()
	at, ok, err := v.find(seq)
	if err != nil || !ok {
		return false, err
	}
	h, err := v.handleFor(at)
	if err != nil {
		return false, err
	}
	defer h.Release()
	b := sized(buf, at.size)
	if h.File == nil {
		off := at.off - s.bufStart
		copy(b, s.buf[off:])
	} else if err := h.Read(b, at.off); err != nil {
		return false, err
	}
	return true, s.decode(b, at, m)
}

// sized returns buf resliced to n bytes, or a new buffer if buf is too small.
func sized(buf []byte, n int) []byte {
	if cap(buf) < n {
		return make([]byte, n)
	}
	return buf[:n]
}

// FirstFor returns the first message of a literal subject. A limit per subject calls it for each
// new message and deletes the result, but the index keeps deleted messages until the next Commit.
// So each search continues where the last one ended.
func (s *Store) FirstFor(literal string) (uint64, bool, error) {
	if err := s.usableBySubject(); err != nil {
		return 0, false, err
	}
	e, err := s.entry(literal)
	if err != nil || s.live(e) == 0 {
		return 0, false, err
	}
	seq, ok, err := s.applyView().firstOf(literal, e.posted(), e.listed, e.from)
	if ok {
		e.from = seq
	}
	return seq, ok, err
}

// LastFor is the last message of a literal subject.
func (s *Store) LastFor(literal string) (uint64, bool, error) {
	if err := s.usableBySubject(); err != nil {
		return 0, false, err
	}
	if e := s.area.subjects[literal]; e != nil && s.live(e) == 0 {
		return 0, false, nil
	}
	return s.applyView().lastFor(literal, s.cur.state.LastSeq)
}

// CountFor counts the messages of a literal subject.
func (s *Store) CountFor(literal string) (uint64, error) {
	if err := s.usableBySubject(); err != nil {
		return 0, err
	}
	e, err := s.entry(literal)
	if err != nil {
		return 0, err
	}
	return s.live(e), nil
}

// LastMatching is the last message up to a sequence whose subject the filter
// matches.
func (s *Store) LastMatching(f subject.Filter, upTo uint64) (uint64, bool, error) {
	v, err := s.applying()
	if err != nil {
		return 0, false, err
	}
	defer s.mu.RUnlock()
	if all := f.Subjects(); upTo >= v.last && len(all) == 1 && subject.HasWildcard(all[0]) && !f.All() {
		last, err := s.lastMatching(v, all[0])
		return last, last > 0, err
	}
	last, ok, more, err := v.lastNear(f, upTo)
	if !more {
		return last, ok, err
	}
	s.unlocked(func() { last, ok, err = v.lastIndexed(f, upTo) })
	return last, ok, err
}

// unlocked calls search without the read lock that the apply side holds. Otherwise the compactor
// would wait for the whole search, and all readers behind it. search may use only the subject
// index, which the compactor does not change.
func (s *Store) unlocked(search func()) {
	s.mu.RUnlock()
	defer s.mu.RLock()
	search()
}

// SeqAtTime is the first sequence whose message was stored at or after t (unix
// ns); LastSeq+1 when there is none.
func (s *Store) SeqAtTime(t int64) (uint64, error) {
	v, err := s.applying()
	if err != nil {
		return 0, err
	}
	defer s.mu.RUnlock()
	return v.seqAtTime(t)
}
