package msgstore

import (
	"bytes"
	"encoding/binary"

	"weir/internal/base"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// Scrub reads and checks all data of all stores: the checksums of the messages and of the index,
// and that the two agree. It calls found for each damage, and returns other errors. It also returns
// the number of stores and of intact messages. Now and then it tells progress how many messages it
// has checked, and how many there are.
func (db *DB) Scrub(found func(error), progress func(done, all uint64)) (stores int, msgs uint64, err error) {
	note := func(err error) error {
		if base.IsCorrupt(err) {
			found(err)
			return nil
		}
		return err
	}
	var opened []*Store
	all := uint64(0)
	for _, id := range db.Stores() {
		s, err := db.Store(id.Group, id.Replica)
		if err != nil {
			if err = note(err); err != nil {
				return stores, msgs, err
			}
			continue
		}
		opened, all = append(opened, s), all+s.Reader().State().Msgs
	}
	for _, s := range opened {
		stores++
		n, err := s.scrubMessages(note, func(n uint64) { progress(msgs+n, all) })
		msgs += n
		if err == nil {
			err = note(s.scrubIndex())
		}
		if err != nil {
			return stores, msgs, err
		}
	}
	return stores, msgs, nil
}

// scrubMessages reads every message, and counts the intact ones.
func (s *Store) scrubMessages(note func(error) error, progress func(n uint64)) (n uint64, err error) {
	var m msg.Message
	buf := make([]byte, 64<<10)
	for _, g := range s.segs {
		t, err := s.loadTable(g)
		if err != nil {
			if err = note(err); err != nil {
				return n, err
			}
			continue
		}
		for pos := t.nextLive(0); pos < t.len(); pos = t.nextLive(pos + 1) {
			err := s.scrubMessage(placeAt(g, t, pos), &m, buf)
			if err == nil {
				n++
			} else if err = note(err); err != nil {
				return n, err
			}
		}
		s.db.tables.trim()
		progress(n)
	}
	return n, nil
}

// scrubMessage reads a message from its file. That needs no open area, which may be damaged.
func (s *Store) scrubMessage(at recordPos, m *msg.Message, buf []byte) error {
	h, err := view{s: s}.open(at.seg)
	if err != nil {
		return err
	}
	defer h.Release()
	b := sized(buf, at.size)
	if err := h.Read(b, at.off); err != nil {
		return err
	}
	return s.decode(b, at, m)
}

// scrubIndex compares the subjects of the store with its state.
func (s *Store) scrubIndex() error {
	if err := s.scrubTotals(); err != nil {
		return err
	}
	st := s.Reader().State()
	subjects, msgs := 0, uint64(0)
	err := s.Reader().Subjects(subject.Filter{}, func(_ string, count uint64) bool {
		subjects++
		msgs += count
		return true
	})
	if err == nil && (subjects != st.NumSubjects || msgs != st.Msgs) {
		err = base.Corruptf("store %s: the index has %d messages of %d subjects, the state says %d of %d",
			s.id, msgs, subjects, st.Msgs, st.NumSubjects)
	}
	return err
}

// scrubTotals reads all keys of the store. Its totals must stand for all messages that are not
// open.
func (s *Store) scrubTotals() error {
	if err := s.usable(); err != nil {
		return err
	}
	totals := appendPrefix(nil, s.number, kindTotal)
	sealed := uint64(0)
	var room [maxListed]uint64
	err := scan(s.db.p, binary.BigEndian.AppendUint32(nil, s.number), func(key, value []byte) (bool, error) {
		if !bytes.HasPrefix(key, totals) {
			return true, nil
		}
		posted, listed, err := decodeTotal(value, s.committed.state.FirstSeq, room[:0])
		sealed += posted.count + uint64(len(listed))
		return true, err
	})
	if err == nil && sealed != s.area.sealed {
		err = base.Corruptf("store %s: the index has %d sealed messages, the segments say %d", s.id, sealed, s.area.sealed)
	}
	return err
}
