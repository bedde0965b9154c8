package msgstore

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base/basetest"
)

// lagBehind gives the leader new messages and keys, and deletes and erases old messages.
func (p *pair) lagBehind() {
	for range 20 {
		p.remove(1+p.rng.Uint64N(p.m.last+1), p.rng.IntN(4) == 0)
	}
	p.fill(60)
	p.changeKeys(8)
	p.advance(3)
}

// flushedRounds catches up in short rounds. The index is flushed after each round, each look at the
// disk and each step of a merge, as Pebble may do at any time.
func (p *pair) flushedRounds() (err error) {
	p.frames = 4
	p.isStopped = func() bool {
		_, err := p.follower.db.Checkpoint()
		return err != nil
	}
	fits := p.fits
	defer func() { p.fits = fits }()
	p.fits = func(_, _ uint64) error { return p.follower.db.Flush() }
	for done := false; !done && err == nil; {
		done, err = p.round()
		err = errors.Join(err, p.follower.db.Flush())
	}
	return err
}

// TestCrashWhileCatchingUp cuts the power at the writes of a first copy, of a merge, and of a
// copy that keeps only keys. The follower has its old state or its new one, and catches up from
// there.
func TestCrashWhileCatchingUp(t *testing.T) {
	basetest.Long(t)
	basetest.Slow(t)
	t.Parallel()
	for seed, wrap := range []func(vfs.FS) vfs.FS{plainFS, encrypting(t)} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			mem := vfs.NewCrashableMem()
			c := &crasher{mem: mem, every: math.MaxInt, rng: rand.New(rand.NewPCG(uint64(seed), 7))}
			p := newPair(t, uint64(seed+1), wrap(errorfs.Wrap(mem, c)))
			c.setEvery(basetest.OneIn(3))
			for n := range 3 {
				if n == 2 {
					p.purge()
				}
				p.lagBehind()
				p.setIDs(n / 2 * roomStep)
				p.must(p.flushedRounds())
				c.checkpointed(p.m.applied)
			}
			p.must(p.follower.db.Close())
			p.lagBehind()
			merges, withKeys := 0, 0
			for _, crash := range c.crashes {
				p.fs = wrap(crash.fs)
				p.reopen()
				if p.follower.IsMerging() {
					merges++
				} else if g := p.follower.staging; g != nil && g.ownerApplied > 0 {
					p.must(scanUser(p.follower.db.p, g.number, nil, func(_, _ []byte) bool {
						withKeys++
						return false
					}))
				}
				p.must(p.follower.FinishMerge(never))
				if applied := p.follower.Applied(); applied < crash.durable || p.states[applied] == nil {
					t.Fatalf("after a crash at %s the follower is at %d, and was at %d", crash.op, applied, crash.durable)
				}
				p.checkFollower()
				p.catchUp()
			}
			if merges == 0 || withKeys == 0 {
				t.Errorf("of %d crashes, %d have left a merge, and %d a staging with keys", len(c.crashes), merges, withKeys)
			}
		})
	}
}

// TestFullDiskWhileCatchingUp fills the follower's disk at each write in turn.
func TestFullDiskWhileCatchingUp(t *testing.T) {
	t.Parallel()
	for writes, wasFull := 0, true; wasFull && !t.Failed(); writes += basetest.OneIn(3) {
		synctest.Test(t, func(t *testing.T) { wasFull = catchUpOnFullDisk(t, writes) })
	}
}

func catchUpOnFullDisk(t *testing.T, writes int) (wasFull bool) {
	var left atomic.Int64
	left.Store(math.MaxInt64)
	p := newPair(t, 1, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if (op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileWriteAt) && left.Add(-1) < 0 {
			return syscall.ENOSPC
		}
		return nil
	})))
	left.Store(int64(writes))
	var err error
	for n := 0; n < 3 && err == nil; n++ {
		if n == 2 {
			p.purge()
		}
		p.lagBehind()
		err = p.flushedRounds()
	}
	if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, ErrMerging) {
		p.must(err)
	}
	wasFull = left.Swap(math.MaxInt64) < 0
	time.Sleep(2 * roomPause)
	if p.follower.Err() != nil {
		db := p.follower.db
		p.must(db.CloseStore(1, 2))
		p.follower, err = db.Store(1, 2)
		p.must(err)
		p.must(p.follower.FinishMerge(never))
	}
	p.checkFollower()
	p.lagBehind()
	p.catchUp()
	return wasFull
}
