package msgstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/state/msg"
	"weir/internal/store/storedir"
)

// putLongKeys stores messages with subjects of their own, and moves their keys to the last level.
func (c *crashingIndex) putLongKeys(n int) {
	c.s.db.opts.SegmentSize = 256 << 10
	random, key := rand.NewChaCha8([32]byte{}), make([]byte, 300)
	for i := 1; i <= n; i++ {
		random.Read(key)
		c.must(c.s.Append(&msg.Message{Seq: uint64(i), Time: 1, Subject: fmt.Sprintf("%x", key)}))
	}
	c.save(0, 0)
	c.forget()
	if keys := c.countKeys(kindTotal); keys < n-1 {
		c.t.Fatalf("%d of %d subjects are sealed", keys, n)
	}
	c.must(pebbleOf(c.s.db).Compact(c.t.Context(), []byte{0}, []byte{255}, false))
	synctest.Wait()
}

// purgeStep removes some of the oldest messages, and reports whether only ten are left.
func (c *crashingIndex) purgeStep(most int) bool {
	_, done, err := c.s.Purge(c.s.State().LastSeq-9, most)
	c.must(err)
	c.must(c.s.Commit(c.s.Applied() + 1))
	synctest.Wait()
	return done
}

// One compaction lacks room as a purge begins. The purge must not run away from the next ones.
func TestPurgeWithKeepFreesAFullDisk(t *testing.T) {
	basetest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		disk := new(tightDisk)
		c := newCrashingIndex(t, disk.wrap)
		c.putLongKeys(chunkSize)
		disk.leave(3 << 19)
		_ = c.s.db.compactions.cancel()
		for !c.purgeStep(200) {
			c.save(0, 0)
		}
		for range 30 { // each pause lets one compaction through, and their order varies
			time.Sleep(longPause)
			c.save(0, 0)
			synctest.Wait()
		}
		if n := storedir.Size(c.mem, "node/index"); n > 2<<20 {
			t.Errorf("the index of ten messages takes %d bytes", n)
		}
		c.must(c.s.db.Close())
	})
}

// A flush that waits for room would keep the store from being removed.
func TestPurgeLeavesTheLastRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(tightDisk)
		c := newCrashingIndex(t, disk.wrap)
		c.putLongKeys(chunkSize)
		disk.leave(1 << 20)
		_, _, err := c.s.Purge(3000, chunkSize)
		c.must(err)
		if err := c.s.Commit(c.s.Applied() + 1); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("deletes that do not fit are committed with the result %v", err)
		}
		c.must(c.s.db.Remove(1, 2))
		_, err = c.s.db.Checkpoint()
		c.must(errors.Join(err, c.s.db.Close()))
	})
}

// Message ids are such keys. They all expire at once when a duplicate window is shortened.
func TestRemovedKeysLeaveTheLastRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(tightDisk)
		c := newCrashingIndex(t, disk.wrap)
		disk.leave(1 << 20)
		random, key := rand.NewChaCha8([32]byte{}), make([]byte, 600)
		for range 3000 {
			random.Read(key)
			c.s.Unset(key)
		}
		if err := c.s.Commit(c.s.Applied() + 1); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("deletes that do not fit are committed with the result %v", err)
		}
		c.must(c.s.db.Remove(1, 2))
		_, err := c.s.db.Checkpoint()
		c.must(errors.Join(err, c.s.db.Close()))
	})
}

func TestOnlyLargeDeletesWaitForRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(tightDisk)
		c := newCrashingIndex(t, disk.wrap)
		disk.leave(1 << 20)
		for i := range 3000 {
			c.s.Unset(fmt.Appendf(nil, "%0600d", i))
		}
		time.AfterFunc(deletesPatience/2, func() { disk.most.Store(0) })
		c.save(0, 0)
		synctest.Wait()
		disk.leave(1 << 20)
		c.save(1, 8)
		c.must(c.s.db.Close())
	})
}

// The delete of a stream changes the meta group's store, which is saved before the checkpoint.
func TestCheckpointGetsTheLastRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(tightDisk)
		c := newCrashingIndex(t, disk.wrap)
		db := c.s.db
		meta, err := db.Store(9, 9)
		c.must(err)
		c.putLongKeys(chunkSize)
		disk.leave(uint64(db.lastRoom() * 3 / 2))
		_ = db.compactions.cancel()
		c.must(db.Remove(1, 2))
		meta.Set([]byte("state"), []byte("no streams"))
		if err := meta.Commit(1); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("an ordinary commit has the result %v", err)
		}
		c.must(meta.CommitForCheckpoint(1))
		_, err = db.Checkpoint()
		c.must(err)
		synctest.Wait()
		c.must(errors.Join(meta.Commit(2), db.Close()))
	})
}

func TestPurgeKeepsNoReplacedTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrashingIndex(t, plainFS)
		c.putLongKeys(chunkSize)
		for range 20 {
			c.purgeStep(150)
		}
		c.purgeStep(1)
		if n := pebbleOf(c.s.db).Metrics().Table.ZombieSize; n > 0 {
			t.Errorf("replaced tables take %d bytes", n)
		}
		c.must(c.s.db.Close())
	})
}
