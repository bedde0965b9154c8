package msgstore

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/state/msg"
)

// The size of an entry decides most of the memory of a stream that seals late.
func TestEntryStaysSmall(t *testing.T) {
	const sizeClass = 80
	if size := reflect.TypeFor[entry]().Size(); size > sizeClass {
		t.Errorf("an entry has %d bytes, want at most %d", size, sizeClass)
	}
}

// A stream keeps its events on many random subjects. Few of them repeat within the window, so
// entries for all would only cost memory. The store learns that from its limits, or by its size.
func TestStoreThatOutlivesTheWindowHasFewEntries(t *testing.T) {
	const window, subjects = 16 * chunkSize, 12 * chunkSize
	for name, limit := range map[string]int64{"no limit": math.MaxInt64, "unknown limits": 0} {
		e := newEventStore(t, lateDB(t, vfs.NewMem(), window), 1, 1, math.MaxUint64)
		e.s.KeepsUpTo(limit, limit)
		rng := rand.New(rand.NewPCG(1, 2))
		most := 0
		for seq := uint64(1); seq <= 3*window; seq++ {
			e.must(e.s.Append(&msg.Message{Seq: seq, Subject: fmt.Sprint("ev.", rng.IntN(subjects))}))
			if seq%256 == 0 {
				e.must(e.s.Commit(seq))
			}
			if seq > 2*window {
				most = max(most, len(e.s.area.queue))
			}
		}
		if most > window/4 {
			t.Errorf("%s: the store had %d entries", name, most)
		}
		e.must(e.s.scrubIndex())
	}
}

// A subject has all of its messages within a short time, as the events of an order do. Once it is
// sealed, its entry is of no more use.
func TestSealedEntriesLeaveAStoreThatOutlivesTheWindow(t *testing.T) {
	const window, each = 32 * chunkSize, 8
	e := newEventStore(t, lateDB(t, vfs.NewMem(), window), 1, each, math.MaxUint64)
	e.s.KeepsUpTo(math.MaxInt64, math.MaxInt64)
	most := 0
	for range 2 * window / chunkSize {
		e.publish(chunkSize)
		most = max(most, len(e.s.area.queue))
	}
	if most > 3*window/opensPerEntry/2 {
		t.Errorf("the store had %d entries", most)
	}
}
