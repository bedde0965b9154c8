package msgstore

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/protocol/subject"
)

// Monitoring lists subjects on goroutines that a stop does not wait for.
func TestCloseWaitsForScanOfSubjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 1, vfs.NewMem())
		p.fill(100)
		var visiting atomic.Bool
		var scan sync.WaitGroup
		defer scan.Wait()
		scan.Go(func() {
			err := p.s.Reader().Subjects(subject.Filter{}, func(string, uint64) bool {
				visiting.Store(true)
				defer visiting.Store(false)
				time.Sleep(time.Second)
				return true
			})
			if err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		if !visiting.Load() {
			t.Fatal("the scan has not begun")
		}
		if err := p.s.db.Close(); err != nil || visiting.Load() {
			t.Errorf("Close returns during the scan: %v", err)
		}
	})
}
