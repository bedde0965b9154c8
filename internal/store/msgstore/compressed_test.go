package msgstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/state/msg"
)

// packedStore returns a store with n messages, most of them in packed segments.
func packedStore(t *testing.T, fs vfs.FS, n int) (*DB, *driver) {
	t.Helper()
	db, err := Open(Options{FS: fs, Dir: "node", SegmentSize: 100 << 10, MaxOpenFiles: 4})
	if err != nil {
		t.Fatal(err)
	}
	s, err := db.Store(1, 1)
	if err != nil {
		t.Fatal(err)
	}
	s.Compress(true)
	d := &driver{t: t, s: s}
	for i := range uint64(n) {
		m := msg.Message{Seq: i + 1, Time: int64(i), Subject: fmt.Sprintf("orders.%d", i%7), Data: packedData(i + 1)}
		d.must(s.Append(&m))
		d.must(s.Commit(i + 1))
	}
	d.rewriteAll()
	return db, d
}

// packedData returns a compressible body. Every 300th body spans several frames.
func packedData(seq uint64) []byte {
	times := 1 + int(seq%5)
	if seq%300 == 0 {
		times = 2500
	}
	return []byte(strings.Repeat(fmt.Sprintf(`{"order":"secret-%d-","state":"new"}`, seq), times))
}

func (d *driver) rewriteAll() {
	withoutCompactor(d.s.db, func() {
		for more := true; more; {
			var err error
			more, err = d.s.compactSome()
			d.must(err)
		}
	})
}

// withoutCompactor calls f while the compactor is stopped, because only one goroutine at a time may
// rewrite a store.
func withoutCompactor(db *DB, f func()) {
	db.compactor.stop()
	defer func() { db.compactor = startCompactor(db) }()
	f()
}

// untilSmall waits until the segment files take at most the given number of bytes. The compactor
// may still be running, and the files that it leaves unused are deleted by a later checkpoint.
func untilSmall(t *testing.T, db *DB, s *Store, most int64) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; {
		size := sizeOnDisk(t, db, s)
		if size <= most {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("files take %d bytes, want at most %d", size, most)
		}
	}
}

// sizeOnDisk makes a checkpoint and returns the total size of the store's segment files.
func sizeOnDisk(t *testing.T, db *DB, s *Store) (size int64) {
	t.Helper()
	if _, err := db.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	fs := db.opts.FS
	names, err := fs.List(db.files.StorePath(s.number))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		info, err := fs.Stat(fs.PathJoin(db.files.StorePath(s.number), name))
		if errors.Is(err, os.ErrNotExist) { // the compactor has deleted it meanwhile
			return sizeOnDisk(t, db, s)
		}
		if err != nil {
			t.Fatal(err)
		}
		size += info.Size()
	}
	return size
}

// TestCompress checks that compressed messages take little space, and that they can be read in
// every way before and after the store is reopened.
func TestCompress(t *testing.T) {
	fs := vfs.NewMem()
	const n = 5000
	db, d := packedStore(t, fs, n)
	untilSmall(t, db, d.s, int64(d.s.State().Bytes/3))
	check := func() {
		t.Helper()
		r := d.s.Reader()
		var m msg.Message
		for _, step := range []uint64{1, 379} { // sequential and scattered reads
			for seq := uint64(1); seq <= n; seq += step {
				ok, err := r.Load(seq, &m, nil)
				if err != nil || !ok || !bytes.Equal(m.Data, packedData(seq)) {
					t.Fatalf("message %d: %v %v, %d bytes", seq, ok, err, len(m.Data))
				}
			}
		}
		if seq, err := r.SeqAtTime(n / 2); err != nil || seq != n/2+1 {
			t.Fatalf("first at %d: %d %v", n/2, seq, err)
		}
	}
	check()
	d.must(db.Close())
	db = openTest(t, fs)
	var err error
	d.s, err = db.Store(1, 1)
	d.must(err)
	check()
	// Segments that are rewritten with compression off are unpacked.
	for seq := uint64(1); seq < n; seq += 3 {
		_, _, err := d.s.Delete(seq, false)
		d.must(err)
	}
	d.must(d.s.Commit(n + 1))
	d.rewriteAll()
	if i := slices.IndexFunc(d.s.segs, func(g *segment) bool { return g.packed == 0 }); i < 0 {
		t.Error("nothing was unpacked")
	}
	d.must(db.Close())
}

// TestEraseCompressed looks for the bytes of an erased message in all files, also in those
// that were unlinked.
func TestEraseCompressed(t *testing.T) {
	for _, crash := range []bool{false, true} {
		t.Run(fmt.Sprint("crash=", crash), func(t *testing.T) {
			fs := vfs.NewCrashableMem()
			db, d := packedStore(t, fs, 1000)
			g := d.s.segs[0]
			if g.packed == 0 {
				t.Fatal("the first segment is not packed")
			}
			_, err := db.Checkpoint()
			d.must(err)
			old, err := fs.Open(db.files.Path(d.s.file(g)))
			d.must(err)
			_, ok, err := d.s.Delete(3, true)
			d.must(err)
			if !ok {
				t.Fatal("message 3 is not there")
			}
			d.must(d.s.Commit(1001))
			_, err = db.Checkpoint()
			d.must(err)
			if crash {
				fs = fs.CrashClone(vfs.CrashCloneCfg{})
				d.must(db.Close())
				old, err = fs.Open(db.files.Path(d.s.file(g))) // before the compactor can unlink it
				d.must(err)
				db = openTest(t, fs)
				d.s, err = db.Store(1, 1)
				d.must(err)
				d.s.Compress(true)
			}
			d.rewriteAll()
			_, err = db.Checkpoint()
			d.must(err)
			b, err := io.ReadAll(old)
			d.must(err)
			if len(b) == 0 || slices.ContainsFunc(b, func(c byte) bool { return c != 0 }) {
				t.Errorf("%d bytes of the old file still say something", len(b))
			}
			var m msg.Message
			if ok, err := d.s.Reader().Load(4, &m, nil); err != nil || !ok || !bytes.Equal(m.Data, packedData(4)) {
				t.Errorf("message 4: %v %v", ok, err)
			}
			d.must(old.Close())
			d.must(db.Close())
		})
	}
}

// TestDamageCompressed changes bytes all over a packed file: a message is read as it was,
// or not at all.
func TestDamageCompressed(t *testing.T) {
	fs := vfs.NewMem()
	db, d := packedStore(t, fs, 1000)
	g := d.s.segs[0]
	path := db.files.Path(d.s.file(g))
	d.must(db.Close())
	raw, err := fs.UnsafeGetFileDataBuffer(path)
	d.must(err)
	damaged := 0
	for at := 0; at < len(raw); at += 1 + len(raw)/25 {
		raw[at] ^= 0x55
		db, s := openStore(t, fs)
		for seq := g.base; seq <= g.last; seq += 11 {
			var m msg.Message
			ok, err := s.Reader().Load(seq, &m, nil)
			if err != nil && base.IsCorrupt(err) {
				damaged++
			} else if err != nil || !ok || !bytes.Equal(m.Data, packedData(seq)) {
				t.Fatalf("byte %d: message %d: %v %v", at, seq, ok, err)
			}
		}
		d.must(db.Close())
		raw[at] ^= 0x55
	}
	if damaged == 0 {
		t.Error("no damage was found")
	}
}

// TestEraseWhileCopying erases a message after the compactor has copied it: the copy is not used.
func TestEraseWhileCopying(t *testing.T) {
	fs := vfs.NewMem()
	db, s := openStore(t, fs)
	var err error
	d := &driver{t: t, s: s}
	for seq := range uint64(100) {
		d.must(s.Append(&msg.Message{Seq: seq + 1, Subject: "a", Data: fmt.Appendf(nil, "secret-%d.%0100d", seq+1, 0)}))
		d.must(s.Commit(seq + 1))
	}
	withoutCompactor(db, func() {
		c := &compaction{segmentFiles: s.segmentFiles, s: s, run: s.segs[:1]}
		s.copying = c
		fresh, err := c.copyLive()
		d.must(err)
		_, ok, err := s.Delete(5, true)
		d.must(err)
		if !ok {
			t.Fatal("message 5 is not there")
		}
		d.must(s.Commit(101))
		d.must(c.replace(fresh))
	})
	_, err = db.Checkpoint()
	d.must(err)
	for _, g := range s.segs {
		b, err := hostfs.ReadFile(fs, db.files.Path(s.file(g)))
		d.must(err)
		if len(b) == 0 || bytes.Contains(b, []byte("secret-5.")) {
			t.Errorf("the message is still in %d bytes", len(b))
		}
	}
	d.must(db.Close())
}
