package msgstore

import (
	"encoding/binary"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base/basetest"
	"weir/internal/store/storedir"
)

// crashingIndex has one store whose commits set keys, and keeps copies of its disk as crashes at
// writes would leave it.
type crashingIndex struct {
	*driver
	mem     *vfs.MemFS
	durable atomic.Uint64
	oneIn   atomic.Int64 // of how many writes one is a crash; 0: none

	mu      sync.Mutex
	crashes map[*vfs.MemFS]uint64 // with the applied index that was durable
}

func newCrashingIndex(t *testing.T, wrap func(vfs.FS) vfs.FS) *crashingIndex {
	c := &crashingIndex{driver: &driver{t: t}, mem: vfs.NewCrashableMem(), crashes: map[*vfs.MemFS]uint64{}}
	rng := rand.New(rand.NewPCG(1, 2))
	c.s = openSmall(t, wrap(errorfs.Wrap(c.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if n := c.oneIn.Load(); n > 0 && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && rng.Int64N(n) == 0 {
			durable := c.durable.Load()
			c.crashes[c.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * rng.IntN(3), RNG: rng})] = durable
		}
		return nil
	}))))
	return c
}

// save commits random keys of a length, and makes a checkpoint.
func (c *crashingIndex) save(keys, length int) {
	c.t.Helper()
	var seed [32]byte
	index := c.s.Applied() + 1
	binary.BigEndian.PutUint64(seed[:], index)
	random, key := rand.NewChaCha8(seed), make([]byte, length)
	for range keys {
		random.Read(key)
		c.s.Set(key, nil)
	}
	c.must(c.s.Commit(index))
	_, err := c.s.db.Checkpoint()
	c.must(err)
	c.durable.Store(index)
}

// checkCrashes closes the store, and opens each copy. All commits must have set that many keys.
func (c *crashingIndex) checkCrashes(keys int, wrap func(vfs.FS) vfs.FS) {
	c.must(c.s.db.Close())
	c.t.Logf("%d crashes", len(c.crashes))
	for fs, durable := range c.crashes {
		s, found := openSmall(c.t, wrap(fs)), 0
		c.must(s.ScanKeys(nil, func(_, _ []byte) bool { found++; return true }))
		if s.Applied() < durable || found != int(s.Applied())*keys {
			c.t.Errorf("%d keys at index %d, and %d was durable", found, s.Applied(), durable)
		}
		c.must(s.db.Close())
	}
}

// Long keys make a few checkpoints stand for months.
func TestManifestStaysShort(t *testing.T) {
	c := newCrashingIndex(t, plainFS)
	c.oneIn.Store(int64(basetest.OneIn(96)))
	for range 100 {
		c.save(1, 3000)
	}
	c.checkCrashes(1, plainFS)
	names, err := c.mem.List("node/index")
	c.must(err)
	for _, name := range names {
		if strings.HasPrefix(name, "MANIFEST-") {
			info, err := c.mem.Stat("node/index/" + name)
			c.must(err)
			if info.Size() > 200<<10 {
				t.Errorf("%s has %d of the store's %d bytes", name, info.Size(), storedir.Size(c.mem, "node"))
			}
		}
	}
}

func TestTrickleDoesNotRewriteTheIndex(t *testing.T) {
	basetest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCrashingIndex(t, plainFS)
		written := func(checkpoints, keys int) (sum uint64) {
			for range checkpoints {
				c.save(keys, 200)
				synctest.Wait()
			}
			for _, level := range pebbleOf(c.s.db).Metrics().Levels {
				sum += level.TableBytesCompacted
			}
			return sum
		}
		before := written(2, 20_000)
		if n := written(20, 30) - before; n > 20<<20 {
			t.Errorf("600 keys in an index of 8 MiB cause %d MiB of writes", n>>20)
		}
		c.must(c.s.db.Close())
	})
}
