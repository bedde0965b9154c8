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

// A stream keeps its events on random subjects. It takes the whole window only if that saves keys.
func TestOnlyRepeatingSubjectsTakeTheWholeWindow(t *testing.T) {
	const window = 16 * chunkSize
	for name, c := range map[string]struct {
		subjects, entries int
		keys              float64 // for each message
	}{
		"they repeat in the window": {subjects: window / 4, entries: window / 4, keys: 0.4},
		"they are too many":         {subjects: window * 3 / 4, entries: window / 4, keys: 1.1},
	} {
		e := newEventStore(t, lateDB(t, vfs.NewMem(), window), 1, 1, math.MaxUint64)
		e.s.KeepsUpTo(math.MaxInt64, math.MaxInt64)
		rng := rand.New(rand.NewPCG(1, 2))
		publish := func(n int) (entries int) {
			for range n {
				seq := e.s.State().LastSeq + 1
				e.must(e.s.Append(&msg.Message{Seq: seq, Subject: fmt.Sprint("ev.", rng.IntN(c.subjects))}))
				if seq%256 == 0 {
					e.must(e.s.Commit(seq))
				}
				entries = max(entries, len(e.s.area.queue))
			}
			return entries
		}
		publish(2 * window)
		before := e.keysWritten()
		entries := publish(window)
		keys := float64(e.keysWritten()-before) / window
		if entries > c.entries || keys > c.keys {
			t.Errorf("%s: %d entries, and %.2f keys for a message", name, entries, keys)
		}
		e.must(e.s.scrubIndex())
	}
}
