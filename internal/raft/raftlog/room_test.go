package raftlog

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
)

// TestFullDiskIsWaitedOut fills the log while the disk is full. Appends wait for the next file and
// continue when the disk has room. If the log is closed meanwhile, the waiting appends fail.
func TestFullDiskIsWaitedOut(t *testing.T) {
	for _, again := range []bool{true, false} {
		for _, cause := range []error{syscall.ENOSPC, syscall.EDQUOT} {
			synctest.Test(t, func(t *testing.T) { testFullDisk(t, cause, again) })
		}
	}
}

func testFullDisk(t *testing.T, cause error, again bool) {
	var full atomic.Bool
	isNew := func(op errorfs.Op) bool {
		return strings.HasSuffix(op.Path, temporaryName) && op.Kind == errorfs.OpFileWrite
	}
	fs := faults(vfs.NewMem(), &full, isNew, cause)
	l := mustOpen(t, crashOptions(fs))
	full.Store(true)
	done := make(chan error, 1)
	go func() {
		var err error
		for n := uint64(1); n < 100 && err == nil; n++ {
			err = appendAll(l, 50, n, strings.Repeat("x", 20))
		}
		done <- err
	}()
	synctest.Wait()
	if err := l.SpaceErr(); !errors.Is(err, cause) {
		t.Errorf("appends wait, and the error is %v", err)
	}
	if err := l.SealEpoch(); err != nil { // deleting payloads may be the way to get room
		t.Error(err)
	}
	if again {
		full.Store(false)
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if err := l.Close(); err != nil && (again || !errors.Is(err, cause)) {
		t.Errorf("room again: %v, close: %v", again, err)
	}
	if !again {
		if err := <-done; err == nil {
			t.Error("appended without room")
		}
	}
}

// appendAll appends one entry to each of the given number of groups, which then share an epoch.
func appendAll(l *Log, groups int, n uint64, data string) (err error) {
	results := make(chan error, groups)
	for g := range groups {
		l.Append(Batch{Group: base.GroupID(g + 1), Replica: 1, Entries: entries(n, 1, data)}, func(err error) { results <- err })
	}
	for range groups {
		err = errors.Join(err, <-results)
	}
	return err
}
