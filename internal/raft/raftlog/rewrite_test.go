package raftlog

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

// After Renew, an idle replica does not keep old files from being released, and still has all its
// entries.
func TestRenew(t *testing.T) {
	fs := vfs.NewMem()
	o := Options{FS: fs, Dir: "raft", SegmentSize: 16 << 10, CacheBytes: 1}
	l := mustOpen(t, o)
	for next := uint64(1); next <= 9; next++ {
		if err := appendWait(l, Batch{Group: 2, Replica: 1, HardState: hard(4, 1, next), Entries: entries(next, 4, strings.Repeat("x", int(next)))}); err != nil {
			t.Fatal(err)
		}
	}
	l.Group(2, 1).Compact(3)
	fillFiles(t, l, 1, 6)
	if held := l.Pressure(); len(held) != 1 || held[0] != 2 {
		t.Fatalf("groups %v hold files back", held)
	}
	check := func() {
		t.Helper()
		got, err := l.Group(2, 1).Entries(4, 10, 1<<20)
		if err != nil || len(got) != 6 {
			t.Fatalf("%d entries, %v", len(got), err)
		}
		for i, e := range got {
			if len(e.Data) != 4+i || e.GetTerm() != 4 {
				t.Errorf("entry %d: %v", 4+i, e)
			}
		}
	}
	l.Group(2, 1).Renew()
	// This batch completes after the renewal.
	if err := appendWait(l, Batch{Group: 2, Replica: 1, MustSync: true}); err != nil {
		t.Fatal(err)
	}
	if held := l.Pressure(); len(held) > 0 {
		t.Errorf("groups %v hold files back", held)
	}
	check()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if n := l.Stats().Segments; n > 2 {
		t.Errorf("%d files are left", n)
	}
	l = mustOpen(t, o)
	defer l.Close()
	check()
}

// Renewals wait for other batches to write as much, except to leave a retired file.
func TestRenewalsArePaced(t *testing.T) {
	l := mustOpen(t, Options{FS: vfs.NewMem(), Dir: "raft", SegmentSize: 16 << 10})
	defer l.Close()
	var stuck []*Group
	for id := base.GroupID(2); id < 8; id++ {
		if err := appendWait(l, Batch{Group: id, Replica: 1, Entries: entries(1, 1, strings.Repeat("x", 10<<10))}); err != nil {
			t.Fatal(err)
		}
		stuck = append(stuck, l.Group(id, 1))
	}
	renew := func(groups []*Group) (moved int) {
		t.Helper()
		before := l.Stats().BytesWritten
		for _, g := range groups {
			g.Renew()
		}
		// This batch completes after the renewals.
		if err := appendWait(l, Batch{Group: 2, Replica: 1, MustSync: true}); err != nil {
			t.Fatal(err)
		}
		return int(l.Stats().BytesWritten-before) / (10 << 10)
	}
	if moved := renew(stuck); moved != 2 {
		t.Errorf("%d replicas moved, want 2", moved)
	}
	fillFiles(t, l, 1, 3)
	if moved := renew(stuck[2:]); moved != 2 {
		t.Errorf("%d replicas moved after other batches, want 2", moved)
	}
	l.Retire()
	basetest.Until(t, "the log has left its retired file", func() bool {
		l.Retiring()
		firstFresh := l.retirement.Load()
		return firstFresh > 0 && l.currentFile() >= uint64(firstFresh)
	})
	if moved := renew(stuck); moved != len(stuck) {
		t.Errorf("%d replicas left retired files, want all", moved)
	}
}
