package msgfile

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"weak"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/store/encryptedfs"
)

func data(seq uint64) []byte { return bytes.Repeat([]byte(fmt.Sprintf("%08d", seq)), 1<<10) }

// TestPayloadWithoutRoom checks that on a full disk Put returns no reference, which leaves the
// entry to the log, whose files are already allocated.
func TestPayloadWithoutRoom(t *testing.T) {
	full := false
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full && (op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileWriteAt) {
			return syscall.ENOSPC
		}
		return nil
	}))
	p, err := OpenPayloads(fs, "payloads", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if p.Put(3, 4, 1, data(1), 0) == nil {
		t.Fatal("no reference")
	}
	full = true
	for index := uint64(2); index < 5; index++ {
		if p.Put(3, 4, index, data(index), 0) != nil {
			t.Errorf("entry %d has a reference, and no room", index)
		}
	}
	if names, err := fs.List("payloads/3-4"); err != nil || len(names) != 1 {
		t.Errorf("files %v, %v", names, err)
	}
	full = false
	ref := p.Put(3, 4, 5, data(5), 0)
	if got, err := p.Get(3, 4, 5, ref); err != nil || !bytes.Equal(got, data(5)) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// TestPayloadIsSyncedInParts checks that at most one part of an entry is unsynced at a time, and
// that a small remainder gets no separate sync.
func TestPayloadIsSyncedInParts(t *testing.T) {
	waits, most, syncs := 0, 0, 0
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch op.Kind {
		case errorfs.OpFileWriteAt:
			waits++
			most = max(most, waits)
		case errorfs.OpFileSyncData:
			waits = 0
			syncs++
		}
		return nil
	}))
	p, err := OpenPayloads(fs, "payloads", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	for i, test := range []struct{ size, syncs int }{{900, 0}, {3000, 2}, {3100, 2}, {3900, 3}} {
		index := uint64(i + 1)
		waits, most, syncs = 0, 0, 0
		entry := bytes.Repeat([]byte{byte(index)}, test.size)
		ref := p.Put(3, 4, index, entry, 1000)
		if most != 1 || waits != 1 || syncs != test.syncs {
			t.Errorf("%d bytes: up to %d parts waited for a sync, in the end %d, and %d were synced", test.size, most, waits, syncs)
		}
		if got, err := p.Get(3, 4, index, ref); err != nil || !bytes.Equal(got, entry) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	}
}

// TestFilesToOverwrite checks that the leftovers of releases up to 0.2.0 are tolerated: files that
// they were about to overwrite, and an empty file beside the payloads.
func TestFilesToOverwrite(t *testing.T) {
	fs := vfs.NewMem()
	for _, path := range []string{"payloads/erased/1", "payloads/3-4/wipe-7", "payloads/3-4/00000007.seg"} {
		if err := errors.Join(fs.MkdirAll(fs.PathDir(path), 0o755), hostfs.WriteFile(fs, path, nil)); err != nil {
			t.Fatal(err)
		}
	}
	p, err := OpenPayloads(fs, "payloads", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := p.Keep(func(StoreID) bool { return true }); err != nil {
		t.Fatal(err)
	}
	if names, err := fs.List("payloads"); err != nil || !slices.Equal(names, []string{"3-4"}) {
		t.Errorf("%v are left, %v", names, err)
	}
	if n := len(p.Replica(StoreID{3, 4}).files); n != 1 {
		t.Errorf("the replica has %d files", n)
	}
}

// TestRemovedReplicaIsReleased checks that a removed replica that had payloads can be garbage
// collected.
func TestRemovedReplicaIsReleased(t *testing.T) {
	p, err := OpenPayloads(vfs.NewMem(), "payloads", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	p.Put(3, 4, 1, data(1), 0)
	released := weak.Make(p.Replica(StoreID{3, 4}))
	if gone, err := p.Replica(StoreID{3, 4}).Remove(); !gone || err != nil {
		t.Fatalf("%v, %v", gone, err)
	}
	runtime.GC()
	if released.Value() != nil {
		t.Error("its memory is kept")
	}
}

// TestPayloadStaysAsItWas checks that Put leaves the entry unchanged, even if the file modifies the
// buffer that it writes, as vfs.File allows.
func TestPayloadStaysAsItWas(t *testing.T) {
	ring, _, err := encryptedfs.Unlock(nil, encryptedfs.Secret{Key: "key"}, true)
	if err != nil {
		t.Fatal(err)
	}
	p, err := OpenPayloads(encryptedfs.New(vfs.NewMem(), "", ring, base.NopLogger{}), "store/payloads", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	entry := data(1)
	ref := p.Put(3, 4, 1, entry, 0)
	if got, err := p.Get(3, 4, 1, ref); err != nil || !bytes.Equal(got, data(1)) || !bytes.Equal(entry, data(1)) {
		t.Errorf("the entry was changed, or is not what is in the file: %v", err)
	}
}

// TestUnusedPayloads checks that Unused finds the files that no segment uses, and that Holding
// names the logs that retain the most files, until the remaining files are within the limit.
func TestUnusedPayloads(t *testing.T) {
	r := new(Replica)
	for _, id := range []uint64{1, 4, 5, 8, 9, 12} {
		r.files = append(r.files, &payloadFile{id: id})
	}
	unused := r.Unused(func(yield func(first, last uint64) bool) {
		_ = yield(2, 4) && yield(4, 4) && yield(8, 9)
	})
	if !slices.Equal(unused, []uint64{1, 5, 12}) {
		t.Errorf("%v are not used", unused)
	}
	p := &Payloads{}
	p.held.Store(&map[StoreID][]heldFile{{1, 1}: {{last: 7}}, {2, 2}: {{last: 10}, {last: 20}, {last: 30}, {last: 40}}, {3, 3}: {{last: 11}, {last: 21}, {last: 31}}})
	for most, want := range map[int]map[StoreID]uint64{
		8: {}, 6: {{2, 2}: 20}, 3: {{2, 2}: 40, {3, 3}: 11}, 0: {{1, 1}: 7, {2, 2}: 40, {3, 3}: 31},
	} {
		if release := p.Holding(most); !maps.Equal(release, want) {
			t.Errorf("for %d files, logs are to release %v, want %v", most, release, want)
		}
	}
}
