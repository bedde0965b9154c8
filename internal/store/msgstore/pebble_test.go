package msgstore

import (
	"bytes"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/state/msg"
)

// These tests cover behaviour of Pebble that the store relies on and that Pebble does not document.
// A release that behaves differently fails here instead of losing messages. See DESIGN.md.

// watched is a filesystem in memory that calls seen before each operation on a file of the index.
func watched(seen func(op errorfs.OpKind, file string)) vfs.FS {
	return errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.Contains(op.Path, "/index/") {
			seen(op.Kind, path.Base(op.Path))
		}
		return nil
	}))
}

// beforeTable syncs the segments when Pebble creates a table, so the table must hold no write that
// is committed after its creation. lookup relies on AsyncFlush including all earlier writes.
func TestPebbleTableHasWhatWasCommittedBeforeItsCreation(t *testing.T) {
	var db *DB
	var armed atomic.Bool
	db = openTest(t, watched(func(op errorfs.OpKind, file string) {
		if op == errorfs.OpCreate && strings.HasSuffix(file, ".sst") && armed.Swap(false) {
			if err := pebbleOf(db).Set([]byte("~late"), nil, pebble.NoSync); err != nil {
				t.Error(err)
			}
		}
	}))
	d := &driver{t: t}
	d.must(pebbleOf(db).Set([]byte("~early"), nil, pebble.NoSync))
	armed.Store(true)
	flushed, err := pebbleOf(db).AsyncFlush()
	d.must(err)
	<-flushed
	it, err := pebbleOf(db).NewIter(&pebble.IterOptions{LowerBound: []byte("~"), OnlyReadGuaranteedDurable: true})
	d.must(err)
	var keys []string
	for ok := it.First(); ok; ok = it.Next() {
		keys = append(keys, string(it.Key()))
	}
	d.must(it.Close())
	if armed.Load() || !slices.Equal(keys, []string{"~early"}) {
		t.Errorf("durable are %v", keys)
	}
	d.must(db.Close())
}

// storeManifests relies on tables being synced before a MANIFEST names them, indexFS on Pebble
// writing its state to no other kind of file, and dropLogs on empty logs.
func TestPebbleFiles(t *testing.T) {
	known := []string{".sst", "MANIFEST-", "marker.", "OPTIONS-", "temporary.", ".log", "LOCK"}
	var mu sync.Mutex
	// Tables being written, and closed without a sync.
	written, unsynced := map[string]bool{}, map[string]bool{}
	fs := watched(func(op errorfs.OpKind, file string) {
		mu.Lock()
		defer mu.Unlock()
		switch op {
		case errorfs.OpCreate:
			if !slices.ContainsFunc(known, func(kind string) bool { return strings.Contains(file, kind) }) {
				t.Errorf("an unknown kind of file: %s", file)
			}
		case errorfs.OpFileWrite:
			if strings.HasPrefix(file, "MANIFEST-") && len(unsynced) > 0 {
				t.Errorf("%s is written before %v are synced", file, unsynced)
			}
			written[file] = strings.HasSuffix(file, ".sst")
		case errorfs.OpFileClose:
			if written[file] {
				unsynced[file] = true
			}
		case errorfs.OpFileSync, errorfs.OpFileSyncData:
			delete(written, file)
		}
	})
	d := &driver{t: t}
	for range 2 {
		db := openTest(t, fs)
		for range 6 { // enough tables for a compaction
			d.must(pebbleOf(db).Set([]byte("~key"), make([]byte, 100), pebble.NoSync))
			_, err := db.Checkpoint()
			d.must(err)
		}
		d.must(pebbleOf(db).Compact(t.Context(), []byte("a"), []byte("~~"), false))
		d.must(db.Close())
		names, err := fs.List("node/index")
		d.must(err)
		for _, name := range names {
			info, err := fs.Stat("node/index/" + name)
			d.must(err)
			if strings.HasSuffix(name, ".log") && info.Size() >= 100 {
				t.Errorf("%s has %d bytes", name, info.Size())
			}
		}
	}
}

// TestDamagedIndexIsReported removes or overwrites a file of the index. The error must be marked as
// corruption, and not be mistaken for a temporary error.
func TestDamagedIndexIsReported(t *testing.T) {
	for _, prefix := range []string{"MANIFEST-", "0"} {
		for _, lose := range []bool{true, false} {
			fs := vfs.NewMem()
			db, s := openStore(t, fs)
			d := &driver{t: t, s: s}
			d.must(s.Append(&msg.Message{Seq: 1, Subject: "s"}))
			d.must(s.Commit(1))
			d.must(db.Close())
			dir := fs.PathJoin("node", "index")
			names, err := fs.List(dir)
			d.must(err)
			for _, name := range names {
				if !strings.HasPrefix(name, prefix) {
					continue
				}
				info, err := fs.Stat(fs.PathJoin(dir, name))
				d.must(err)
				d.must(fs.Remove(fs.PathJoin(dir, name)))
				if !lose {
					f, err := fs.Create(fs.PathJoin(dir, name), vfs.WriteCategoryUnspecified)
					d.must(err)
					_, err = f.Write(bytes.Repeat([]byte("x"), int(info.Size())))
					d.must(err)
					d.must(f.Close())
				}
			}
			db, err = Open(Options{FS: fs, Dir: "node"})
			if err == nil {
				_, err = db.Store(1, 1)
				_ = db.Close() // fails, as the DB cannot write a checkpoint
			}
			if !base.IsCorrupt(err) {
				t.Errorf("files %s…, lost: %v: %v", prefix, lose, err)
			}
		}
	}
}
