package msgstore

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
)

// Rewrites of segments and compactions of the index write before they free anything. They must not
// take the last room of the disk, because a purge or a delete needs that for its checkpoint. So a
// segment is rewritten only if it fits. The size of a compaction is not known ahead, so it is
// cancelled when room runs out. Pebble then deletes its tables, and compactions pause.

// hasRoom reports whether rewrites that have taken some bytes may write more bytes. A disk that
// does not report its size has room.
func (db *DB) hasRoom(taken, more int64) bool {
	disk, err := db.opts.FS.GetDiskUsage(db.opts.Dir)
	return err != nil || disk.TotalBytes == 0 || disk.AvailBytes >= uint64(more)+diskwatch.MustLeave(disk, uint64(taken+more))
}

// toFlush returns the bytes of the commits that are not yet in tables.
func (db *DB) toFlush() int64 { return db.unflushed.Load() + db.flushing.Load() }

// lastRoom is the room that commits leave, so that the server can start and remove a store.
func (db *DB) lastRoom() int64 { return min(db.opts.MemTableSize/4, roomToOpen) }

// deletesPatience is the longest delay of awaitRoomForDeletes.
const deletesPatience = 5 * time.Second

// awaitRoomForDeletes delays a Commit that removes many subjects or keys from a nearly full disk,
// until the index has compacted the earlier ones. If they are long, one step is larger than a
// memtable, and a few would take the whole reserve. It refuses a step that does not fit.
func (s *Store) awaitRoomForDeletes() error {
	db, size := s.db, s.unsetBytes
	for _, e := range s.shrunk {
		if !e.inRun {
			size += int64(len(e.subject))
		}
	}
	if size < roomStep {
		return nil
	}
	for waited := time.Duration(0); !db.hasRoom(0, db.toFlush()+backlogParts*size); waited += pacePause {
		need := db.toFlush() + size + db.lastRoom()
		if db.flushing.Load() == 0 && db.compactions.running.Load() == 0 && db.hasRoom(0, need) {
			break
		}
		if waited >= deletesPatience {
			if disk, err := db.opts.FS.GetDiskUsage(db.opts.Dir); err == nil && disk.AvailBytes < uint64(need) {
				return fmt.Errorf("write index: %w", syscall.ENOSPC)
			}
			break
		}
		if err := errors.Join(db.failure(), s.lookup.close()); err != nil {
			return err
		}
		if !base.Sleep(base.SystemClock, pacePause, db.closing) {
			return ErrClosed
		}
	}
	return nil
}

// checkFlushRoom refuses a Commit while compactions pause and the disk has little more room than
// the next flushes need. The index would otherwise grow to the last byte, as when many keys expire.
func (db *DB) checkFlushRoom() error {
	for {
		at := db.compactions.pausedAt.Load()
		if at == nil || db.hasRoom(0, db.toFlush()+db.lastRoom()) {
			return nil
		}
		if base.SystemClock.Now().Sub(*at) >= giveBackTime || !base.Sleep(base.SystemClock, roomPause, db.closing) {
			return fmt.Errorf("write index: %w", syscall.ENOSPC)
		}
	}
}

// holdsCommits reports whether commits must wait for the end of a pause, because much was flushed
// during it. Pebble compacts the overlapping tables of level 0 all at once. If a purge ran on, its
// deletes would gather there until that compaction never fits again.
func (db *DB) holdsCommits() bool {
	return db.compactions.isPaused() && db.compactions.flushed.Load()+db.flushing.Load() >= db.opts.MemTableSize/2
}

// giveBackTime is how long the tables of a cancelled compaction may keep their room.
const giveBackTime = time.Second

// compactions is the state of the index's compactions.
type compactions struct {
	running   atomic.Int32
	ended     atomic.Uint64             // counts the compactions that have ended
	written   atomic.Int64              // bytes since no compaction was running
	pausedAt  atomic.Pointer[time.Time] // nil unless compactions are paused
	flushed   atomic.Int64              // bytes of the flushes that have ended since the pause began
	gathering atomic.Bool               // see gatheredFlushes
	wake      func()                    // makes Pebble begin the compactions that wait
}

func (c *compactions) isPaused() bool { return c.pausedAt.Load() != nil }

func (c *compactions) begin() {
	if c.running.Add(1) == 1 {
		c.written.Store(0)
	}
}

func (c *compactions) end() {
	c.running.Add(-1)
	c.ended.Add(1)
}

// Each attempt may write as many bytes as are free. So the pause is long unless the index has
// changed, as it does by a purge.
const (
	shortPause = 2 * time.Second
	longPause  = time.Minute
)

// resume ends a pause that has lasted long enough.
func (c *compactions) resume() {
	pause := longPause
	if c.flushed.Load() > 0 {
		pause = shortPause
	}
	if at := c.pausedAt.Load(); at != nil && base.SystemClock.Now().Sub(*at) >= pause && c.pausedAt.CompareAndSwap(at, nil) {
		c.wake()
	}
}

// cancel pauses compactions, and returns the error with which Pebble gives one up quietly.
func (c *compactions) cancel() error {
	now := base.SystemClock.Now()
	c.flushed.Store(0)
	c.pausedAt.Store(&now)
	return fmt.Errorf("the disk is nearly full: %w", pebble.ErrCancelledCompaction)
}

// compactionCategory is Pebble's category for the files that a compaction writes.
const compactionCategory = "pebble-compaction"

// roomStep is how many bytes compactions write between two looks at the free space.
const roomStep = 128 << 10

// compactedFile is a table that a compaction writes.
type compactedFile struct {
	vfs.File
	db *DB
}

func (fs indexFS) createCompacted(name string) (vfs.File, error) {
	f, err := fs.FS.Create(name, compactionCategory)
	if diskwatch.LacksRoom(err) {
		err = fs.db.compactions.cancel()
	}
	if err != nil {
		return nil, err
	}
	return compactedFile{f, fs.db}, nil
}

func (f compactedFile) Write(b []byte) (int, error) {
	c, more := &f.db.compactions, int64(len(b))
	if taken := c.written.Add(more) - more; taken/roomStep != (taken+more)/roomStep && !f.db.hasRoom(taken, more) {
		return 0, c.cancel()
	}
	n, err := f.File.Write(b)
	if diskwatch.LacksRoom(err) {
		err = c.cancel()
	}
	return n, err
}
