package msgstore

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base/basetest"
	"weir/internal/state/msg"
)

// limitedStore is a stream at its limit whose subjects are in no order, and have two messages each.
type limitedStore struct {
	*driver
	limit uint64
}

func newLimitedStore(t *testing.T, fs vfs.FS, limit uint64) limitedStore {
	db, err := Open(Options{FS: fs, Dir: "node", MemTableSize: 256 << 10, SegmentSize: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	s, err := db.Store(1, 1)
	if err != nil {
		t.Fatal(err)
	}
	return limitedStore{&driver{t: t, s: s}, limit}
}

func entitySubject(seq uint64) string { return fmt.Sprintf("ev.%016x", (seq+1)/2*0x9e3779b97f4a7c15) }

// publish stores messages in rounds. Each ends with a checkpoint and all compactions that follow.
func (l limitedStore) publish(rounds, each int) {
	for range rounds {
		for range each {
			seq := l.s.State().LastSeq + 1
			l.must(l.s.Append(&msg.Message{Seq: seq, Subject: entitySubject(seq)}))
			if st := l.s.State(); st.Msgs > l.limit {
				_, _, err := l.s.Delete(st.FirstSeq, false)
				l.must(err)
			}
		}
		l.must(l.s.Commit(l.s.Applied() + 1))
		l.checkpoint()
	}
}

func (l limitedStore) checkpoint() {
	_, err := l.s.db.Checkpoint()
	l.must(err)
	synctest.Wait()
}

func (l limitedStore) written() (flushed, compacted uint64) {
	for _, level := range pebbleOf(l.s.db).Metrics().Levels {
		flushed, compacted = flushed+level.TableBytesFlushed, compacted+level.TableBytesCompacted
	}
	return flushed, compacted
}

func (l limitedStore) sublevels() int { return int(pebbleOf(l.s.db).Metrics().Levels[0].Sublevels) }

// publishUntilGathered publishes until compactions would have begun if they did not wait.
func (l limitedStore) publishUntilGathered() {
	for round := 0; l.sublevels() < 3; round++ {
		if round > 2*gatheredFlushes {
			l.t.Fatal("compactions do not wait")
		}
		l.publish(1, chunkSize)
	}
}

func TestStreamAtItsLimitGathersFlushes(t *testing.T) {
	basetest.Long(t)
	basetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		disk := new(tightDisk)
		l := newLimitedStore(t, disk.wrap(vfs.NewMem()), 32*chunkSize)
		l.publish(32, chunkSize)
		flushedBefore, compactedBefore := l.written()
		l.publish(32, chunkSize)
		flushed, compacted := l.written()
		if n := float64(compacted-compactedBefore) / float64(flushed-flushedBefore); n > 3.7 {
			t.Errorf("compactions write each flushed byte %.1f times", n)
		}

		l.publishUntilGathered()
		l.checkpoint()
		if n := l.sublevels(); n > 1 {
			t.Errorf("an idle index keeps %d sublevels", n)
		}
		l.publishUntilGathered()
		l.publish(2, 10)
		if n := l.sublevels(); n > 1 {
			t.Errorf("a trickle keeps %d sublevels", n)
		}
		l.publishUntilGathered()
		disk.leave(11 << 20)
		l.publish(1, chunkSize)
		if n := l.sublevels(); n > 1 {
			t.Errorf("an index that is short of room keeps %d sublevels", n)
		}
	})
}

// The disk fills when a large flush writes its MANIFEST. Pebble holds a lock meanwhile, which the
// checkpoint must not wait for.
func TestCheckpointOfABusyIndexFailsOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isFull atomic.Bool
		l := newLimitedStore(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if isFull.Load() && op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, "MANIFEST") {
				return syscall.ENOSPC
			}
			return nil
		})), chunkSize)
		l.s.Set([]byte("key"), make([]byte, 50<<10))
		l.must(l.s.Commit(1))
		isFull.Store(true)
		defer isFull.Store(false)
		ended := make(chan error, 1)
		go func() {
			_, err := l.s.db.Checkpoint()
			ended <- err
		}()
		synctest.Wait()
		if len(ended) == 0 || !errors.Is(<-ended, syscall.ENOSPC) {
			t.Error("the checkpoint has not reported the full disk")
		}
	})
}
