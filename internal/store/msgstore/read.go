package msgstore

import (
	"errors"

	"weir/internal/base"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

var errRecordCut = base.Corruptf("record is cut")

// Reader is the read side of a store. It sees the state as of the last Commit, and is safe for
// concurrent use. A read may still find a message that is deleted during the call.
type Reader struct {
	s     *Store
	quick bool // see Quick
}

// Reader returns the read side.
func (s *Store) Reader() Reader { return Reader{s: s} }

// view locks the store for reading; the caller unlocks s.mu.
func (r Reader) view() (view, error) {
	s := r.s
	if err := s.loadArea(); err != nil {
		return view{}, err
	}
	s.mu.RLock()
	if err := s.readable(); err != nil {
		s.mu.RUnlock()
		return view{}, err
	}
	return s.readView(), nil
}

// readable returns why the store cannot be read, or nil. The caller holds mu.
func (s *Store) readable() error {
	switch {
	case s.closed.Load():
		return ErrClosed
	case s.IsMerging():
		return ErrMerging
	}
	return nil
}

// State sums up the committed messages.
func (r Reader) State() msg.State {
	r.s.mu.RLock()
	defer r.s.mu.RUnlock()
	return withDeleted(r.s.committed.state)
}

// Load reads the message with the sequence seq. It returns false if there is none. Header and Data
// of m point into buf if that is large enough, and into new memory otherwise. If m has the same
// subject already, the subject is not allocated again.
func (r Reader) Load(seq uint64, m *msg.Message, buf []byte) (bool, error) {
	return r.load(m, buf, func(v view) (recordPos, bool, error) { return v.find(seq) })
}

// load reads the message that locate finds. The file is read without the lock. A record that looks
// damaged may have been erased meanwhile, so load then locates the message again.
func (r Reader) load(m *msg.Message, buf []byte, locate func(view) (recordPos, bool, error)) (bool, error) {
	defer r.s.db.tables.trim()
	for {
		v, err := r.cachedView()
		if err != nil {
			return false, err
		}
		at, ok, err := locate(v)
		if err != nil || !ok {
			r.s.mu.RUnlock()
			if r.fetched(err) {
				continue
			}
			return false, err
		}
		b, err := r.record(v, at, buf)
		if err == nil {
			err = r.s.decode(b, at, m)
		}
		if err == nil || !base.IsCorrupt(err) || r.stillAt(at) {
			return err == nil, err
		}
	}
}

// record reads the bytes of a record into buf, if it is large enough, and unlocks the
// store.
func (r Reader) record(v view, at recordPos, buf []byte) ([]byte, error) {
	slot := r.s.db.ahead.slot(v.number, at.seg)
	if held := slot.held(at); held != nil {
		r.s.mu.RUnlock()
		b := sized(buf, at.size)
		copy(b, held)
		return b, nil
	}
	v.cacheOnly = r.quick
	h, err := v.handleFor(at)
	end := v.committedEnd(at.seg)
	r.s.mu.RUnlock()
	if err != nil {
		return nil, err
	}
	defer h.Release()
	b := sized(buf, at.size)
	return b, slot.read(h, at, end, b)
}

// stillAt reports whether the message is still where it was found.
func (r Reader) stillAt(at recordPos) bool {
	v, err := r.view()
	if err != nil {
		return true
	}
	defer r.s.mu.RUnlock()
	now, ok, err := v.find(at.seq)
	return err != nil || ok && now.seg == at.seg && now.pos == at.pos
}

// LoadLast reads the last message of a literal subject; see Load.
func (r Reader) LoadLast(literal string, m *msg.Message, buf []byte) (bool, error) {
	return r.load(m, buf, func(v view) (recordPos, bool, error) {
		seq, ok, err := v.lastFor(literal, v.last)
		if err != nil || !ok {
			return recordPos{}, false, err
		}
		return v.find(seq)
	})
}

// LastMatching is the last message up to a sequence whose subject the filter
// matches.
func (r Reader) LastMatching(f subject.Filter, upTo uint64) (last uint64, ok bool, err error) {
	more := false
	err = r.locked(func(v view) (err error) {
		last, ok, more, err = v.lastNear(f, upTo)
		return err
	})
	if !more {
		return last, ok, err
	}
	v, done, err := r.scanView(f)
	if err != nil {
		return 0, false, err
	}
	last, ok, err = v.lastIndexed(f, upTo)
	return last, ok, errors.Join(err, done())
}

// AllLast visits each subject that the filter matches with its last message up to a sequence, until
// visit returns false. upTo may be math.MaxUint64. visit must not call the store.
func (r Reader) AllLast(f subject.Filter, upTo uint64, visit func(subj string, seq uint64) bool) error {
	v, done, err := r.scanView(f)
	if err != nil {
		return err
	}
	err = v.subjects(f, func(subj string, total postedTotal, listed []uint64) (bool, error) {
		seq, ok, err := v.lastOf(subj, total, listed, min(upTo, v.last))
		if err != nil || !ok {
			return true, err
		}
		return visit(subj, seq), nil
	})
	return errors.Join(err, done())
}

// Subjects visits the subjects that the filter matches with the number of their
// messages, until visit returns false. visit must not call the store.
func (r Reader) Subjects(f subject.Filter, visit func(subj string, count uint64) bool) error {
	v, done, err := r.scanView(f)
	if err != nil {
		return err
	}
	err = v.subjects(f, func(subj string, total postedTotal, listed []uint64) (bool, error) {
		return visit(subj, total.count+uint64(len(listed))), nil
	})
	return errors.Join(err, done())
}

// SeqAtTime is the first sequence whose message was stored at or after t (unix
// ns); LastSeq+1 when there is none.
func (r Reader) SeqAtTime(t int64) (seq uint64, err error) {
	err = r.locked(func(v view) (err error) {
		seq, err = v.seqAtTime(t)
		return err
	})
	return seq, err
}

// Has reports whether there is a message with the sequence seq, without reading it.
func (r Reader) Has(seq uint64) (has bool, err error) {
	err = r.locked(func(v view) (err error) {
		_, has, err = v.find(seq)
		return err
	})
	return has, err
}

// locked calls read with the store locked, and again after each fetch.
func (r Reader) locked(read func(view) error) error {
	defer r.s.db.tables.trim()
	once := func() error {
		v, err := r.cachedView()
		if err != nil {
			return err
		}
		defer r.s.mu.RUnlock()
		return read(v)
	}
	err := once()
	for r.fetched(err) {
		err = once()
	}
	return err
}
