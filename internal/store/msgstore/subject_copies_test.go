package msgstore

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/state/msg"
	"weir/internal/store/msgfile"
)

// Damaged heads in the chunks that wait to be sealed do no more harm than in sealed ones. The store
// is reopened within a chunk and at the end of one.
func TestDamagedHeadsHaveCopies(t *testing.T) {
	fs := vfs.NewMem()
	var e eventStore
	reopen := func() { e = newEventStore(t, smallSegmentsDB(t, fs), 1, 3, math.MaxUint64) }
	for _, last := range []int{chunkSize + 500, 3*chunkSize - 1} {
		reopen()
		e.publish(last - int(e.s.State().LastSeq))
		e.must(e.s.db.Close())
	}
	reopen()
	e.publish(2 * chunkSize)
	subjects := map[uint64]string{}
	for _, seq := range []uint64{1, 2, chunkSize - 1, chunkSize, chunkSize + 500, chunkSize + 501, 3*chunkSize - 1, 3 * chunkSize} {
		info, _, err := e.s.Info(seq)
		e.must(err)
		subjects[seq] = strings.Clone(info.Subject)
	}
	for seq := range subjects {
		at, _, err := e.s.readView().find(seq)
		e.must(errors.Join(err, e.s.writeTo(at.seg, strings.Repeat("\x00", at.size), at.off)))
	}
	if e.s.area.base != 0 {
		t.Fatalf("the area begins at %d", e.s.area.base)
	}
	e.must(e.s.db.Close())
	reopen()
	check := func() {
		for seq, subj := range subjects {
			if n, err := e.s.CountFor(subj); n != 3 || err != nil {
				t.Errorf("the subject of message %d has %d messages: %v", seq, n, err)
			}
			if _, err := e.s.Reader().Load(seq, &msg.Message{}, nil); !base.IsCorrupt(err) {
				t.Errorf("message %d is read with the result %v", seq, err)
			}
		}
		e.must(e.s.scrubIndex())
	}
	check()
	e.publish(100)
	e.settle()
	check()
	if n := e.countKeys(kindCopy); n > 0 {
		t.Errorf("%d copies of sealed chunks are left", n)
	}
	e.must(e.s.db.Close())
}

// checkCopies checks that each message of a complete chunk is in a copy, unless its chunk is the
// only open one and is being sealed.
func (d *driver) checkCopies() {
	d.t.Helper()
	s := d.s
	from := max(s.area.base, s.State().FirstSeq)
	if s.area.sealing.to != 0 && from+chunkSize >= s.cur.completeEnd() {
		return
	}
	subjects, err := s.copiedSubjects(&segment{base: from, last: s.State().LastSeq})
	d.must(err)
	for seq := from; seq < s.cur.completeEnd(); seq++ {
		info, ok, err := s.Info(seq)
		d.must(err)
		if ok && subjects[seq] != info.Subject {
			d.t.Fatalf("message %d has the subject %q, and its copy %q", seq, info.Subject, subjects[seq])
		}
	}
}

// checkCopiedChunks checks that each copy has all open messages of the model in its chunk.
func (d *driver) checkCopiedChunks() {
	d.t.Helper()
	subjects, err := d.s.copiedSubjects(&segment{last: d.m.last})
	d.must(err)
	for _, m := range d.m.msgs {
		isCopied := m.Seq >= d.s.area.base && slices.Contains(d.s.copied, chunkOf(m.Seq))
		if isCopied && subjects[m.Seq] != m.Subject {
			d.t.Fatalf("message %d has the subject %q, and its copy %q", m.Seq, m.Subject, subjects[m.Seq])
		}
	}
	d.must(d.s.writeDeferred())
	d.s.mu.RLock()
	defer d.s.mu.RUnlock()
	for _, g := range d.s.segs {
		d.checkCopiedSegment(g)
	}
}

// checkCopiedSegment checks that the copies give the open messages of a segment, and no others.
func (d *driver) checkCopiedSegment(g *segment) {
	d.t.Helper()
	area := newOpenArea(d.s.area.base)
	notCopied := errors.New("not copied")
	err := d.s.collectCopied(area, g, notCopied)
	if errors.Is(err, notCopied) {
		return
	}
	d.must(err)
	var got, want []uint64
	for _, e := range area.queue {
		got = append(got, e.listed...)
	}
	slices.Sort(got)
	for _, m := range d.m.msgs {
		if m.Seq >= max(area.base, g.base) && m.Seq <= g.last {
			want = append(want, m.Seq)
		}
	}
	if !slices.Equal(got, want) {
		d.t.Fatalf("the copies of segment %d have %v, want %v", g.id, got, want)
	}
}

// A stream whose subjects are all new stops being late when it outgrows the window. The chunks that
// it gets during its long round have copies, too.
func TestCopiesWhileAStreamOutgrowsTheWindow(t *testing.T) {
	const window = 16 * chunkSize
	e := newEventStore(t, lateDB(t, vfs.NewMem(), window), 1, 1, math.MaxUint64)
	e.publish(window - chunkSize)
	for range 8 {
		e.publish(chunkSize)
		e.checkCopies()
	}
	if e.s.area.base < window || e.countKeys(kindCopy) > 0 {
		t.Errorf("the area begins at %d, and has %d copies", e.s.area.base, e.countKeys(kindCopy))
	}
}

// A put that replaces a sealed value is sealed at once, but its head is read all the same.
func TestCopiesOfABucket(t *testing.T) {
	const keys = 2*chunkSize - 1
	fs := vfs.NewMem()
	e := newEventStore(t, lateDB(t, fs, 8*chunkSize), 1, 1, math.MaxUint64)
	put := func(from, to int) {
		for key := from; key < to; key++ {
			subj := fmt.Sprint("kv.", key)
			old, isReplaced, err := e.s.FirstFor(subj)
			e.must(errors.Join(err, e.s.Append(&msg.Message{Seq: e.s.State().LastSeq + 1, Subject: subj})))
			if isReplaced {
				_, _, err = e.s.Delete(old, false)
			}
			e.must(errors.Join(err, e.s.Commit(e.s.State().LastSeq)))
		}
	}
	put(0, keys)
	e.settle()
	put(0, 1000)
	e.must(e.s.db.CloseStore(1, 1))
	e = newEventStore(t, e.s.db, 1, 1, math.MaxUint64)
	put(1000, keys)
	e.checkCopies()
}

// The copies also stand in for a whole segment.
func TestCopiesOfALostSegment(t *testing.T) {
	for _, c := range []struct {
		name                   string
		hasSealed, isRewritten bool
	}{
		{name: "open"},
		{name: "partly sealed", hasSealed: true},
		{name: "rewritten", isRewritten: true},
		{name: "partly sealed and rewritten", hasSealed: true, isRewritten: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := newEventStore(t, smallSegmentsDB(t, vfs.NewMem()), 1, 1, math.MaxUint64)
			e.publish(chunkSize)
			if c.hasSealed {
				e.settle()
			}
			e.publish(2 * chunkSize)
			for seq := uint64(1); seq < 2*chunkSize; seq++ {
				if seq%chunkSize == 1 || c.isRewritten && seq%4 != 0 {
					_, _, err := e.s.Delete(seq, false)
					e.must(errors.Join(err, e.s.Commit(3*chunkSize+seq)))
				}
			}
			if c.isRewritten {
				e.rewriteAll()
			}
			e.checkLostSegment(chunkSize)
		})
	}
}

// A bad sector gives an error, and no bytes that a checksum could refuse. The store must not open
// without the subjects that have no copy.
func TestCopiesOfAnUnreadableSegment(t *testing.T) {
	for _, c := range []struct {
		name                    string
		hasTable, isInLastChunk bool
	}{
		{name: "file"},
		{name: "records", hasTable: true},
		{name: "file without a copy", isInLastChunk: true},
		{name: "records without a copy", hasTable: true, isInLastChunk: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs := vfs.NewMem()
			e := newEventStore(t, smallSegmentsDB(t, fs), 1, 1, math.MaxUint64)
			e.publish(4*chunkSize - 200)
			g := e.s.segs[1]
			if c.isInLastChunk {
				g = e.s.segs[e.s.segmentFor(3*chunkSize)]
			}
			path := e.s.db.files.Path(e.s.file(g))
			e.must(e.s.db.Close())
			var failures atomic.Int64
			db := smallSegmentsDB(t, errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
				readsRecords := op.Kind == errorfs.OpFileReadAt && op.Offset >= msgfile.HeadSize && op.Offset < g.size
				if op.Path != path || c.hasTable && !readsRecords {
					return nil
				}
				failures.Add(1)
				return syscall.EIO
			})))
			defer db.Close()
			e = newEventStore(t, db, 1, 1, math.MaxUint64)
			if c.isInLastChunk {
				if err := e.s.loadArea(); !errors.Is(err, syscall.EIO) {
					t.Errorf("the area is loaded with the result %v", err)
				}
				return
			}
			e.publish(100)
			e.must(e.s.scrubIndex())
			if n := failures.Load(); n < 1 || n > 2 {
				t.Errorf("%d calls have failed, want one or two for the whole segment", n)
			}
		})
	}
}

// One job stays in a work queue while all later ones are done at once.
func TestCopiesOfChunksWithoutMessages(t *testing.T) {
	e := newEventStore(t, smallSegmentsDB(t, vfs.NewMem()), 1, 1, math.MaxUint64)
	e.publish(chunkSize - 1)
	for seq := uint64(chunkSize); seq <= 3*chunkSize; seq++ {
		e.publish(1)
		_, _, err := e.s.Delete(seq, false)
		e.must(errors.Join(err, e.s.Commit(e.s.Applied())))
	}
	e.checkLostSegment(chunkSize - 1)
}

func smallSegmentsDB(t *testing.T, fs vfs.FS) *DB {
	db, err := Open(Options{FS: fs, Dir: "node", SegmentSize: 32 << 10, MemTableSize: 1 << 20, OpenMessages: 8 * chunkSize})
	if err != nil {
		t.Fatal(err)
	}
	return db
}

// checkLostSegment reopens the store without the segment of a message, and checks its index.
func (e eventStore) checkLostSegment(seq uint64) {
	fs := e.s.db.opts.FS
	var path string
	withoutCompactor(e.s.db, func() { path = e.s.db.files.Path(e.s.file(e.s.segs[e.s.segmentFor(seq)])) })
	e.must(errors.Join(e.s.db.Close(), fs.Remove(path)))
	t := e.t.(*testing.T)
	db := smallSegmentsDB(t, fs)
	defer db.Close()
	e.must(newEventStore(t, db, 1, 1, math.MaxUint64).s.scrubIndex())
}

// A head is damaged while the store is open, before its chunk is copied.
func TestChunkThatCannotBeCopiedIsSealed(t *testing.T) {
	db := lateDB(t, vfs.NewMem(), 8*chunkSize)
	e := newEventStore(t, db, 1, 1, math.MaxUint64)
	e.publish(1000)
	at, _, err := e.s.readView().find(50)
	e.must(errors.Join(err, e.s.writeTo(at.seg, "X", at.off+int64(at.size)-1)))
	e.publish(3 * chunkSize)
	if e.s.area.base != chunkSize {
		t.Errorf("the area begins at %d", e.s.area.base)
	}
	e.checkCopies()
	e.must(e.s.scrubIndex())
}

// A stream at its limit that fits into the window never seals, and its copies go with the messages.
func TestCopiesGoWithTheirMessages(t *testing.T) {
	e := newEventStore(t, lateDB(t, vfs.NewMem(), 8*chunkSize), 1, 1, 2*chunkSize)
	e.publish(10 * chunkSize)
	if n := e.countKeys(kindCopy); n != 2 {
		t.Errorf("%d copies", n)
	}
}

// The last release must find no key that it does not know.
func TestNoCopiesBeforeTheFinish(t *testing.T) {
	db := lateDB(t, vfs.NewMem(), 8*chunkSize)
	db.opts.Layout = func() int { return lateFormat - 1 }
	e := newEventStore(t, db, 1, 3, math.MaxUint64)
	e.publish(3*chunkSize - 1)
	if n := e.countKeys(kindCopy); n > 0 || e.s.area.base != 2*chunkSize {
		t.Errorf("%d copies, and the area begins at %d", n, e.s.area.base)
	}
}
