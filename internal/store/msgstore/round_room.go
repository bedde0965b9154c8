package msgstore

import (
	"errors"
	"io"
	"math"
	"time"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
)

// Round.Begin claims the room for messages. What the index takes for keys and subjects is not known
// ahead: it compresses them, and the sender's index has deleted ones, too. An estimate would refuse
// streams that fit. So a round watches the disk while the index grows, and ends while its staging
// can still be deleted. A merge cannot end, and asks for its room before it begins.

// RoomError is the error of a round whose index has outgrown the disk.
type RoomError struct {
	// Taken is the size of the staging in bytes, and Rest estimates how much more is needed.
	Taken, Rest uint64
	error       // of Round.Fits
}

func (e *RoomError) Unwrap() error { return e.error }

// indexSize returns about how many bytes the keys of a store take in the tables of the index.
func (db *DB) indexSize(number uint32) uint64 { return db.kindsSize(number, 0, math.MaxUint8-1) }

// kindsSize is indexSize for some kinds of keys. It returns 0 if the index cannot be read.
func (db *DB) kindsSize(number uint32, first, last byte) uint64 {
	size, _ := pebbleOf(db).EstimateDiskUsage(appendPrefix(nil, number, first), appendPrefix(nil, number, last+1))
	return size
}

// IndexSize returns about how many bytes the store's part of the index has, or 0 if the store
// cannot be read.
func (s *Store) IndexSize() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.readable() != nil {
		return 0
	}
	return s.db.indexSize(s.number)
}

// FlushForSizes makes IndexSize count nearly all keys, which it does only once they are in tables.
func (db *DB) FlushForSizes() error {
	const tolerated = 1 << 20 // so that callers cause no flushes on a quiet server
	if db.toFlush() < tolerated {
		return nil
	}
	return db.Flush()
}

// Size returns about how many bytes the store's messages and its part of the index take on the
// disk. Deleted messages that are still in its files do not count.
func (s *Store) Size() uint64 { return s.PackedBytes() + s.IndexSize() }

// PackedBytes returns the bytes of the messages, less what their compression saves.
func (s *Store) PackedBytes() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	bytes := s.committed.state.Bytes
	for _, g := range s.segs {
		if g.packed > 0 {
			bytes -= min(bytes, uint64(max(g.liveBytes()-g.packed, 0)))
		}
	}
	return bytes
}

// lack returns what the store lacks of a snapshot.
func (r *roundReader) lack() Lack {
	db, h := r.s.db, &r.header
	lack := Lack{Stream: h.want.state.Bytes, Left: h.bytes, Room: h.bytes, Index: h.index, IndexRoom: h.index}
	if h.kept.seq > 0 { // a merge has what it adds twice
		lack.Room += min(r.g.store.cur.state.Bytes+h.bytes, mergeRoom)
		lack.IndexRoom = 2 * (h.index - min(h.index, db.indexSize(r.s.number)))
	}
	lack.IndexRoom -= min(lack.IndexRoom, db.indexSize(r.g.number))
	lack.FlushRoom = min(lack.IndexRoom, uint64(db.lastRoom())+roomStep)
	return lack
}

// mergeRoom is about the most bytes of messages that a merge has on the disk twice.
const mergeRoom = 4 * collectAt

// checkRoom looks at the disk if the round has added another roomStep to the index.
func (r *roundReader) checkRoom() error {
	written := r.g.store.indexBytes + r.patchBytes
	if written < r.checkedAt+roomStep {
		return nil
	}
	r.checkedAt = written
	return r.awaitRoom(r.roomToDrop)
}

// roomToDrop is what a round that has got into the disk's reserve must leave, as a rewrite does.
// Deleting a staging first writes many small tables, and perhaps a new MANIFEST. Only received
// keys count, so that a copy of few keys fits on a nearly full disk.
func (r *roundReader) roomToDrop() uint64 {
	db := r.s.db
	disk, err := db.opts.FS.GetDiskUsage(db.opts.Dir)
	if err != nil || r.keys == nil || disk.AvailBytes >= uint64(db.toFlush()+db.lastRoom())+diskwatch.MustLeave(disk, math.MaxUint64) {
		return 0
	}
	return diskwatch.MustLeave(disk, min(r.keys.receivedBytes, db.kindsSize(r.g.number, kindUser, kindUser)))
}

// checkMergeRoom claims what a merge adds to the index, and its copy of the messages. Removed keys
// and subjects give their room back only after a compaction, so it counts on that only if it must
// try.
func (r *roundReader) checkMergeRoom() error {
	s, g, k := r.s, r.g, r.keys
	if g.store.indexBytes+r.patchBytes < roomStep {
		return nil
	}
	staged := g.store.cur.state
	keys, subjects := 1.0, 1.0
	if r.IsNeeded {
		keys = float64(k.setBytes-min(k.setBytes, k.goneBytes)) / float64(k.setBytes+1)
		subjects = float64(max(g.want.state.NumSubjects-s.cur.state.NumSubjects, 0)) / float64(staged.NumSubjects+1)
	}
	return r.awaitRoom(func() uint64 {
		all, patch := s.db.indexSize(g.number), s.db.kindsSize(g.number, kindPatch, kindPatch)
		added := keys*float64(patch) + subjects*float64(all-min(all, patch)) + float64(s.db.toFlush())
		return min(staged.Bytes, mergeRoom) + uint64(added)
	})
}

// compactionPatience is how long a round waits for the room that compactions give back.
const compactionPatience = 2 * time.Second

// awaitRoom returns a *RoomError unless the next flushes and some more bytes fit on the disk.
// Commits are smaller once they are flushed, so it makes a checkpoint before it gives up.
func (r *roundReader) awaitRoom(more func() uint64) error {
	db := r.s.db
	need := func() uint64 { return uint64(db.toFlush()+db.lastRoom()) + more() }
	fits := func() error {
		return r.Fits(need(), uint64(pebbleOf(db).Metrics().Levels[0].TablesSize+db.toFlush()+maxBaseLevel))
	}
	if fits() == nil {
		return nil
	}
	if _, err := db.Checkpoint(); err != nil {
		return err
	}
	if err := r.g.store.lookup.close(); err != nil {
		return err
	}
	for waited, idle := time.Duration(0), 0; ; waited += pacePause {
		err := fits()
		if err == nil {
			return nil
		}
		idle++
		if db.compactions.running.Load() > 0 {
			idle = 0
		}
		if idle > 10 || waited >= compactionPatience { // tables are deleted a little after their compaction
			r.isInterrupted = true
			return &RoomError{Taken: r.g.store.cur.state.Bytes + db.indexSize(r.g.number), Rest: need(), error: err}
		}
		if !base.Sleep(base.SystemClock, pacePause, db.closing) {
			return ErrClosed
		}
	}
}

// estimateRest adds to a RoomError what the round has not stored. in is the rest of the round.
func (r *roundReader) estimateRest(err error, in io.Reader) {
	room, ok := errors.AsType[*RoomError](err)
	if !ok {
		return
	}
	h := &r.header
	rest := h.bytes - min(h.bytes, r.recordBytes) + r.lack().IndexRoom
	if h.index == 0 && r.keys != nil { // the leader has no size for an index that is still in memory
		unread, _ := io.Copy(io.Discard, in) // if the round breaks off, the estimate is too low
		rest = uint64(unread)
	}
	room.Rest = max(room.Rest, rest)
}
