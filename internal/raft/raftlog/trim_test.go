package raftlog

import (
	"strings"
	"testing"
	"time"
	"weir/internal/base"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestTrim checks that Trim leaves a lightly used log with its current and next file, and an unused
// log with only its current file.
func TestTrim(t *testing.T) {
	fs := vfs.NewMem()
	l := mustOpen(t, Options{FS: fs, Dir: "raft", SegmentSize: 16 << 10})
	defer l.Close()
	idle := Batch{Group: 2, Replica: 1, HardState: hard(4, 1, 1), Entries: entries(1, 4, "stays")}
	if err := appendWait(l, idle); err != nil {
		t.Fatal(err)
	}
	data, next := strings.Repeat("x", 1<<10), uint64(1)
	for ; l.Stats().Segments < 6; next++ {
		if err := appendWait(l, Batch{Group: 1, Replica: 1, HardState: hard(1, 1, next), Entries: entries(next, 1, data)}); err != nil {
			t.Fatal(err)
		}
	}
	l.Group(1, 1).Compact(next - 1)
	files := func() int {
		names, err := fs.List("raft")
		if err != nil {
			t.Fatal(err)
		}
		n := 0
		for _, name := range names {
			if info, err := fs.Stat(fs.PathJoin("raft", name)); err == nil && info.Size() >= 16<<10 {
				n++
			}
		}
		return n
	}
	before := files()
	if err := l.Group(2, 1).Remove(); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); files() > 2; {
		l.Trim(0)
		if time.Now().After(end) {
			t.Fatalf("%d files, %d before", files(), before)
		}
		// This batch stores nothing. If the current file were nearly full, the next file would be
		// kept.
		if err := appendWait(l, Batch{Group: 1, Replica: 1, MustSync: true}); err != nil {
			t.Fatal(err)
		}
	}
	if before <= 2 {
		t.Errorf("%d files before", before)
	}
	for end := time.Now().Add(time.Minute); files() > 1; {
		l.Trim(0)
		if time.Now().After(end) {
			t.Fatalf("%d files of a log that is not used", files())
		}
	}
	if err := appendWait(l, Batch{Group: 1, Replica: 1, HardState: hard(1, 1, next), Entries: entries(next, 1, "behind")}); err != nil {
		t.Fatal(err)
	}
	if last, err := l.Group(1, 1).LastIndex(); last != next || err != nil {
		t.Errorf("last index %d, %v", last, err)
	}
}

// The anchors of very many replicas fill more than a file. They must not be moved from file to file
// endlessly, and files without anchors or needed entries are still released.
func TestAnchorsFillFiles(t *testing.T) {
	const groups = 500
	l := mustOpen(t, Options{FS: vfs.NewMem(), Dir: "raft", SegmentSize: 16 << 10})
	defer l.Close()
	write := func(index uint64) {
		t.Helper()
		for id := range base.GroupID(groups) {
			if err := appendWait(l, Batch{Group: id + 1, Replica: 1, HardState: hard(1, 1, index), Entries: entries(index, 1, "data")}); err != nil {
				t.Fatal(err)
			}
			l.Group(id+1, 1).Compact(index)
		}
	}
	most := 0
	for index := range uint64(15) {
		write(index + 1)
		if index == 5 {
			most = l.Stats().Segments
		}
		l.Trim(0)
	}
	// The writer's batch sizes vary between runs, and so do the positions of the anchors. Endless
	// moving would add several files in each of the last nine rounds.
	if n := l.Stats().Segments; n > most+most/2 {
		t.Errorf("%d files, %d at the beginning", n, most)
	}
}
