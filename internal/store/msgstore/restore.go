package msgstore

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"weir/internal/base"
	"weir/internal/state/msg"
)

// Restore replaces the whole store by a snapshot. It stages the snapshot under a new store number,
// and then switches to that number in one step. If Restore returns nil, the new content is durable.
// After an error, either the old content is unchanged, or the store is unusable until it is opened
// again. Restore belongs to the apply side, and discards uncommitted changes.
func (s *Store) Restore(r io.Reader) error {
	if err := s.DropStaging(); err != nil {
		return err
	}
	staged, err := s.stage(r)
	if err != nil {
		return fmt.Errorf("restore store %s: %w", s.id, err)
	}
	return s.switchTo(staged)
}

// switchTo gives the store the content of a staged store, durably.
func (s *Store) switchTo(staged *Store) error {
	s.mu.Lock()
	old := s.number
	err := errors.Join(s.lookup.close(), staged.lookup.close())
	if err != nil {
		s.mu.Unlock()
		return err
	}
	err = s.db.discard(old, catalogKey(s.id), binary.BigEndian.AppendUint32(nil, staged.number))
	if err == nil {
		s.db.deferred.Add(-s.deferred.bytes)
		for _, g := range s.segs {
			s.db.tables.drop(g)
		}
		s.core = staged.core
		s.lookup.unflushed = staged.lookup.unflushed
		s.selections.Clear()
		s.staged = false
		s.fileID.Store(max(s.fileID.Load(), staged.fileID.Load()))
		s.common.Store(staged.common.Load())
		s.areaLoaded.Store(true)
		s.countAreaLocked()
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	s.db.setNumber(s.id, s.number, s.committed.applied)
	if err := s.db.Flush(); err != nil {
		s.err = fmt.Errorf("restored store %s is not durable: %w", s.id, err)
		return s.err
	}
	return nil
}

// setNumber notes which number a store has.
func (db *DB) setNumber(id StoreID, number uint32, applied uint64) {
	db.mu.Lock()
	defer db.mu.Unlock()
	if _, ok := db.catalog[id]; ok {
		db.catalog[id] = catalogEntry{number: number, applied: applied}
	}
}

// stage reads a snapshot into a new store that is not in the catalog.
func (s *Store) stage(r io.Reader) (*Store, error) {
	staged, err := s.newStaged()
	if err != nil {
		return nil, err
	}
	if err := staged.fill(r); err != nil {
		s.db.garbage.addStore(staged.number)
		return nil, errors.Join(err, staged.close(), s.db.deleteStoreKeys(staged.number))
	}
	return staged, nil
}

// readHeader reads the first frame of a snapshot.
func readHeader(in *bufio.Reader) (meta, error) {
	kind, payload, _, err := readFrame(in, nil)
	if err != nil {
		return meta{}, err
	}
	if kind != frameHeader || len(payload) == 0 || payload[0] != snapshotVersion {
		return meta{}, base.Corruptf("not a snapshot of version %d", snapshotVersion)
	}
	return decodeMeta(payload[1:])
}

// fill reads a snapshot into an empty store.
func (s *Store) fill(r io.Reader) error {
	in := bufio.NewReaderSize(r, 64<<10)
	want, err := readHeader(in)
	if err != nil {
		return err
	}
	var kind byte
	var payload, buf []byte
	for keys, records := uint64(0), uint64(0); ; {
		var n uint64
		tail := len(s.segs) - 1
		kind, payload, buf, err = readFrame(in, buf)
		switch {
		case err != nil:
			return err
		case kind == frameKeys:
			n, err = s.fillKeys(payload)
			keys += n
		case kind == frameRecords:
			n, err = s.fillRecords(payload)
			records += n
		case kind == frameEnd:
			d := base.Decoder{Rest: payload}
			if k, m := d.Uvarint(), d.Uvarint(); d.Bad || k != keys || m != records {
				return base.Corruptf("snapshot has %d keys and %d messages, its end says %d and %d", keys, records, k, m)
			}
			return s.finishFill(want)
		default:
			return base.Corruptf("snapshot has a frame of kind %q", kind)
		}
		if err == nil {
			err = s.commitStaged(tail)
		}
		if err != nil {
			return err
		}
	}
}

func (s *Store) finishFill(want meta) error {
	if err := s.reach(want); err != nil {
		return err
	}
	return s.db.set(erasedMark(s.number, erasedBefore, want.applied))
}

// reach commits a store that should have all messages of a snapshot now, and no others.
func (s *Store) reach(want meta) error {
	s.SetLast(want.state.LastSeq, 0)
	s.cur.state.LastTime = want.state.LastTime
	if s.cur.state != want.state {
		return base.Corruptf("snapshot has state %+v, its messages make %+v", want.state, s.cur.state)
	}
	return s.Commit(want.applied)
}

func (s *Store) fillKeys(b []byte) (n uint64, err error) {
	for d := (base.Decoder{Rest: b}); len(d.Rest) > 0; n++ {
		key, value := d.Block(), d.Block()
		if d.Bad {
			return n, base.Corruptf("keys of snapshot do not decode")
		}
		s.Set(key, value)
	}
	return n, nil
}

func (s *Store) fillRecords(b []byte) (n uint64, err error) {
	var m msg.Message
	for len(b) > 0 {
		rec, need, err := parseHead(b)
		if err == nil && (need > 0 || rec.size > len(b)) {
			err = errRecordCut
		}
		if err == nil {
			err = rec.message(&m)
		}
		if err == nil && m.Seq <= s.cur.state.LastSeq {
			err = base.Corruptf("snapshot has message %d after %d", m.Seq, s.cur.state.LastSeq)
		}
		if err == nil {
			err = s.Append(&m)
		}
		if err != nil {
			return n, err
		}
		n++
		b = b[rec.size:]
	}
	return n, nil
}
