package raftlog

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// Callers write beside each other and beside the writer, through several files. No batch waits for
// a timer, and all become durable.
func TestWriteHere(t *testing.T) {
	for _, groups := range []base.GroupID{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			const last = 200
			fs, begun := vfs.NewCrashableMem(), time.Now()
			l := mustOpen(t, crashOptions(fs))
			defer l.Close()
			var callers sync.WaitGroup
			for g := range groups {
				callers.Go(func() {
					for i := range uint64(last) {
						b, done := relaxedBatch(g+1, i+1), make(chan error, 1)
						b.HardState, b.Entries[0].Data, b.CallerWrites = hard(1, 1, 0), make([]byte, 500), g < 3
						l.Append(b, func(err error) { done <- err })
						if b.CallerWrites {
							l.WriteHere()
						}
						if err := <-done; err != nil {
							t.Error(err)
						}
					}
				})
			}
			callers.Wait()
			if waited := time.Since(begun); waited > 0 || l.Stats().Segments < 2 {
				t.Errorf("%d files took %v", l.Stats().Segments, waited)
			}
			base.Sleep(base.SystemClock, 2*RelaxedDelay, nil)
			for g := range groups {
				if got := lastAfterCrash(t, fs, g+1, 0, nil); got != last {
					t.Errorf("%d entries are durable, want %d", got, last)
				}
			}
		})
	}
}
