package msgstore

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"weak"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/state/msg"
)

// TestClosedStoresAreReleased closes stores that have tables in memory, and leaves one open.
func TestClosedStoresAreReleased(t *testing.T) {
	b := tableBudget{max: 1 << 20}
	var stores []*Store
	for range 100 {
		s := new(Store)
		b.loaded = append(b.loaded, loadedTable{s, new(segment), 10}, loadedTable{s, new(segment), 10})
		b.used.Add(20)
		stores = append(stores, s)
	}
	for _, s := range stores[1:] {
		s.closed.Store(true)
		b.noteOutdated(0)
	}
	if n, used := len(b.loaded), b.used.Load(); n != 2 || used != 20 {
		t.Errorf("%d tables with %d bytes are left, want 2 with 20", n, used)
	}
}

// A store that does not grow must not gather the tables of the segments that it has had.
func TestTablesOfDroppedSegmentsLeaveMemory(t *testing.T) {
	const kept, rounds = 4000, 40
	for name, replaced := range map[string]func(seq uint64) uint64{
		"oldest message": func(seq uint64) uint64 { return seq % kept },
		"some key":       func(seq uint64) uint64 { return seq * 0x9e3779b97f4a7c15 >> 40 % (kept + seq%7*kept/8) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLimitedStore(t, vfs.NewMem(), 0)
				for range rounds {
					for range kept {
						l.put(fmt.Sprint("key.", replaced(l.s.State().LastSeq+1)))
					}
					l.must(l.s.Commit(l.s.Applied() + 1))
					l.checkpoint()
				}
				if loaded, segments := len(l.s.db.tables.loaded), len(l.s.segs); loaded > 2*segments {
					t.Errorf("%d tables are in memory for %d segments", loaded, segments)
				}
			})
		})
	}
}

// The tables of other stores do not put that off for long, however many they are.
func TestTablesOfDroppedSegmentsLeaveBesideOthers(t *testing.T) {
	b := tableBudget{max: 1 << 20}
	s := new(Store)
	for range 1000 {
		b.add(s, new(segment), newTable())
	}
	others := b.used.Load()
	for range 100 {
		g := new(segment)
		g.tab.Store(&table{offs: make([]uint32, 2000)})
		b.add(s, g, g.tab.Load())
		b.drop(g)
		if kept := b.used.Load() - others; kept > b.max/outdatedParts {
			t.Fatalf("the tables of dropped segments have %d bytes", kept)
		}
	}
}

func TestTablesLeaveMemoryAtARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimitedStore(t, vfs.NewMem(), 20_000)
		l.publish(1, 20_000)
		var image bytes.Buffer
		snapshot, err := l.s.Snapshot()
		l.must(err)
		_, err = snapshot.WriteTo(&image)
		l.must(errors.Join(err, snapshot.Close()))
		l.must(l.s.Restore(&image))
		for _, loaded := range l.s.db.tables.loaded {
			if !slices.Contains(l.s.segs, loaded.g) {
				t.Errorf("the table of the former segment %d is in memory", loaded.g.id)
			}
		}
	})
}

func TestTablesLeaveMemoryWithTheirStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimitedStore(t, vfs.NewMem(), 20_000)
		l.publish(1, 20_000)
		tables := &l.s.db.tables
		tables.max = 2 * tables.used.Load()
		l.must(l.s.db.Remove(1, 1))
		if len(tables.loaded) > 0 {
			t.Errorf("%d tables are in memory", len(tables.loaded))
		}
	})
}

func TestTrimmedTablesLeaveMemory(t *testing.T) {
	var b tableBudget
	s := new(Store)
	g := new(segment)
	g.tab.Store(newTable())
	g.dropped.Store(true)
	b.add(s, g, g.tab.Load())
	b.add(s, new(segment), new(table))
	trimmed := weak.Make(g.tab.Load())
	b.trim()
	runtime.GC()
	if trimmed.Value() != nil {
		t.Error("the table is still in memory")
	}
	runtime.KeepAlive(&b)
}

// put stores a message in the place of its subject's earlier one.
func (l limitedStore) put(subject string) {
	earlier, isReplaced, err := l.s.FirstFor(subject)
	l.must(err)
	l.must(l.s.Append(&msg.Message{Seq: l.s.State().LastSeq + 1, Subject: subject}))
	if isReplaced {
		_, _, err = l.s.Delete(earlier, false)
		l.must(err)
	}
}
