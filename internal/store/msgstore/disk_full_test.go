package msgstore

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestNoRoomForAWhile fills the disk, for the index or for all files, and frees space again.
// Meanwhile commits and checkpoints fail at once. Afterwards the store is reopened and continues
// from its last commit.
func TestNoRoomForAWhile(t *testing.T) {
	for _, part := range []string{"/index/", ""} {
		for _, cause := range []error{syscall.ENOSPC, syscall.EDQUOT} {
			t.Run(cause.Error()+" for "+part, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testNoRoom(t, part, cause) })
			})
		}
	}
}

func testNoRoom(t *testing.T, part string, cause error) {
	var full atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch op.Kind {
		case errorfs.OpCreate, errorfs.OpFileWrite, errorfs.OpFileWriteAt:
			if full.Load() && strings.Contains(op.Path, part) {
				return cause
			}
		}
		return nil
	}))
	db := openTest(t, fs)
	s, err := db.Store(1, 2)
	if err != nil {
		t.Fatal(err)
	}
	d := &driver{t: t, rng: rand.New(rand.NewPCG(8, 2)), s: s, m: newModel(), subjects: 12}
	for round := range 5 {
		for range 40 {
			d.entry()
		}
		before := d.m.clone()
		full.Store(true)
		for err = nil; err == nil; { // until the index is written
			_, err = db.Checkpoint()
			if err == nil {
				d.append()
				d.m.applied++
				if err = d.s.Commit(d.m.applied); err == nil {
					before = d.m.clone()
				}
			}
		}
		if !errors.Is(err, cause) {
			t.Fatal(err)
		}
		full.Store(false)
		for err != nil && db.Err() == nil {
			time.Sleep(roomPause)
			_, err = db.Checkpoint()
		}
		d.must(db.Err())
		d.must(db.CloseStore(1, 2))
		d.s, err = db.Store(1, 2)
		d.must(err)
		d.m = before
		if d.s.Applied() != before.applied {
			t.Fatalf("round %d: applied %d, want %d", round, d.s.Applied(), before.applied)
		}
		d.found = nil
		d.checkReader()
	}
	d.must(db.Close())
}

// TestNoRoomInRestore fills the disk at each write of a restore in turn. Either the store keeps its
// old content, or it must be reopened.
func TestNoRoomInRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kept, reopened := 0, 0
		for writes := int64(0); ; writes++ {
			isRestored, isUsable := testNoRoomInRestore(t, writes)
			switch {
			case isRestored && isUsable:
				if kept == 0 || reopened == 0 {
					t.Errorf("%d writes: %d times the old content, %d times reopened", writes, kept, reopened)
				}
				return
			case isUsable:
				kept++
			default:
				reopened++
			}
		}
	})
}

func testNoRoomInRestore(t *testing.T, writes int64) (isRestored, isUsable bool) {
	var left atomic.Int64
	left.Store(math.MaxInt64)
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch op.Kind {
		case errorfs.OpCreate, errorfs.OpFileWrite, errorfs.OpFileWriteAt:
			if left.Add(-1) < 0 {
				return syscall.ENOSPC
			}
		}
		return nil
	}))
	db := openTest(t, fs)
	s, err := db.Store(1, 2)
	d := &driver{t: t, rng: rand.New(rand.NewPCG(8, 3)), s: s, m: newModel(), subjects: 12}
	d.must(err)
	entries := func() {
		for range 5 {
			d.entry()
		}
	}
	entries()
	var b bytes.Buffer
	image, err := s.Snapshot()
	d.must(err)
	_, err = image.WriteTo(&b)
	d.must(errors.Join(err, image.Close()))
	imaged := d.m.clone()
	entries()

	left.Store(writes)
	err = s.Restore(&b)
	isRestored = err == nil
	if !isRestored && !vfs.IsNoSpaceError(err) {
		t.Fatal(err)
	}
	left.Store(math.MaxInt64)
	for err != nil && db.Err() == nil {
		time.Sleep(roomPause)
		_, err = db.Checkpoint()
	}
	d.must(db.Err())
	if isUsable = s.usable() == nil; !isUsable {
		d.must(db.CloseStore(1, 2))
		d.s, err = db.Store(1, 2)
		d.must(err)
	}
	if isRestored || !isUsable {
		d.m, d.found = imaged, nil
	}
	d.checkContent()
	entries()
	d.checkContent()
	d.must(db.Close())
	return isRestored, isUsable
}
