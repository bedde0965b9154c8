package msgstore

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/state/msg"
	"weir/internal/store/msgfile"
)

// payloadStore is a store whose messages the log has put into payloads.
type payloadStore struct {
	*testing.T
	fs       *vfs.MemFS
	payloads *msgfile.Payloads
	db       *DB
	s        *Store
	index    uint64
	refs     map[uint64][]byte // the payload reference of each entry
	compact  uint64            // the index up to which the log is compacted
	hook     errorfs.Injector  // sees the stores' operations on fs; may be nil
}

func newPayloadStore(t *testing.T) *payloadStore {
	p := &payloadStore{T: t, fs: vfs.NewCrashableMem(), refs: map[uint64][]byte{}}
	p.open()
	return p
}

func (p *payloadStore) open() {
	disk := vfs.FS(p.fs)
	if p.hook != nil {
		disk = errorfs.Wrap(disk, p.hook)
	}
	var err error
	p.payloads, err = msgfile.OpenPayloads(disk, "payloads", 64<<10)
	p.must(err)
	p.db, err = Open(Options{FS: disk, Dir: "node", SegmentSize: 64 << 10, Payloads: p.payloads, LogEnds: func(StoreID) (first, last uint64) {
		return p.compact, p.index
	}, SealEpoch: func() error { return nil }})
	p.must(err)
	p.s, err = p.db.Store(3, 4)
	p.must(err)
}

func (p *payloadStore) must(err error) {
	if err != nil {
		p.Helper()
		p.Fatal(err)
	}
}

func data(seq uint64) []byte { return bytes.Repeat([]byte(fmt.Sprintf("%08d", seq)), 1<<10) }

// publish applies an entry with one message of 8 KiB.
func (p *payloadStore) publish() {
	p.index++
	entry := append([]byte("command "), data(p.index)...)
	p.refs[p.index] = p.payloads.Put(3, 4, p.index, entry, 0)
	p.must(p.payloads.Sync())
	p.apply(entry)
}

func (p *payloadStore) apply(entry []byte) {
	p.s.Applying(p.index, entry)
	p.must(p.s.Append(&msg.Message{Seq: p.index, Time: 1, Subject: "a", Data: entry[8:]}))
	p.must(p.s.Commit(p.index))
}

func (p *payloadStore) checkpoint() {
	applied, err := p.db.Checkpoint()
	p.must(err)
	p.compact = applied[p.s.id]
}

func (p *payloadStore) check(from, to uint64) {
	p.Helper()
	var m msg.Message
	for seq := from; seq <= to; seq++ {
		if ok, err := p.s.Reader().Load(seq, &m, nil); err != nil || !ok || !bytes.Equal(m.Data, data(seq)) {
			p.Fatalf("message %d: %v %v, %d bytes", seq, ok, err, len(m.Data))
		}
	}
}

// size returns the total size of all files below dir.
func (p *payloadStore) size(dir string) (n int64) {
	names, err := p.fs.List(dir)
	p.must(err)
	for _, name := range names {
		path := p.fs.PathJoin(dir, name)
		info, err := p.fs.Stat(path)
		p.must(err)
		if info.IsDir() {
			n += p.size(path)
		} else {
			n += info.Size()
		}
	}
	return n
}

// files returns the paths of the payload files.
func (p *payloadStore) files() (paths []string) {
	names, err := p.fs.List("payloads/3-4")
	p.must(err)
	for _, name := range names {
		if strings.HasSuffix(name, ".seg") {
			paths = append(paths, p.fs.PathJoin("payloads/3-4", name))
		}
	}
	return paths
}

// read returns the contents of a file.
func (p *payloadStore) read(path string) []byte {
	f, err := p.fs.Open(path)
	p.must(err)
	defer f.Close()
	b, err := io.ReadAll(f)
	p.must(err)
	return b
}

func TestLargeMessagesAreWrittenOnce(t *testing.T) {
	p := newPayloadStore(t)
	for range 200 {
		p.publish()
	}
	p.check(1, 200)
	if n := p.size("node/segments"); n > 64<<10 {
		t.Errorf("segments of %d messages with 8 KiB have %d bytes", 200, n)
	}
	p.checkpoint()
	p.checkpoint()
	p.check(1, 200)

	// The same holds after a crash, when the entries are applied again from the log.
	for range 10 {
		p.publish()
	}
	p.fs = p.fs.CrashClone(vfs.CrashCloneCfg{})
	p.open()
	last := p.index
	for p.index = p.s.Applied(); p.index < last; {
		p.index++
		entry, err := p.payloads.Get(3, 4, p.index, p.refs[p.index])
		p.must(err)
		p.apply(entry)
	}
	p.check(1, 210)
	if n := p.size("node/segments"); n > 64<<10 {
		t.Errorf("segments have %d bytes after a crash", n)
	}
}

func TestPayloadsGoWithTheirMessages(t *testing.T) {
	p := newPayloadStore(t)
	for range 200 {
		p.publish()
	}
	_, _, err := p.s.Purge(100, math.MaxInt)
	p.must(err)
	p.index++
	p.must(p.s.Commit(p.index))
	p.checkpoint() // the log releases its entries after this checkpoint
	p.checkpoint() // keeps the free files for new entries, but none arrive
	p.checkpoint()
	if n := p.size("payloads"); n > 140*8<<10 {
		t.Errorf("payloads of 100 messages with 8 KiB have %d bytes", n)
	}
	p.check(100, 200)
	if data, err := p.payloads.Get(3, 4, 1, p.refs[1]); data != nil || err != nil {
		t.Errorf("an entry whose payload is gone: %d bytes, %v", len(data), err)
	}

	image, err := p.s.Snapshot()
	p.must(err)
	_, _, err = p.s.Purge(p.index, math.MaxInt)
	p.must(err)
	p.index++
	p.must(p.s.Commit(p.index))
	p.checkpoint()
	p.checkpoint()
	seen := 0
	p.must(image.Messages(func(m *msg.Message) error {
		seen++
		if !bytes.Equal(m.Data, data(m.Seq)) {
			t.Errorf("message %d of the image differs", m.Seq)
		}
		return nil
	}))
	if seen != 101 {
		t.Errorf("the image has %d messages", seen)
	}
	p.must(image.Close())
	p.must(p.s.EndTail())
	p.checkpoint()
	if n := p.size("payloads"); n != 0 {
		t.Errorf("payloads without messages have %d bytes", n)
	}
	p.publish()
	p.check(p.index, p.index)
}

func TestErasedMessageIsGoneFromPayloads(t *testing.T) {
	p := newPayloadStore(t)
	for range 3 {
		p.publish()
	}
	_, ok, err := p.s.Delete(2, true)
	if err != nil || !ok {
		t.Fatal(ok, err)
	}
	p.index++
	p.must(p.s.Commit(p.index))
	p.checkpoint()
	for _, path := range p.files() {
		if bytes.Contains(p.read(path), []byte("00000002")) {
			t.Error("the erased message is still in the payloads")
		}
	}
	p.check(1, 1)
	p.check(3, 3)
}

// TestFailedCommitKeepsPayloads fails a Commit after it has dropped a segment from memory. The
// segment still exists on disk, so its payloads must be kept.
func TestFailedCommitKeepsPayloads(t *testing.T) {
	p := newPayloadStore(t)
	for range 70 {
		p.publish()
	}
	p.checkpoint()
	next := p.s.segs[1]
	for seq := uint64(1); seq <= next.base; seq++ {
		_, _, err := p.s.Delete(seq, false)
		p.must(err)
	}
	path := p.db.files.Path(p.s.file(next))
	file := p.read(path)
	p.must(p.db.files.Remove(p.s.file(next)))
	next.tab.Store(nil)
	if err := p.s.Commit(p.index + 1); !base.IsCorrupt(err) {
		t.Fatal(err)
	}
	p.must(hostfs.WriteFile(p.fs, path, file))
	for range 2 {
		p.checkpoint()
	}
	p.must(p.db.CloseStore(3, 4))
	var err error
	p.s, err = p.db.Store(3, 4)
	p.must(err)
	p.check(1, 70)
}

// TestHoldingPayloads checks that Holding names a log that retains more payload files than the
// limit, and that the files are deleted once the log has released them.
func TestHoldingPayloads(t *testing.T) {
	p := newPayloadStore(t)
	for range 100 {
		p.publish()
	}
	files := len(p.files())
	_, _, err := p.s.Purge(p.index+1, math.MaxInt)
	p.must(err)
	p.index++
	p.must(p.s.Commit(p.index))
	p.must(p.s.EndTail())
	p.checkpoint()
	if few, many := p.payloads.Holding(files), p.payloads.Holding(files-1); len(few) > 0 || len(many) != 1 || many[p.s.id] == 0 {
		t.Errorf("%d files are held back: %v for that limit, %v for one less", files, few, many)
	}
	p.checkpoint() // the log has released its entries
	p.checkpoint() // no new entry has reused the files
	if ids := p.payloads.Holding(0); len(ids) > 0 || p.size("payloads") > 0 {
		t.Errorf("%v hold back payloads of %d bytes", ids, p.size("payloads"))
	}
}

// put stores an entry in the replica's payloads, as the log does before the entry is applied.
func (d *driver) put(entry []byte) {
	p, id, index := d.s.db.opts.Payloads, d.s.id, d.m.applied+1
	p.Put(id.Group, id.Replica, index, entry, 0)
	d.must(p.Sync())
	d.s.Applying(index, entry)
}

// TestHeadThatEndsInPayload checks that a record whose payload begins inside its head is reported
// as corrupt.
func TestHeadThatEndsInPayload(t *testing.T) {
	fs, entry := vfs.NewMem(), data(1)
	payloads, err := msgfile.OpenPayloads(fs, "payloads", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer payloads.Close()
	files, err := msgfile.Open(fs, "payloads", msgfile.Options{MaxOpen: 2, ManyDirty: 100, Payloads: payloads})
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	r := payloads.Replica(msgfile.StoreID{Group: 3, Replica: 4})
	f, err := files.Create(msgfile.Key{Store: 1, ID: 1}, r)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Release()
	r.Open(0)
	payloads.Put(3, 4, 1, entry, 0)
	link := r.Take(1, entry).Link(nil, entry, 1)
	link.At = 4
	if _, err := f.Write([]byte("head"), msgfile.HeadSize, []msgfile.Link{link}); err != nil {
		t.Fatal(err)
	}
	at := recordPos{seg: &segment{}, off: msgfile.HeadSize, size: 4 + len(entry)}
	if _, err := (&Store{}).readHead(segmentReader{Reader: msgfile.Reader{File: f}}, at); !base.IsCorrupt(err) {
		t.Errorf("it is read: %v", err)
	}
}
