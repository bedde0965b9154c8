package raftlog

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

func relaxedBatch(group base.GroupID, index uint64) Batch {
	return Batch{Group: group, Replica: 1, Relaxed: true, Entries: entries(index, 1, fmt.Sprint(index))}
}

// lastAfterCrash returns the last index of a group's log after a crash in which the given
// percentage of unsynced blocks survives. It also checks that the recovered log can be filled up to
// the next file and opened again.
func lastAfterCrash(t *testing.T, fs *vfs.MemFS, group base.GroupID, percent int, rng *rand.Rand) uint64 {
	t.Helper()
	o := crashOptions(fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng}))
	l := mustOpen(t, o)
	last := lastIntact(t, l, group)
	next := last
	for was := l.currentFile(); l.currentFile() == was; {
		next++
		if err := appendWait(l, Batch{Group: group, Replica: 1, Entries: entries(next, 1, strings.Repeat("x", 4<<10))}); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, o)
	defer l.Close()
	if again := lastIntact(t, l, group); again != next {
		t.Fatalf("%d entries of %d after another start", again, next)
	}
	return last
}

// lastIntact returns the last index of a group's log, and fails the test if any replica is damaged.
func lastIntact(t *testing.T, l *Log, group base.GroupID) uint64 {
	t.Helper()
	if l.LostUnknown() {
		t.Fatal("counts as damage")
	}
	for _, g := range l.Groups() {
		if g.Damaged != nil {
			t.Fatal(g.Damaged)
		}
	}
	last, err := l.Group(group, 1).LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	return last
}

// A relaxed batch completes without a sync and survives a crash of the process. It becomes durable
// with the next batch that needs a sync, on SyncApplied, or after RelaxedDelay.
func TestRelaxed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewCrashableMem()
		l := mustOpen(t, crashOptions(fs))
		defer l.Close()
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		want := func(index uint64, when string) {
			t.Helper()
			if last := lastAfterCrash(t, fs, 1, 0, nil); last != index {
				t.Fatalf("%s: %d entries are durable, want %d", when, last, index)
			}
		}
		first := relaxedBatch(1, 1)
		first.Relaxed, first.HardState = false, hard(1, 1, 0)
		must(appendWait(l, first))
		syncs := l.Stats().Syncs
		for i := range 5 {
			must(appendWait(l, relaxedBatch(1, uint64(2+i))))
		}
		if n := l.Stats().Syncs - syncs; n != 0 {
			t.Fatalf("%d syncs for relaxed batches", n)
		}
		want(1, "at first")
		if last := lastAfterCrash(t, fs, 1, 100, rand.New(rand.NewPCG(1, 1))); last != 6 {
			t.Fatalf("%d entries after the end of the process, want 6", last)
		}
		must(l.SyncApplied())
		want(6, "asked for")
		must(appendWait(l, relaxedBatch(1, 7)))
		want(6, "one more")
		must(appendWait(l, Batch{Group: 2, Replica: 1, HardState: hard(1, 1, 0), Entries: entries(1, 1, "x")}))
		want(7, "with that of another group")
		must(appendWait(l, relaxedBatch(1, 8)))
		want(7, "one more")
		base.Sleep(base.SystemClock, 2*RelaxedDelay, nil)
		synctest.Wait()
		want(8, "after a moment")
	})
}

// Losing relaxed batches in a crash of the machine does not count as damage. Every batch that
// completed before a batch that is not relaxed survives.
func TestRelaxedCrash(t *testing.T) {
	rng := rand.New(rand.NewPCG(4, 5))
	fs := vfs.NewCrashableMem()
	l := mustOpen(t, crashOptions(fs))
	defer l.Close()
	last, durable := map[base.GroupID]uint64{}, map[base.GroupID]uint64{}
	for range 1000 {
		g := base.GroupID(1 + rng.IntN(3))
		last[g]++
		b := relaxedBatch(g, last[g])
		b.Entries[0].Data = make([]byte, rng.IntN(500))
		b.Relaxed = rng.IntN(8) > 0
		if last[g] == 1 {
			b.HardState = hard(1, 1, 0)
		}
		if err := appendWait(l, b); err != nil {
			t.Fatal(err)
		}
		if !b.Relaxed {
			for g := range last {
				durable[g] = last[g]
			}
		}
		if rng.IntN(basetest.OneIn(12)) > 0 {
			continue
		}
		l.Group(g, 1).Compact(durable[g] / 2)
		for g := range last {
			got := lastAfterCrash(t, fs, g, rng.IntN(100), rng)
			if got < durable[g] || got > last[g] {
				t.Fatalf("%v has %d entries after a crash, %d were durable, %d written", g, got, durable[g], last[g])
			}
		}
	}
}
