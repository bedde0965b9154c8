package msgstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/faultfs"
	"weir/internal/host/hostfs"
	"weir/internal/store/encryptedfs"
)

func firstPromises() map[StoreID]promise {
	return map[StoreID]promise{storeID(1, 1): {}, storeID(2, 2): {}, storeID(3, 3): {}}
}

// TestSharedPayloadsSurviveCrashes cuts the power at writes of log and store.
func TestSharedPayloadsSurviveCrashes(t *testing.T) {
	basetest.Long(t)
	t.Parallel()
	ring, _, err := encryptedfs.Unlock(nil, encryptedfs.Secret{Key: "key"}, true)
	if err != nil {
		t.Fatal(err)
	}
	steps := map[string]func(*shared) error{"any": (*shared).step, "full": func(x *shared) error {
		if x.rng.IntN(4) == 0 {
			return x.step()
		}
		return x.turnOver()
	}}
	for seed := range basetest.Rounds(2) {
		for name, step := range steps {
			t.Run(fmt.Sprint(name, seed), func(t *testing.T) {
				wrap := func(fs vfs.FS) vfs.FS { return fs }
				if seed%2 == 1 {
					wrap = func(fs vfs.FS) vfs.FS { return encryptedfs.New(fs, "node", ring, base.NopLogger{}) }
				}
				if renamed := testSharedCrashes(t, uint64(seed), wrap, step, 80, basetest.OneIn(48)); name == "full" && renamed < 10 {
					t.Errorf("entries have overwritten %d files that nothing needed", renamed)
				}
			})
		}
	}
}

// testSharedCrashes runs random steps, checks the recovery from crashes at one in oneIn writes, and
// returns how many payload files were renamed.
func testSharedCrashes(t *testing.T, seed uint64, wrap func(vfs.FS) vfs.FS, step func(*shared) error, steps, oneIn int) (renamed int) {
	type crash struct {
		fs       vfs.FS
		op       string
		promises map[StoreID]promise
	}
	var x *shared
	var mu sync.Mutex
	var crashes []crash
	mem, rng := vfs.NewCrashableMem(), rand.New(rand.NewPCG(seed, 1))
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() != errorfs.OpIsWrite || x == nil {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == errorfs.OpRename && strings.HasPrefix(op.Path, "node/payloads/") {
			renamed++
		}
		if isNew := op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFilePreallocate; isNew && strings.HasSuffix(op.Path, ".seg") &&
			strings.HasPrefix(op.Path, "node/payloads/") && rng.IntN(10) == 0 {
			return syscall.ENOSPC // the entry stays in the log
		}
		if rng.IntN(oneIn) > 0 {
			return nil
		}
		survives := []int{0, 50, 90, 100}[rng.IntN(4)]
		of := x.promises.clone() // first, as later promises need not hold in the clone
		clone := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: survives, RNG: rng})
		crashes = append(crashes, crash{clone, fmt.Sprintf("%v %s, %d %%", op.Kind, op.Path, survives), of})
		return nil
	}))
	opened, err := openShared(wrap(fs), rand.New(rand.NewPCG(seed, 2)), firstPromises(), 1000)
	if err != nil {
		t.Fatal(err)
	}
	x = opened
	for range steps {
		if err := step(x); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(x.check(), x.close()); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d crashes, %d renamed", len(crashes), renamed)
	for i, c := range crashes {
		y, err := openShared(wrap(c.fs), rand.New(rand.NewPCG(seed, uint64(i))), c.promises, []int{1, 1000, 1 << 20}[i%3])
		if err == nil {
			err = y.check()
		}
		for range 5 {
			if err == nil {
				err = step(y)
			}
		}
		if err == nil {
			err = errors.Join(y.check(), y.close())
		}
		if err != nil {
			t.Fatalf("after a crash at %s: %v", c.op, err)
		}
	}
	return renamed
}

// TestSharedPayloadsSurviveFailedSyncs fails a sync, which ends the process. All data that the next
// process finds must also survive a power failure.
func TestSharedPayloadsSurviveFailedSyncs(t *testing.T) {
	t.Parallel()
	for k := int64(1); ; k += int64(basetest.OneIn(24)) {
		fs := faultfs.New()
		x, err := openShared(fs, rand.New(rand.NewPCG(8, 2)), firstPromises(), 1000)
		if err != nil {
			t.Fatal(err)
		}
		var syncs atomic.Int64
		fs.FailSyncs(func(string) error {
			if syncs.Add(1) == k {
				return errors.New("input/output error")
			}
			return nil
		})
		for range 60 {
			if err == nil {
				err = x.step()
			}
		}
		fs.FailSyncs(nil)
		if syncs.Load() < k {
			if k < 100 {
				t.Errorf("%d syncs", k)
			}
			return
		}
		for _, end := range []func() (*faultfs.FS, error){fs.Kill, func() (*faultfs.FS, error) { return fs.Restart(vfs.CrashCloneCfg{}), nil }} {
			if fs, err = end(); err != nil {
				t.Fatal(err)
			}
			if x, err = openShared(fs, rand.New(rand.NewPCG(1, 1)), x.promises.clone(), 1000); err == nil {
				err = x.check()
			}
			if err != nil {
				t.Fatalf("after sync %d failed: %v", k, err)
			}
		}
	}
}

// large returns a command with a message that is large enough to become a payload.
func large() string { return "m" + string(binary.AppendUvarint(nil, 2000)) + strings.Repeat("x", 2000) }

// storeLarge opens a log and a store on an empty disk, and stores commands.
func storeLarge(t *testing.T, fs vfs.FS, commands ...string) (*shared, *sharedReplica) {
	t.Helper()
	x, err := openShared(fs, rand.New(rand.NewPCG(1, 1)), map[StoreID]promise{storeID(1, 1): {}}, 1000)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	x.store(x.replicas[0], 0, commands, done)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	return x, x.replicas[0]
}

// TestPayloadsGoAtOnce deletes the payloads of the last entries and then simulates a power failure.
// The log must not mistake these entries for a torn write.
func TestPayloadsGoAtOnce(t *testing.T) {
	fs := vfs.NewCrashableMem()
	x, r := storeLarge(t, fs, large(), "p2", large())
	err := r.apply(2)
	for range 2 {
		applied, e := x.db.Checkpoint()
		r.log.Compact(applied[r.id])
		err = errors.Join(err, e, r.s.EndTail())
	}
	err = errors.Join(err, r.apply(1), x.db.Remove(1, 1))
	if _, e := x.db.Checkpoint(); errors.Join(err, e) != nil {
		t.Fatal(err, e)
	}
	if names, err := fs.List("node/payloads"); err != nil || len(names) > 0 {
		t.Fatalf("%v are left, %v", names, err)
	}
	if err := hostfs.SyncDir(fs, "node/payloads"); err != nil {
		t.Fatal(err)
	}
	y, err := openShared(fs.CrashClone(vfs.CrashCloneCfg{}), x.rng, map[StoreID]promise{storeID(1, 1): {}}, 1000)
	if err != nil {
		t.Fatal(err)
	}
	if last, err := y.replicas[0].log.LastIndex(); last != 3 {
		t.Errorf("the log ends at %d, %v", last, err)
	}
}

// TestStartAfterLostWrite ends a process that could not sync its last entry. The next process finds
// the entry and writes it again, although its first sync of the payloads reports the old error. The
// entry is durable afterwards.
func TestStartAfterLostWrite(t *testing.T) {
	mem, failing := vfs.NewCrashableMem(), atomic.Bool{}
	told := map[string]bool{}
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		isSync := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData
		if !isSync || !failing.Load() && (told[op.Path] || !strings.HasPrefix(op.Path, "node/payloads/1-1/")) {
			return nil
		}
		if !failing.Load() {
			told[op.Path] = true
		}
		return errors.New("input/output error")
	}))
	x, _ := storeLarge(t, mem, "m")
	if err := x.close(); err != nil {
		t.Fatal(err)
	}
	x, err := openShared(fs, x.rng, x.promises.clone(), 1000)
	if err != nil {
		t.Fatal(err)
	}
	failing.Store(true)
	done := make(chan error, 1)
	r := x.replicas[0]
	x.store(r, 1, []string{large()}, done)
	if <-done == nil {
		t.Fatal("stored")
	}
	if x.close() == nil {
		t.Fatal("closed")
	}
	failing.Store(false)
	x, err = openShared(fs, x.rng, x.promises.clone(), 1000)
	if err == nil {
		err = x.check()
	}
	if err != nil {
		t.Fatal(err)
	}
	if n := len(x.promises.of[r.id].stored); n != 2 || len(told) != 1 {
		t.Fatalf("%d entries after errors of %v", n, told)
	}
	x, err = openShared(mem.CrashClone(vfs.CrashCloneCfg{}), x.rng, x.promises.clone(), 1000)
	if err == nil {
		err = x.check()
	}
	if err != nil {
		t.Errorf("after a power loss: %v", err)
	}
}
