package msgstore

import (
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// These interfaces replace Pebble's types in fields that an exported type of this package can
// reach. Pebble's own types reach hundreds of generic functions, which Go compiles again in every
// package that sees one of them.
type (
	// reader is a pebble.Reader; see newIter.
	reader interface {
		Get(key []byte) (value []byte, closer io.Closer, err error)
		Close() error
	}
	// pebbleBatch is a *pebble.Batch.
	pebbleBatch interface {
		Len() int
		Empty() bool
		Set(key, value []byte, _ *pebble.WriteOptions) error
		Delete(key []byte, _ *pebble.WriteOptions) error
		DeleteRange(start, end []byte, _ *pebble.WriteOptions) error
		Commit(o *pebble.WriteOptions) error
		Close() error
	}
	// iterator is a *pebble.Iterator.
	iterator interface {
		First() bool
		Last() bool
		Next() bool
		Prev() bool
		SeekGE(key []byte) bool
		SeekPrefixGE(key []byte) bool
		Key() []byte
		ValueAndErr() ([]byte, error)
		Error() error
		Close() error
	}
)

func pebbleOf(db *DB) *pebble.DB { return db.p.(*pebble.DB) }

// indexSnapshot is a snapshot of Pebble. DB.Close waits for it, because Pebble panics if it is
// closed while a snapshot is read.
type indexSnapshot struct {
	*pebble.Snapshot
	done func()
}

// snapshotIndexLocked needs the mu of a store that is not closed.
func (s *Store) snapshotIndexLocked() reader {
	s.db.reading.Add(1)
	return indexSnapshot{pebbleOf(s.db).NewSnapshot(), s.db.reading.Done}
}

func (i indexSnapshot) Close() error {
	defer i.done()
	return i.Snapshot.Close()
}

// batch gathers changes in memory. Its methods return no errors, because only Pebble's indexed
// batches can fail before they are committed.
type batch struct{ pebbleBatch }

func newBatch(db *DB) batch { return batch{pebbleOf(db).NewBatch()} }

func (b batch) set(key, value []byte) { b.pebbleBatch.Set(key, value, nil) }
func (b batch) delete(key []byte)     { b.pebbleBatch.Delete(key, nil) }
func (b batch) deleteRange(start, end []byte) {
	b.pebbleBatch.DeleteRange(start, end, nil)
}
func (b batch) commit() error { return b.pebbleBatch.Commit(pebble.NoSync) }

func newIter(r reader, o *pebble.IterOptions) (iterator, error) {
	it, err := r.(pebble.Reader).NewIter(o)
	if err != nil {
		return nil, err
	}
	return it, nil
}

// indexFS is the filesystem that Pebble uses. Pebble makes state durable only by writing a new
// table or blob file, and a flush creates that file only after the set of its memtables is fixed.
// Before any such file is created, beforeTable makes the segments durable. So Pebble's state on
// disk never refers to segment bytes that a crash can lose. It matters that the hook is on the
// file's creation and not on the MANIFEST's sync: unsynced bytes may survive a crash, too, so a
// MANIFEST edit may take effect before it is synced.
//
// FlushBegin could also be the hook, but Pebble calls it with its central mutex held, and an fsync
// there would stop every reader and writer.
type indexFS struct {
	vfs.FS
	db *DB
}

func (fs indexFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob") {
		if category == flushCategory {
			fs.db.awaitCompactions()
		}
		if err := fs.db.beforeTable(); err != nil {
			return nil, err
		}
		if category == compactionCategory {
			return fs.createCompacted(name)
		}
	}
	if isManifest(fs.PathBase(name)) {
		return fs.createManifest(name, category)
	}
	return fs.create(name, category)
}

// Remove deletes no file once the DB has failed, because the MANIFEST on disk may lack Pebble's
// last edit and still refer to the file.
func (fs indexFS) Remove(name string) error {
	if fs.db.failure() != nil {
		return nil
	}
	return fs.FS.Remove(name)
}

func (fs indexFS) Unwrap() vfs.FS { return fs.FS }

// pebbleLogger passes Pebble's errors to the log, and its other lines to the trace log.
type pebbleLogger struct {
	base.Logger
	failed func() bool
}

func (l pebbleLogger) Infof(format string, args ...any) { l.Tracef("index: "+format, args...) }
func (l pebbleLogger) Errorf(format string, args ...any) {
	l.Logger.Errorf("index: "+format, args...)
}

// Fatalf is called when Pebble cannot write its MANIFEST while it opens. The DB has failed by then,
// and Pebble returns an error, so Fatalf need not panic. Once Pebble is open, it never sees such an
// error (writeManifest).
func (l pebbleLogger) Fatalf(format string, args ...any) {
	l.Logger.Errorf("index: "+format, args...)
	if !l.failed() {
		panic("index: " + fmt.Sprintf(format, args...))
	}
}

// maxManifest is the length in bytes from which Pebble begins a new MANIFEST. Each checkpoint adds
// to that file, and Pebble's own limit is more than a small disk has.
const maxManifest = 1 << 20

// maxBaseLevel is the size in bytes of the level into which Pebble merges flushed tables. The table
// of a checkpoint may have few keys, but they span the whole index. So every other checkpoint
// rewrites all of that level.
const maxBaseLevel = 1 << 20

// Flushed tables have a quarter of a segment's size, and those of each deeper level twice as much.
// So on a small disk a compaction needs little room, and a purge drops most tables without one.
const minTable = 64 << 10

// maxUpperTable bounds the tables of the two levels that maxBaseLevel adds. Those of the last level
// would otherwise be so large that each is rewritten several times for one flush.
const maxUpperTable = 2 << 20

func pebbleOptions(db *DB, log pebbleLogger) *pebble.Options {
	o, fs := &db.opts, indexFS{db.opts.FS, db}
	opts := &pebble.Options{
		FS:                          fs,
		Logger:                      log,
		DisableWAL:                  true,
		CacheSize:                   o.CacheSize,
		MemTableSize:                uint64(o.MemTableSize),
		MemTableStopWritesThreshold: math.MaxInt32, // see pace.go
		L0CompactionThreshold:       4,
		L0StopWritesThreshold:       math.MaxInt32,
		MaxManifestFileSize:         min(maxManifest, o.MemTableSize/8),
		LBaseMaxBytes:               maxBaseLevel,
		MaxOpenFiles:                500,
		FormatMajorVersion:          pebble.FormatNewest,
		CompactionConcurrencyRange:  func() (int, int) { return 1, 2 },
		BytesPerSync:                1 << 20,
		ReadOnly:                    o.ReadOnly,
	}
	opts.EventListener = &pebble.EventListener{
		// Fail the DB, because Pebble would retry at once and for ever.
		BackgroundError:   func(err error) { db.fail(fmt.Errorf("write index: %w", err)) },
		DataCorruption:    func(info pebble.DataCorruptionInfo) { db.fail(base.Corruptf("index: %v", info.Details)) },
		FlushBegin:        func(pebble.FlushInfo) { db.beginFlush() },
		FlushEnd:          func(pebble.FlushInfo) { db.compactions.flushed.Add(max(db.flushing.Swap(0), 1)) },
		CompactionBegin:   func(pebble.CompactionInfo) { db.compactions.begin() },
		CompactionEnd:     func(pebble.CompactionInfo) { db.compactions.end() },
		PossibleAPIMisuse: func(info pebble.PossibleAPIMisuseInfo) { o.Logger.Debugf("index: %v", info) },
	}
	for i := range opts.Levels {
		opts.TargetFileSizes[i] = min(max(o.SegmentSize/4, minTable)<<i, maxUpperTable<<max(i-2, 0))
		opts.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		opts.Levels[i].FilterType = pebble.TableFilter
		opts.Levels[i].BlockSize = 4 << 10 // most reads are of single keys, and not in the cache
		opts.Levels[i].IndexBlockSize = 64 << 10
		opts.Levels[i].Compression = func() *block.CompressionProfile { return block.FastestCompression }
	}
	scheduler := stoppingScheduler{pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest(), db}
	opts.Experimental.CompactionScheduler, db.compactions.wake = scheduler, scheduler.wake
	return opts
}

func openPebble(db *DB, dir string) (*pebble.DB, error) {
	o, log := &db.opts, pebbleLogger{db.opts.Logger, func() bool { return db.failure() != nil }}
	for _, prepare := range []func(vfs.FS, string) error{dropLogs, storeManifests, beginWithNewestFormat} {
		if o.ReadOnly {
			break
		}
		if err := prepare(o.FS, dir); err != nil {
			return nil, fmt.Errorf("open index: %w", err)
		}
	}
	if !o.ReadOnly && !db.hasRoom(0, roomToOpen) {
		if err := dropStrayTables(o.FS, dir, log); err != nil { // the index may open all the same
			o.Logger.Warnf("message store in %s: disk space cannot be released: %v", o.Dir, err)
		}
	}
	p, err := pebble.Open(dir, pebbleOptions(db, log))
	if oserror.IsNotExist(err) || pebble.IsCorruptionError(err) {
		return nil, base.Corruptf("opening index: files are missing or damaged (in a cluster, move the store directory away: other servers fill a new one): %w", err)
	}
	if err != nil {
		return nil, fmt.Errorf("open index: %w", err)
	}
	return p, nil
}

// stoppingScheduler allows no compactions while they are paused or once the DB has failed, because
// Pebble retries a failed compaction at once and for ever. It also allows none while flushes are
// gathered. It wraps Pebble's usual scheduler without that scheduler's timer. So a second
// compaction can begin only when a table is written or another compaction ends.
type stoppingScheduler struct {
	pebble.CompactionScheduler
	db *DB
}

func (s stoppingScheduler) Register(goroutines int, p pebble.DBForCompaction) {
	s.CompactionScheduler.Register(goroutines, stoppingDB{p, s.db})
}

// wake takes a turn and gives it back, which the scheduler passes on to a compaction that waits.
func (s stoppingScheduler) wake() {
	if ok, turn := s.TrySchedule(); ok {
		turn.Done()
	}
}

type stoppingDB struct {
	pebble.DBForCompaction
	db *DB
}

// GetAllowedWithoutPermission implements pebble.DBForCompaction: how many compactions may run.
func (p stoppingDB) GetAllowedWithoutPermission() int {
	if p.db.failure() != nil || p.db.compactions.isPaused() || p.db.compactions.gathering.Load() {
		return 0
	}
	return p.DBForCompaction.GetAllowedWithoutPermission()
}

// dropLogs removes Pebble's write-ahead logs, which are empty. Pebble would try to flush them, and
// its Open would not return while the disk is full.
func dropLogs(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, ".log") {
			if err := fs.Remove(fs.PathJoin(dir, name)); err != nil {
				return err
			}
		}
	}
	return nil
}
