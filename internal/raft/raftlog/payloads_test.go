package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/hostfs"
)

// filePayloads is a Payloads that stores each entry in its own file.
type filePayloads struct {
	fs vfs.FS

	mu    sync.Mutex
	n     int
	dirty []vfs.File
	puts  int
}

const payloadsDir = "payloads"

func newFilePayloads(fs vfs.FS) *filePayloads {
	p := &filePayloads{fs: fs}
	if err := fs.MkdirAll(payloadsDir, 0o755); err != nil {
		panic(err)
	}
	names, err := fs.List(payloadsDir)
	if err != nil {
		panic(err)
	}
	p.n = len(names)
	return p
}

func (p *filePayloads) Put(group base.GroupID, replica base.ReplicaID, index uint64, data []byte, _ int) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.n++
	name := fmt.Sprintf("%d %d %d %d", p.n, group, replica, index)
	f, err := p.fs.Create(p.fs.PathJoin(payloadsDir, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil
	}
	p.dirty = append(p.dirty, f)
	p.puts++
	if _, err = f.Write(append(binary.LittleEndian.AppendUint32(nil, crc32.ChecksumIEEE(data)), data...)); err != nil {
		return nil
	}
	return []byte(name)
}

func (p *filePayloads) Sync() (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.dirty {
		err = errors.Join(err, f.Sync(), f.Close())
	}
	p.dirty = nil
	return errors.Join(err, hostfs.SyncDir(p.fs, payloadsDir))
}

func (p *filePayloads) Get(group base.GroupID, replica base.ReplicaID, index uint64, ref []byte) ([]byte, error) {
	if want := fmt.Sprintf("%d %d %d", group, replica, index); !bytes.HasSuffix(ref, []byte(want)) {
		return nil, fmt.Errorf("%q is asked for as %q", ref, want)
	}
	f, err := p.fs.Open(p.fs.PathJoin(payloadsDir, string(ref)))
	if err != nil {
		return nil, nil // the payload was deleted
	}
	defer f.Close()
	data, err := io.ReadAll(f)
	return data[min(4, len(data)):], err
}

func (p *filePayloads) Rewrite(group base.GroupID, replica base.ReplicaID, index uint64, ref []byte) (bool, error) {
	path := p.fs.PathJoin(payloadsDir, string(ref))
	if _, err := p.fs.Stat(path); err != nil {
		return false, nil
	}
	f, err := p.fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return false, err
	}
	data, err := io.ReadAll(f)
	if err != nil || len(data) < 4 || crc32.ChecksumIEEE(data[4:]) != binary.LittleEndian.Uint32(data) {
		return false, errors.Join(err, f.Close())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dirty = append(p.dirty, f)
	_, err = f.WriteAt(data, 0)
	return true, err
}

func TestLargeEntriesGoToPayloads(t *testing.T) {
	fs := vfs.NewMem()
	payloads := newFilePayloads(fs)
	o := Options{FS: fs, Dir: "raft", SegmentSize: 16 << 10, CacheBytes: 1, Payloads: payloads, PayloadEntry: 1000, PayloadWrite: 3000}
	l := mustOpen(t, o)
	large := bytes.Repeat([]byte("x"), 3000)
	for i := uint64(1); i <= 40; i += 2 {
		b := Batch{Group: 1, Replica: 2, HardState: hard(1, 1, 0), Entries: append(entries(i, 1, string(large)), entries(i+1, 1, "small")...)}
		if err := appendWait(l, b); err != nil {
			t.Fatal(err)
		}
	}
	if err := appendWait(l, Batch{Group: 1, Replica: 2, Entries: entries(41, 1, string(large[:1000]))}); err != nil {
		t.Fatal(err)
	}
	if payloads.puts != 20 {
		t.Errorf("%d of 20 large entries are payloads; the last one alone is not worth a sync", payloads.puts)
	}
	if n := l.Stats().Segments; n > 2 {
		t.Errorf("the log takes %d files", n)
	}
	check := func() {
		t.Helper()
		for i := uint64(1); i <= 40; i++ {
			e, err := l.Group(1, 2).Entries(i, i+1, 1<<20)
			want := large
			if i%2 == 0 {
				want = []byte("small")
			}
			if err != nil || len(e) != 1 || !bytes.Equal(e[0].Data, want) || e[0].GetType() != 0 {
				t.Fatalf("entry %d: %v, %v", i, e, err)
			}
		}
		e, err := l.Group(1, 2).Entries(1, 41, 7000)
		if err != nil || len(e) != 4 {
			t.Errorf("%d entries of at most 7000 bytes, %v", len(e), err)
		}
	}
	check()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, o)
	defer l.Close()
	check()

	// An entry whose payload was deleted counts as compacted, and the replica is not damaged.
	names, err := fs.List(payloadsDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if err := fs.Remove(fs.PathJoin(payloadsDir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := l.Group(1, 2).Entries(1, 10, 1<<20); err != raft.ErrCompacted {
		t.Errorf("entries whose data is gone: %v", err)
	}
	if e, err := l.Group(1, 2).Entries(2, 10, 1<<20); err != nil || len(e) != 1 {
		t.Errorf("%d entries up to one whose data is gone, %v", len(e), err)
	}
}

// TestRenewedEntriesStayInPayloads checks that Renew does not copy the data of entries from
// Payloads into the log.
func TestRenewedEntriesStayInPayloads(t *testing.T) {
	fs := vfs.NewMem()
	o := Options{FS: fs, Dir: "raft", SegmentSize: 64 << 10, CacheBytes: 1, Payloads: newFilePayloads(fs), PayloadEntry: 1000, PayloadWrite: 1000}
	l := mustOpen(t, o)
	large := string(make([]byte, 20_000))
	if err := appendWait(l, Batch{Group: 2, Replica: 1, HardState: hard(1, 1, 0), Entries: entries(1, 1, large, "small", large)}); err != nil {
		t.Fatal(err)
	}
	fillFiles(t, l, 1, 6)
	before := l.Stats().BytesWritten
	l.Group(2, 1).Renew()
	// This batch completes after the renewal.
	if err := appendWait(l, Batch{Group: 2, Replica: 1, MustSync: true}); err != nil {
		t.Fatal(err)
	}
	if n := l.Stats().BytesWritten - before; n == 0 || n > 4000 || len(l.Pressure()) > 0 {
		t.Errorf("%d bytes were written, groups %v hold files back", n, l.Pressure())
	}
	for range 2 {
		e, err := l.Group(2, 1).Entries(1, 4, 1<<20)
		if err != nil || len(e) != 3 || string(e[0].Data) != large || string(e[1].Data) != "small" || string(e[2].Data) != large {
			t.Fatalf("%d entries, %v", len(e), err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		l = mustOpen(t, o)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestProvedEntriesNeedNoPayloads deletes the payloads after SealEpoch and then simulates a power
// failure. It tries many fill levels of the file, because sealing may have to move on to the next
// file.
func TestProvedEntriesNeedNoPayloads(t *testing.T) {
	rotated := 0
	// Longer steps would miss the few levels at which sealing fills the file.
	step := 8 * min(basetest.OneIn(3), 3)
	for fill := 54000; fill < 55200; fill += step {
		fs := vfs.NewCrashableMem()
		o := Options{FS: fs, Dir: "raft", SegmentSize: 64 << 10, Payloads: newFilePayloads(fs), PayloadEntry: 2000, PayloadWrite: 1000}
		l := mustOpen(t, o)
		for i, left := uint64(1), fill; left > 0; i++ {
			n := min(left, 1500)
			left -= n
			if err := appendWait(l, Batch{Group: 9, Replica: 9, HardState: hard(1, 1, 0), Entries: entries(i, 1, string(make([]byte, n)))}); err != nil {
				t.Fatal(err)
			}
		}
		large, before := string(make([]byte, 3000)), l.Stats().Segments
		if err := appendWait(l, Batch{Group: 1, Replica: 2, HardState: hard(1, 1, 0), Entries: entries(1, 1, large, "small")}); err != nil {
			t.Fatal(err)
		}
		if err := l.SealEpoch(); err != nil {
			t.Fatal(err)
		}
		if l.Stats().Segments > before {
			rotated++
		}
		if err := errors.Join(fs.RemoveAll(payloadsDir), hostfs.SyncDir(fs, "")); err != nil {
			t.Fatal(err)
		}
		o.FS = fs.CrashClone(vfs.CrashCloneCfg{})
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		o.Payloads = newFilePayloads(o.FS)
		l = mustOpen(t, o)
		if last, err := l.Group(1, 2).LastIndex(); err != nil || last != 2 {
			t.Fatalf("file with %d bytes: after a power loss the log ends at %d, %v", fill, last, err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if rotated == 0 {
		t.Error("the log never went on to the next file")
	}
}
