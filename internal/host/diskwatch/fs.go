// Package diskwatch detects a disk that hangs, is slow or is nearly full, by the operations on the
// store's files.
package diskwatch

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
)

// FS is a filesystem that knows the age of its oldest unfinished operation, because a disk that
// hangs reports no error. If a write fails for lack of space, FS releases the reserve and tries
// again; see Room.
type FS struct {
	hostfs.Layer
	Room  Room
	Meter Meter
	clock base.Clock
	// short tracks writes, and syncs of the Raft log's records, which take milliseconds. bulk
	// tracks all other operations, such as the sync of a large file, which may take seconds on a
	// working disk.
	short, bulk opAges

	beating sync.Mutex
}

// Watch wraps fs for a store in dir.
func Watch(fs vfs.FS, dir string, clock base.Clock, log base.Logger) *FS {
	w := &FS{clock: clock, Room: Room{fs: fs, dir: dir, clock: clock, log: log}}
	w.Room.files = func() (free, total uint64) { return hostfs.FreeFiles(fs, dir) }
	w.Layer = hostfs.Layer{FS: fs, Do: w.timed, Opened: w.opened}
	w.Room.open()
	return w
}

// Beat begins the next beat and returns the ages of the oldest operations.
func (fs *FS) Beat() Ages {
	fs.beating.Lock()
	defer fs.beating.Unlock()
	return Ages{fs.short.beat(), fs.bulk.beat()}
}

// opAges counts the running operations by the beat in which they began. Ages are measured in the
// observer's beats and not in time, so that a process that was suspended does not blame the disk.
type opAges struct {
	now   atomic.Uint32
	begun [opBeats]atomic.Int32
}

// opBeats bounds the ages that can be distinguished.
const opBeats = 128

// begin counts an operation. The caller decrements the returned counter when the operation ends.
func (a *opAges) begin() *atomic.Int32 {
	n := &a.begun[a.now.Load()%opBeats]
	n.Add(1)
	return n
}

// beat begins the next beat and returns the age of the oldest operation. One goroutine at a time
// calls it.
func (a *opAges) beat() (oldest int) {
	now := a.now.Load()
	for age := opBeats - 1; age > 0; age-- {
		if a.begun[(now-uint32(age))%opBeats].Load() > 0 {
			oldest = age
			break
		}
	}
	if oldest < opBeats-1 {
		a.now.Store(now + 1)
	}
	return oldest
}

func (fs *FS) timed(_ string, op func() error) error {
	defer fs.bulk.begin().Add(-1)
	return op()
}

func (fs *FS) opened(name string, f vfs.File) vfs.File {
	t := &timedFile{File: hostfs.File{File: f}, fs: fs, writes: unawaited}
	switch {
	case fs.PathBase(fs.PathDir(name)) == "raft", fs.PathBase(name) == probeName:
		t.writes = logWrite
	case strings.HasSuffix(name, ".seg"):
		t.writes = messageWrite
	}
	return t
}

// measure notes the end of an operation that has written some bytes.
func (fs *FS) measure(kind opKind, bytes int, begun time.Duration) {
	fs.Meter.load.Add(int64(bytes))
	fs.Meter.note(kind, fs.clock.Elapsed()-begun)
}

// measureRead notes the end of a read.
func (fs *FS) measureRead(bytes int, begun time.Duration) {
	if fs.clock.Elapsed()-begun >= uncachedRead {
		fs.Meter.load.Add(int64(bytes))
	}
}

// timedFile is a file of an FS. SyncWhole is not timed, because it also syncs the data of other
// programs, which can take any time on a working disk.
type timedFile struct {
	hostfs.File
	fs     *FS
	writes opKind
}

func (f *timedFile) Read(b []byte) (int, error) {
	defer f.fs.bulk.begin().Add(-1)
	return f.File.Read(b)
}

func (f *timedFile) ReadAt(b []byte, off int64) (int, error) {
	defer f.fs.bulk.begin().Add(-1)
	defer f.fs.measureRead(len(b), f.fs.clock.Elapsed())
	return f.File.ReadAt(b, off)
}

func (f *timedFile) Write(b []byte) (int, error) {
	defer f.fs.short.begin().Add(-1)
	f.fs.Room.used.Add(uint64(len(b)))
	defer f.fs.measure(f.writes, len(b), f.fs.clock.Elapsed())
	n, err := f.File.Write(b)
	if f.fs.Room.helps(err) {
		var more int
		more, err = f.File.Write(b[n:])
		n += more
	}
	return n, err
}

func (f *timedFile) WriteAt(b []byte, off int64) (int, error) {
	defer f.fs.short.begin().Add(-1)
	f.fs.Room.used.Add(uint64(len(b)))
	defer f.fs.measure(f.writes, len(b), f.fs.clock.Elapsed())
	n, err := f.File.WriteAt(b, off)
	if f.fs.Room.helps(err) {
		n, err = f.File.WriteAt(b, off)
	}
	return n, err
}

func (f *timedFile) Preallocate(offset, length int64) error {
	defer f.fs.bulk.begin().Add(-1)
	return f.File.Preallocate(offset, length)
}

func (f *timedFile) Sync() error {
	defer f.fs.bulk.begin().Add(-1)
	return f.File.Sync()
}

func (f *timedFile) SyncTo(length int64) (bool, error) {
	defer f.fs.bulk.begin().Add(-1)
	return f.File.SyncTo(length)
}

// SyncData counts as a short operation for the Raft log, which syncs records with it. The log syncs
// new files with Sync.
func (f *timedFile) SyncData() error {
	ages := &f.fs.bulk
	if f.writes == logWrite {
		defer f.fs.measure(logSync, 0, f.fs.clock.Elapsed())
		ages = &f.fs.short
	}
	defer ages.begin().Add(-1)
	return f.File.SyncData()
}
