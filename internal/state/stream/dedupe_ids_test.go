package stream

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
)

// TestIDsLikeAList compares dedupeIDs with a plain list that is searched linearly.
func TestIDsLikeAList(t *testing.T) {
	type entry struct {
		id string
		dedupeEntry
	}
	var want []entry
	random := rand.New(rand.NewPCG(1, 2))
	d := newDedupeIDs()
	for seq := range uint64(20_000) {
		id := fmt.Sprint(random.IntN(6000))
		known := slices.IndexFunc(want, func(e entry) bool { return e.id == id })
		if found := d.find(id); (known >= 0) != (found.seq != 0) || known >= 0 && want[known].dedupeEntry != found {
			t.Fatalf("%s is %+v at message %d", id, found, seq+1)
		}
		if known >= 0 {
			want = slices.Delete(want, known, known+1)
		}
		used := dedupeEntry{seq: seq + 1, time: random.Int64()}
		d.add(id, used)
		want = append(want, entry{id, used})
		if d.last() != used {
			t.Fatalf("the last is %+v", d.last())
		}
		// Vary the rate of removal, so that at times few IDs are left, at times many, and
		// occasionally none.
		for n := random.IntN(3) * int(seq/3000%3); n > 0 && len(want) > 0; n-- {
			id, first, ok := d.first()
			if !ok || (entry{string(id), first}) != want[0] {
				t.Fatalf("the first is %s %+v, not %+v", id, first, want[0])
			}
			d.dropFirst()
			want = want[1:]
		}
	}
	var all []entry
	for id, used := range d.all() {
		all = append(all, entry{string(id), used})
	}
	if !slices.Equal(all, want) {
		t.Errorf("%d ids are there, not %d, or others", len(all), len(want))
	}
}

// TestIDsAreNotCopied checks that adding an ID costs the same among very many IDs as among few. A
// list that grows by being copied would delay all publishers of a stream.
func TestIDsAreNotCopied(t *testing.T) {
	d := newDedupeIDs()
	var before, after runtime.MemStats
	for seq := range uint64(300_000) {
		if seq%100 == 0 {
			runtime.ReadMemStats(&before)
		}
		d.add(fmt.Sprint(seq), dedupeEntry{seq: seq + 1})
		if seq%100 == 99 {
			runtime.ReadMemStats(&after)
			if after.TotalAlloc-before.TotalAlloc > 1<<20 {
				t.Fatalf("adding 100 ids to %d takes %d KiB of memory", seq-99, (after.TotalAlloc-before.TotalAlloc)>>10)
			}
		}
	}
}
