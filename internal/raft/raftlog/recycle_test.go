package raftlog

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestFilesAreUsedAgain checks that files are recycled instead of deleted when a checkpoint
// releases as many files at once as the log fills before the next checkpoint.
func TestFilesAreUsedAgain(t *testing.T) {
	var deleted atomic.Int32
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpRemove {
			deleted.Add(1)
		}
		return nil
	}))
	l := mustOpen(t, Options{FS: fs, Dir: "raft", SegmentSize: 16 << 10})
	defer l.Close()
	next := uint64(1)
	const files = 8
	for round := range uint64(4) {
		for ; l.currentFile() < (round+1)*files; next++ {
			if err := appendWait(l, Batch{Group: 1, Replica: 1, Entries: entries(next, 1, strings.Repeat("x", 1<<10))}); err != nil {
				t.Fatal(err)
			}
		}
		l.Group(1, 1).Compact(next - 1)
	}
	if n := deleted.Load(); n > 0 {
		t.Errorf("%d files were deleted", n)
	}
}

// TestNewLogIsShort checks that a new log does not create much more file space than it needs,
// because every byte of a file is written once before it is used.
func TestNewLogIsShort(t *testing.T) {
	fs := vfs.NewMem()
	l := mustOpen(t, Options{FS: fs, Dir: "raft"})
	const used, more = 12 << 20, 32 << 20 // two files
	data := strings.Repeat("x", 1<<20)
	for i := range uint64(used / len(data)) {
		if err := appendWait(l, Batch{Group: 1, Replica: 1, Entries: entries(i+1, 1, data)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	names, err := fs.List("raft")
	if err != nil {
		t.Fatal(err)
	}
	made := int64(0)
	for _, name := range names {
		info, err := fs.Stat(fs.PathJoin("raft", name))
		if err != nil {
			t.Fatal(err)
		}
		made += info.Size()
	}
	if made > used+more {
		t.Errorf("files of %d MiB for %d MiB", made>>20, used>>20)
	}
}

// TestFileOfEarlierReleases checks that Open deletes the empty file that releases up to 0.2.0 may
// leave beside the log.
func TestFileOfEarlierReleases(t *testing.T) {
	fs := vfs.NewMem()
	l := mustOpen(t, Options{FS: fs, Dir: "raft"})
	if err := errors.Join(appendWait(l, Batch{Group: 1, Replica: 1, HardState: hard(1, 1, 1), Entries: entries(1, 1, "a")}), l.Close()); err != nil {
		t.Fatal(err)
	}
	f, err := fs.Create("raft/"+wipeName, vfs.WriteCategoryUnspecified)
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, Options{FS: fs, Dir: "raft"})
	defer l.Close()
	if last, err := l.Group(1, 1).LastIndex(); last != 1 || err != nil {
		t.Errorf("the log ends at %d: %v", last, err)
	}
	if _, err := fs.Stat("raft/" + wipeName); err == nil {
		t.Error("the file is still there")
	}
}

// A log that is shrunk gives up its long files, and does not underrate what they held.
func TestShrunkLog(t *testing.T) {
	fs, next := vfs.NewMem(), uint64(1)
	data := strings.Repeat("x", 32<<10)
	write := func(l *Log, files uint64) {
		for ; l.currentFile() < files; next++ {
			if err := appendWait(l, Batch{Group: 1, Replica: 1, Entries: entries(next, 1, data)}); err != nil {
				t.Fatal(err)
			}
			l.Group(1, 1).Compact(next)
		}
	}
	l := mustOpen(t, Options{FS: fs, Dir: "raft", Shrink: 16})
	write(l, 5)
	from, to := l.Opened(), l.Synced()
	distance := l.Distance(from, to)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, Options{FS: fs, Dir: "raft", Shrink: 64})
	if got := l.Distance(from, to); got < distance {
		t.Errorf("the distance was %d bytes, and is %d", distance, got)
	}
	write(l, 20)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	names, _ := fs.List("raft")
	for _, name := range names {
		if info, err := fs.Stat("raft/" + name); err != nil || info.Size() > 256<<10 {
			t.Errorf("%s is still long: %v", name, err)
		}
	}
}
