package msgstore

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
	"weir/internal/store/msgfile"
)

// TestReadersSeeWholeCommits overwrites keys, which have one message each, while readers get them.
// A reader must never find a key missing or counted twice.
func TestReadersSeeWholeCommits(t *testing.T) {
	db, s := openStore(t, vfs.NewMem())
	const keys = 50
	name := func(i int) string { return fmt.Sprintf("kv.%d", i) }
	put := func(i int, round int) {
		last, ok, err := s.LastFor(name(i))
		if err == nil && ok {
			_, _, err = s.Delete(last, false)
		}
		if err == nil {
			err = s.Append(&msg.Message{Seq: s.State().LastSeq + 1, Time: 1, Subject: name(i), Data: fmt.Append(nil, round)})
		}
		if err == nil && i%7 == 0 {
			err = s.Commit(uint64(round*keys + i))
		}
		if err != nil {
			t.Error(err)
		}
	}
	for i := range keys {
		put(i, 0)
	}
	if err := s.Commit(1); err != nil {
		t.Fatal(err)
	}
	var stop atomic.Bool
	var wg sync.WaitGroup
	reads := append(keyReads(keys, name), func(Reader) error { _, err := db.Checkpoint(); return err })
	for _, read := range reads {
		wg.Go(func() {
			for !stop.Load() {
				if err := read(s.Reader()); err != nil {
					t.Error(err)
					return
				}
				basetest.Yield()
			}
		})
	}
	for round := range 10 * basetest.Rounds(1) {
		for i := range keys {
			put(i, round+1)
		}
	}
	stop.Store(true)
	wg.Wait()
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}

// keyReads returns reads that must succeed at any time, and must find every key exactly once.
func keyReads(keys int, name func(int) string) []func(Reader) error {
	all := subject.NewFilter("kv.*")
	return []func(Reader) error{
		func(r Reader) error {
			for i := range keys {
				var m msg.Message
				if ok, err := r.LoadLast(name(i), &m, nil); err != nil || !ok {
					return fmt.Errorf("%s: %v %w", name(i), ok, err)
				}
			}
			return nil
		},
		func(r Reader) error {
			n, err := r.NumPending(0, all)
			if err == nil && n != uint64(keys) {
				err = fmt.Errorf("%d messages for %d keys", n, keys)
			}
			return err
		},
		func(r Reader) error {
			var m msg.Message
			for from, ok := uint64(0), true; ok; from = m.Seq + 1 {
				var err error
				if ok, err = r.Next(from, all, &m, nil); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// TestDiskFails checks that a DB whose disk has failed reports the error and can be closed.
func TestDiskFails(t *testing.T) {
	t.Run("sync", func(t *testing.T) {
		testDiskFails(t, func(op errorfs.Op) bool {
			return op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSync
		})
	})
	t.Run("new table of the index", func(t *testing.T) {
		testDiskFails(t, func(op errorfs.Op) bool {
			return op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst")
		})
	})
	for name, kind := range map[string]errorfs.OpKind{"write": errorfs.OpFileWrite, "sync": errorfs.OpFileSync} {
		t.Run(name+" of the manifest", func(t *testing.T) {
			testDiskFails(t, func(op errorfs.Op) bool { return op.Kind == kind && strings.Contains(op.Path, "MANIFEST-") })
		})
	}
}

// TestWritebackFails checks that the DB fails if the writeback of a part of a segment fails,
// because the operating system reports that error only once.
func TestWritebackFails(t *testing.T) {
	broken := errors.New("disk is on fire")
	db := openTest(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncTo && strings.HasSuffix(op.Path, "/00000001.seg") {
			return broken
		}
		return nil
	})))
	s, err := db.Store(1, 1)
	if err != nil {
		t.Fatal(err)
	}
	for seq := uint64(1); seq <= 2; seq++ {
		if err := s.Append(&msg.Message{Seq: seq, Subject: "a", Data: make([]byte, 3<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	<-db.Failed()
	if err := s.Commit(1); !errors.Is(err, broken) {
		t.Errorf("commit: %v", err)
	}
	if err := db.Close(); !errors.Is(err, broken) {
		t.Errorf("close: %v", err)
	}
}

// wholeSyncs is a file system that cannot start the writeback of a part of a file, and syncs the
// whole file instead.
type wholeSyncs struct {
	vfs.FS
	asked atomic.Int32
}

type wholeSyncFile struct {
	vfs.File
	fs *wholeSyncs
}

func (fs *wholeSyncs) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err == nil && strings.HasSuffix(name, ".seg") {
		f = wholeSyncFile{f, fs}
	}
	return f, err
}

func (f wholeSyncFile) SyncTo(int64) (bool, error) {
	f.fs.asked.Add(1)
	return true, f.Sync()
}

// TestWritebackOnlyWhereItIsCheap queues two parts of a segment for writeback on a file system that
// would do a full sync for each. The writeback must stop after the first.
func TestWritebackOnlyWhereItIsCheap(t *testing.T) {
	fs := &wholeSyncs{FS: vfs.NewMem()}
	db, s := openStore(t, fs)
	if err := errors.Join(s.Append(&msg.Message{Seq: 1, Subject: "a"}), s.Commit(1)); err != nil {
		t.Fatal(err)
	}
	db.stop()
	db.begun = make(chan begun, 2)
	db.begun <- begun{s.file(s.tail), 1}
	db.begun <- begun{s.file(s.tail), 2}
	db.writeBack(nil)
	if n := fs.asked.Load(); n != 1 {
		t.Errorf("%d syncs", n)
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}

// TestDiskIsFullAtOpen fills the disk at each write of Open and Close in turn, and checks that they
// return ENOSPC.
func TestDiskIsFullAtOpen(t *testing.T) {
	mem := vfs.NewMem()
	for again := range 2 { // first a new DB, then an existing DB
		for at := int32(0); ; at++ {
			if again == 0 {
				mem = vfs.NewMem()
			}
			var writes atomic.Int32 // the index writes from goroutines of its own
			fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if k := op.Kind; k == errorfs.OpCreate || k == errorfs.OpFileWrite || k == errorfs.OpMkdirAll {
					if writes.Add(1) > at {
						return syscall.ENOSPC
					}
				}
				return nil
			}))
			db, err := Open(Options{FS: fs, Dir: "db"})
			if err == nil {
				err = db.Close()
			}
			if err == nil {
				break
			}
			if !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("after %d writes: %v", at, err)
			}
		}
	}
}

func testDiskFails(t *testing.T, fails func(errorfs.Op) bool) {
	broken := errors.New("disk is on fire")
	var on atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if on.Load() && fails(op) {
			return broken
		}
		return nil
	}))
	db, s := openStore(t, fs)
	if err := s.Append(&msg.Message{Seq: 1, Subject: "a"}); err != nil {
		t.Fatal(err)
	}
	if err := s.Commit(1); err != nil {
		t.Fatal(err)
	}
	on.Store(true)
	if _, err := pebbleOf(db).AsyncFlush(); err != nil { // as Pebble does when a memtable is full
		t.Fatal(err)
	}
	<-db.failedCh
	if err := s.Commit(2); !errors.Is(err, broken) {
		t.Fatalf("commit: %v", err)
	}
	if _, err := db.Checkpoint(); !errors.Is(err, broken) {
		t.Fatalf("checkpoint: %v", err)
	}
	snapshot, err := s.Snapshot() // a remaining reader must still be able to finish
	if err != nil {
		t.Fatal(err)
	}
	if err := snapshot.Close(); err != nil {
		t.Error(err)
	}
	if err := db.Close(); !errors.Is(err, broken) {
		t.Fatalf("close: %v", err)
	}
}

// TestDamage flips the bits of a segment in turn. Each read returns either the correct message or
// an error that is marked as corruption.
func TestDamage(t *testing.T) {
	fs := vfs.NewMem()
	db, s := openStore(t, fs)
	d := &driver{t: t, s: s}
	for seq := range uint64(3) {
		d.must(s.Append(&msg.Message{Seq: seq + 1, Subject: "a.b", Header: []byte("h"), Data: []byte("data")}))
	}
	d.must(s.Commit(1))
	path := db.files.Path(s.file(s.segs[0]))
	d.must(db.Close())
	raw, err := fs.UnsafeGetFileDataBuffer(path)
	d.must(err)
	oneIn := basetest.OneIn(11) // odd, so that every bit position of a byte is hit
	for bit := msgfile.HeadSize * 8; bit < len(raw)*8; bit += oneIn {
		raw[bit/8] ^= 1 << (bit % 8)
		found := 0
		db := openTest(t, fs)
		s, err := db.Store(1, 1)
		for seq := uint64(1); seq <= 3 && err == nil; seq++ {
			var m msg.Message
			var ok bool
			if ok, err = s.Reader().Load(seq, &m, nil); ok {
				found++
				equalMessage(t, ok, m, &msg.Message{Seq: seq, Subject: "a.b", Header: []byte("h"), Data: []byte("data")})
			}
		}
		if !base.IsCorrupt(err) {
			t.Fatalf("bit %d: %d messages found, %v", bit, found, err)
		}
		d.must(db.Close())
		raw[bit/8] ^= 1 << (bit % 8)
	}
}
