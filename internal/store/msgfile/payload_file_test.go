package msgfile

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/host/hostfs"
)

// TestLifeOfPayloadFile: a payload file is free when nothing needs it, and is deleted when the log
// has begun a new epoch after that.
func TestLifeOfPayloadFile(t *testing.T) {
	fs, id := vfs.NewMem(), StoreID{3, 4}
	p, err := OpenPayloads(fs, "payloads", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	// checkpoint simulates a checkpoint at which the store has applied both entries and refers to
	// neither, and the log is compacted up to compact.
	checkpoint := func(compact uint64) Spare {
		unused := p.Replica(id).Unused(func(func(first, last uint64) bool) {})
		return p.Spare(map[StoreID]uint64{id: 2}, map[StoreID][]uint64{id: unused}, func(StoreID) (first, last uint64) { return compact, 2 })
	}
	for index := uint64(1); index <= 2; index++ {
		p.Put(3, 4, index, data(index), 0)
	}
	if spare := checkpoint(1); len(spare) > 0 {
		t.Error("the file is free although the log has entry 2")
	}
	spare := checkpoint(2)
	if len(spare) != 1 {
		t.Fatal("the file is not free")
	}
	p.Put(3, 4, 3, data(3), 0) // begins a new file
	func() {
		defer func() {
			if recover() == nil {
				t.Error("the file can be deleted before the log has begun a new epoch")
			}
		}()
		_ = spare.Remove()
	}()
	wantFiles(t, fs, "before the log has begun a new epoch", 1, 3)
	spare.Sealed()
	for range 2 { // the first call may keep the file for reuse
		if err := spare.Remove(); err != nil {
			t.Fatal(err)
		}
	}
	wantFiles(t, fs, "after that", 3)
}

// wantFiles checks which payload files exist.
func wantFiles(t *testing.T, fs vfs.FS, when string, ids ...int) {
	t.Helper()
	var want []string
	for _, id := range ids {
		want = append(want, fmt.Sprintf("%08d.seg", id))
	}
	names, err := fs.List("payloads/3-4")
	slices.Sort(names)
	if err != nil || !slices.Equal(names, want) {
		t.Errorf("%s: files %v, %v; want %v", when, names, err, want)
	}
}

// TestPayloadFileIsUsedAgain checks that new entries overwrite free files, unless the file is being
// read. Free files are deleted if no file was started between two checkpoints.
func TestPayloadFileIsUsedAgain(t *testing.T) {
	reserved, id := 0, StoreID{3, 4}
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFilePreallocate {
			reserved++
		}
		return nil
	}))
	p, err := OpenPayloads(fs, "payloads", 10<<10) // one entry per file
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	last := uint64(0)
	put := func(size int) {
		t.Helper()
		last++
		entry := bytes.Repeat([]byte{byte(last)}, size)
		ref := p.Put(3, 4, last, entry, 0)
		if got, err := p.Get(3, 4, last, ref); err != nil || !bytes.Equal(got, entry) {
			t.Fatalf("entry %d: %d bytes, %v", last, len(got), err)
		}
	}
	checkpoint := func() {
		t.Helper()
		unused := p.Replica(id).Unused(func(func(first, last uint64) bool) {})
		spare := p.Spare(map[StoreID]uint64{id: last}, map[StoreID][]uint64{id: unused}, func(StoreID) (first, end uint64) { return last, last })
		spare.Sealed()
		if err := errors.Join(p.Sync(), spare.Remove()); err != nil {
			t.Fatal(err)
		}
	}
	for range 4 {
		put(8 << 10)
	}
	checkpoint()
	wantFiles(t, fs, "after four entries", 1, 2, 3, 4)
	reader, err := p.files.Open(Key{p.Replica(id).number, 2})
	if err != nil {
		t.Fatal(err)
	}
	reserved = 0
	put(8 << 10) // reuses the first file
	if reserved > 0 {
		t.Error("the file system was asked for room that the file has")
	}
	put(7 << 10) // the second file is being read, so it is deleted
	wantFiles(t, fs, "after two more", 3, 4, 5, 6)
	old := make([]byte, 8<<10)
	if err := reader.Read(old, 0); err != nil || !bytes.Equal(old, bytes.Repeat([]byte{2}, 8<<10)) {
		t.Errorf("a reader of what was deleted gets other bytes, %v", err)
	}
	reader.Release()
	checkpoint()
	wantFiles(t, fs, "after a checkpoint", 3, 4, 5, 6)
	checkpoint()
	wantFiles(t, fs, "after another one")
	put(30 << 10)
	checkpoint()
	put(8 << 10) // too short to reuse the long file
	if info, err := fs.Stat("payloads/3-4/00000008.seg"); err != nil || info.Size() > 10<<10 {
		t.Errorf("%v, %v", info, err)
	}
	wantFiles(t, fs, "after a long entry and a short one", 8)
}

// TestPayloadFileOutlivesAnUnwrittenReplacement: a new leader's entry 15 begins a file, and the
// server crashes before its log has that entry. The former entries 15 to 20 are still valid then.
func TestPayloadFileOutlivesAnUnwrittenReplacement(t *testing.T) {
	fs, id := vfs.NewMem(), StoreID{3, 4}
	for _, indexes := range [][]uint64{{10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20}, {15}} {
		p, err := OpenPayloads(fs, "payloads", 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, index := range indexes {
			p.Put(3, 4, index, data(index), 0)
		}
		if err := p.Close(); err != nil {
			t.Fatal(err)
		}
	}
	wantFiles(t, fs, "after the crash", 10, 15)
	p, err := OpenPayloads(fs, "payloads", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	for _, step := range []struct{ applied, free int }{{14, 0}, {20, 2}} {
		at := uint64(step.applied)
		spare := p.Spare(map[StoreID]uint64{id: at}, map[StoreID][]uint64{id: {10, 15}}, func(StoreID) (first, last uint64) { return at, 20 })
		if n := len(spare[p.Replica(id)]); n != step.free {
			t.Errorf("%d files are free when entry %d is applied, want %d", n, at, step.free)
		}
	}
}

// A new leader has replaced the entries 2 to 5 with one small entry, and the stream is idle.
func TestPayloadsOfReplacedEntriesAreFreed(t *testing.T) {
	id := StoreID{3, 4}
	for name, c := range map[string]struct {
		applied, compact, putMeanwhile uint64
		free                           int
	}{"drained": {2, 2, 0, 1}, "not applied": {1, 2, 0, 0}, "not compacted": {2, 1, 0, 0}, "new entry": {2, 2, 3, 0}} {
		p, err := OpenPayloads(vfs.NewMem(), "payloads", 0)
		if err != nil {
			t.Fatal(err)
		}
		for index := uint64(1); index <= 5; index++ {
			p.Put(3, 4, index, data(index), 0)
		}
		spare := p.Spare(map[StoreID]uint64{id: c.applied}, map[StoreID][]uint64{id: {1}}, func(StoreID) (first, last uint64) {
			if c.putMeanwhile > 0 {
				p.Put(3, 4, c.putMeanwhile, data(c.putMeanwhile), 0)
			}
			return c.compact, 2
		})
		if err := p.Close(); err != nil || len(spare) != c.free {
			t.Errorf("%s: %d files are free, %v", name, len(spare), err)
		}
	}
}

// No erasure would find a message in what is left of a file's former use.
func TestReusedPayloadFileKeepsNothingOfItsFormerUse(t *testing.T) {
	for name, end := range map[string]func(*Payloads){
		"the next file begins": func(p *Payloads) { p.Put(3, 4, 3, make([]byte, 8<<10), 0) },
		"the server stops":     func(*Payloads) {},
	} {
		fs, id := vfs.NewMem(), StoreID{3, 4}
		p, err := OpenPayloads(fs, "payloads", 10<<10)
		if err != nil {
			t.Fatal(err)
		}
		p.Put(3, 4, 1, bytes.Repeat([]byte("old "), 2<<10), 0)
		spare := p.Spare(map[StoreID]uint64{id: 1}, map[StoreID][]uint64{id: {1}}, func(StoreID) (first, end uint64) { return 1, 1 })
		spare.Sealed()
		if err := errors.Join(p.Sync(), spare.Remove()); err != nil {
			t.Fatal(err)
		}
		entry := bytes.Repeat([]byte("new "), 1<<10)
		p.Put(3, 4, 2, entry, 0)
		end(p)
		if err := p.Close(); err != nil {
			t.Fatal(err)
		}
		got, err := hostfs.ReadFile(fs, "payloads/3-4/00000002.seg")
		if want := append(entry, make([]byte, 4<<10)...); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: the file has %d bytes and %d of its former words: %v", name, len(got), bytes.Count(got, []byte("old")), err)
		}
	}
}

func TestNewestPayloadFileIsRetiredWithOthers(t *testing.T) {
	p, err := OpenPayloads(vfs.NewMem(), "payloads", 10<<10) // one entry per file
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	for index := uint64(1); index <= 3; index++ {
		p.Put(3, 4, index, make([]byte, 8<<10), 0)
	}
	r := p.Replica(StoreID{3, 4})
	r.Retire(1, 1)
	p.Put(3, 4, 4, []byte("it would fit into the third file"), 0)
	for id, want := range map[uint64]bool{1: true, 2: false, 3: true, 4: false} {
		if got := r.HasRetired(id, id); got != want {
			t.Errorf("file %d is retired: %t, want %t", id, got, want)
		}
	}
	if len(r.files) != 4 {
		t.Error("a retired file has taken another entry")
	}
}
