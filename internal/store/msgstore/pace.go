package msgstore

import (
	"errors"
	"fmt"
	"time"

	"weir/internal/base"
)

// Flushes and compactions of the index can fall behind the commits. Pebble would then delay writes
// with its locks held, until a flush or a compaction succeeds, which is for ever if the disk fails.
// So Pebble's limits are turned off. Instead, a flush waits while level 0 has too many tables, and
// a Commit waits, without a lock, while too many bytes are unflushed. Both stop waiting when the DB
// fails. They also stop waiting when the disk is full.

// maxSublevels is how many tables at level 0 a lookup may have to search.
const maxSublevels = 24

// pacePause is the time between two checks whether a wait is over.
const pacePause = 10 * time.Millisecond

// flushCategory is Pebble's category for the files that a flush writes.
const flushCategory = "pebble-memtable-flush"

func (db *DB) beginFlush() {
	size := db.unflushed.Swap(0)
	db.flushing.Store(size)
	db.sinceCheckpoint.Add(size)
}

// awaitCompactions delays a flush until level 0 has room for its table.
func (db *DB) awaitCompactions() {
	db.compactions.gather(db.mayGatherFlushes())
	for db.failure() == nil && !db.compactions.isPaused() && db.isLevel0Full() {
		if !base.Sleep(base.SystemClock, pacePause, db.closing) {
			return
		}
	}
}

// A flush of subjects in no order spans the whole index, so taking it to the last level rewrites
// all of that. Pebble does so after each flush with many deletes, if it has the time. Therefore the
// compactions of a busy index wait until they can merge gatheredFlushes at once. That changes only
// when tables are rewritten, and never delays a flush, which waits only at maxSublevels.
const gatheredFlushes = 6

// isBusy reports whether an index is busy that flushes so many bytes between two checkpoints.
func (db *DB) isBusy(flushed int64) bool { return flushed >= db.opts.MemTableSize/8 }

// mayGatherFlushes reports whether compactions should wait for further flushes. They never wait in
// memory, on a disk that is short of room, or in an index that is no larger than a few flushes.
// Only a flush may ask, because Pebble's metrics block while its MANIFEST waits for room.
func (db *DB) mayGatherFlushes() bool {
	if db.opts.Memory || !db.isBusy(db.sinceCheckpoint.Load()) {
		return false
	}
	m, memTable := pebbleOf(db).Metrics(), db.opts.MemTableSize
	isLarge := m.Total().TablesSize-m.Levels[0].TablesSize >= 2*memTable
	return isLarge && m.Levels[0].Sublevels < gatheredFlushes && db.hasRoom(0, backlogParts*gatheredFlushes*memTable)
}

// gather makes compactions wait for further flushes, or ends their wait.
func (c *compactions) gather(on bool) {
	if c.gathering.Swap(on) && !on {
		c.wake()
	}
}

// backlogParts is how many times level 0 must fit into the free space of the disk.
const backlogParts = 8

// isLevel0Full reports whether compactions are too far behind for another flush. On a nearly full
// disk they must keep up, because a deleted key takes more room until it is compacted.
func (db *DB) isLevel0Full() bool {
	level := pebbleOf(db).Metrics().Levels[0]
	return level.Sublevels >= maxSublevels ||
		level.Sublevels > 1 && db.compactions.running.Load() > 0 && !db.hasRoom(0, backlogParts*level.TablesSize)
}

// mayDelayCommit reports whether awaitFlush may have to wait.
func (db *DB) mayDelayCommit() bool {
	return db.unflushed.Load() >= db.opts.MemTableSize || db.compactions.isPaused()
}

// awaitFlush delays a Commit while a memtable or more waits for a flush to begin, or while it
// would get too far ahead of paused compactions.
func (db *DB) awaitFlush() error {
	for db.unflushed.Load() >= db.opts.MemTableSize || db.holdsCommits() {
		if err := errors.Join(db.failure(), db.shortage.err()); err != nil {
			return err
		}
		if db.holdsCommits() {
			db.compactions.resume()
		} else if err := db.ensureFlush(); err != nil {
			return fmt.Errorf("flush index: %w", err)
		}
		if !base.Sleep(base.SystemClock, pacePause, db.closing) {
			return ErrClosed
		}
	}
	return nil
}
