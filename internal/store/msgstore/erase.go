package msgstore

import (
	"errors"
	"fmt"
	"slices"

	"weir/internal/base"
	"weir/internal/state/msg"
	"weir/internal/store/msgfile"
)

// erasure is the overwriting of a deleted message's bytes. It is recorded in the batch that deletes
// the message, and carried out after that batch is durable. As long as its record exists, it is
// repeated when the store is opened. So a crash can only delay the overwriting, and never brings
// back a message that was overwritten.
type erasure struct {
	key  msgfile.Key
	seq  uint64
	time int64
	off  int64
	size int
	// whole means that the file is packed. Such a file is overwritten as a whole, once its live
	// messages are copied to another file.
	whole bool
}

func (x erasure) dbKey() []byte { return appendUintKey(nil, x.key.Store, kindErase, x.seq) }

func (x erasure) encode() []byte {
	whole := uint64(0)
	if x.whole {
		whole = 1
	}
	return appendUints([]byte{metaVersion}, x.key.ID, uint64(x.time), uint64(x.off), uint64(x.size), recordFormat, whole)
}

func decodeErasure(store uint32, seq uint64, b []byte) (erasure, error) {
	d := decodeRecord(b)
	x := erasure{key: msgfile.Key{Store: store, ID: d.Uvarint()}, seq: seq, time: int64(d.Uvarint()), off: int64(d.Uvarint()), size: int(d.Uvarint())}
	format := d.Uvarint()
	x.whole = d.Uvarint() == 1
	if d.Bad || x.size < recordLeast || x.size > maxRecord || format != recordFormat {
		return x, base.Corruptf("erasure of message %d does not decode", seq)
	}
	return x, nil
}

// blank returns a record of the same size that has only the message's sequence and time. The time
// stays because searches by time read it.
func (x erasure) blank() []byte {
	m := msg.Message{Seq: x.seq, Time: x.time}
	// Because lengths are varints, some record sizes cannot be reached with an empty subject. A
	// subject of one byte reaches them.
	for _, subject := range []string{"", "-"} {
		if n, ok := bodyLen(x.size - headSize(x.seq, len(subject), false)); ok {
			m.Subject, m.Data = subject, make([]byte, n)
			break
		}
	}
	return appendRecord(nil, &m)
}

// eraseLater schedules the overwriting of the message at a position of a segment, for when the
// batch that deletes the message is durable. If the segment is packed, its live messages are copied
// to another segment first.
func (s *Store) eraseLater(b batch, v pendingDelete, g *segment, t *table, pos int) {
	x := erasure{key: s.file(g), seq: v.seq, time: v.time, off: int64(t.offs[pos]), size: t.size(pos)}
	if s.copying != nil && slices.Contains(s.copying.run, g) {
		s.copying.erased = true
	}
	x.whole = g.packed > 0
	if x.whole {
		g.erasures = append(g.erasures, x)
		s.askCompactor()
	} else {
		s.waste.erasures = append(s.waste.erasures, x)
	}
	b.set(x.dbKey(), x.encode())
	b.set(erasedMark(s.number, v.seq, s.cur.applied))
}

// erase overwrites messages whose removal is durable.
func (db *DB) erase(all []erasure) error {
	if len(all) == 0 {
		return nil
	}
	if err := db.opts.SealEpoch(); err != nil {
		return fmt.Errorf("erase messages: %w", err)
	}
	wiped := map[msgfile.Key]bool{}
	for _, x := range all {
		if !wiped[x.key] {
			// A missing file counts as corruption, and means that the message is gone already.
			if err := db.overwrite(x); err != nil && !base.IsCorrupt(err) {
				return fmt.Errorf("erase message %d: %w", x.seq, err)
			}
			wiped[x.key] = x.whole
		}
	}
	if err := errors.Join(db.files.Sync(), db.opts.Payloads.Sync()); err != nil {
		db.fail(err)
		return err
	}
	if !db.opts.SweepsLog {
		return db.forgetErasures(all)
	}
	db.erased.add(Erased{list: all})
	return nil
}

func (db *DB) overwrite(x erasure) error {
	h, err := db.files.Open(x.key)
	if err != nil {
		return err
	}
	defer h.Release()
	if x.whole {
		return h.Wipe()
	}
	return h.Overwrite(x.blank(), x.off)
}

// redoErasures repeats the erasures that a crash may have interrupted. That includes files that are
// no longer needed and are deleted next.
func (s *Store) redoErasures() error {
	if s.db.opts.ReadOnly {
		return nil
	}
	known := map[uint64]*segment{}
	for _, g := range s.segs {
		known[g.id] = g
	}
	var todo []erasure
	prefix := appendPrefix(nil, s.number, kindErase)
	err := scan(s.db.p, prefix, func(key, value []byte) (bool, error) {
		seq, _ := uintOfKey(prefix, key)
		x, err := decodeErasure(s.number, seq, value)
		// The record may outlive its file, and must never meet a new one with that id.
		s.fileID.Store(max(s.fileID.Load(), x.key.ID))
		if g := known[x.key.ID]; err == nil && x.whole && g != nil {
			g.erasures = append(g.erasures, x)
		} else if err == nil {
			todo = append(todo, x)
		}
		return true, err
	})
	if err != nil {
		return fmt.Errorf("look for erasures: %w", err)
	}
	err = s.db.erase(todo)
	for _, x := range todo {
		if known[x.key.ID] == nil && !s.isReopened {
			err = errors.Join(err, s.db.files.Remove(x.key))
		}
	}
	return err
}

// release schedules the deletion of a segment's file. No durable state refers to the file once all
// commits so far are durable.
func (w *waste) release(key msgfile.Key, g *segment) {
	w.erasures = append(w.erasures, g.erasures...)
	w.addFile(key, g.fileSize())
}
