package msgstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base/basetest"
	"weir/internal/host/faultfs"
)

// TestFailedSyncThenRestarts fails the syncs of a workload, each in a separate run. The store is
// reopened, as by a new process, and reports its durable index. Then the machine restarts, and all
// entries up to that index must have survived.
func TestFailedSyncThenRestarts(t *testing.T) {
	basetest.Long(t)
	for k := 1; ; k += min(basetest.OneIn(12), 12) {
		failed := false
		for _, checkpoint := range []bool{false, true} {
			t.Run(fmt.Sprint(k, checkpoint), func(t *testing.T) { failed = testFailedSync(t, int64(k), checkpoint) })
		}
		if t.Failed() || !failed {
			if k < 40 {
				t.Errorf("%d syncs", k)
			}
			return
		}
	}
}

// ending is a testing.TB whose Fatal ends the goroutine without failing the test.
type ending struct{ testing.TB }

func (ending) Fatal(...any) { runtime.Goexit() }

// testFailedSync fails the k-th sync. It returns false if the workload has fewer than k syncs.
func testFailedSync(t *testing.T, k int64, checkpoint bool) bool {
	fs := faultfs.New()
	db := openTest(t, fs)
	s, err := db.Store(1, 2)
	if err != nil {
		t.Fatal(err)
	}
	d := &driver{t: ending{t}, rng: rand.New(rand.NewPCG(5, 2)), s: s, m: newModel(), subjects: 12}
	history := []*model{d.m.clone()}
	var syncs atomic.Int64
	fs.FailSyncs(func(string) error {
		if syncs.Add(1) == k {
			return errors.New("input/output error")
		}
		return nil
	})
	var durable uint64
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range 50 {
			d.entry()
			history = append(history, d.m.clone())
			if i%4 == 3 {
				now, err := db.Checkpoint()
				d.must(err)
				durable = now[s.id]
			}
		}
	}()
	<-done
	_ = db.Close()
	fs.FailSyncs(nil)

	durable = goOn(t, fs, durable, history, checkpoint)
	goOn(t, fs.Restart(vfs.CrashCloneCfg{}), durable, history, false)
	return syncs.Load() >= k
}

// goOn opens the store, checks that it has the state of some entry at or after durable, and returns
// the index up to which it is durable afterwards.
func goOn(t *testing.T, fs vfs.FS, durable uint64, history []*model, checkpoint bool) uint64 {
	t.Helper()
	db := openTest(t, fs)
	s, err := db.Store(1, 2)
	if err != nil {
		t.Fatal(err)
	}
	applied := s.Applied()
	if applied < durable || applied >= uint64(len(history)) {
		t.Fatalf("applied %d, %d were durable", applied, durable)
	}
	d := &driver{t: t, rng: rand.New(rand.NewPCG(1, 1)), s: s, m: history[applied].clone(), subjects: 12}
	d.checkReader()
	if checkpoint {
		now, err := db.Checkpoint()
		d.must(err)
		durable = now[s.id]
	}
	return durable // leave the DB open, like a killed process
}
