package msgstore

import (
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/state/msg"
)

// Damaged heads in the chunks that wait to be sealed do no more harm than in sealed ones. The store
// is reopened within a chunk and at the end of one, which loses the copy that is being made.
func TestDamagedHeadsHaveCopies(t *testing.T) {
	fs := vfs.NewMem()
	var e eventStore
	reopen := func() {
		db, err := Open(Options{FS: fs, Dir: "node", SegmentSize: 32 << 10, MemTableSize: 1 << 20, OpenMessages: 8 * chunkSize})
		if err != nil {
			t.Fatal(err)
		}
		e = newEventStore(t, db, 1, 3, math.MaxUint64)
	}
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
