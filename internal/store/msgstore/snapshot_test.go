package msgstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/state/msg"
)

// TestImage takes snapshots while writes continue, restores them into a store with different
// content, and compares the result with the model.
func TestImage(t *testing.T) {
	t.Parallel()
	for seed := range uint64(basetest.Rounds(1)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { testImage(t, seed) })
	}
}

func testImage(t *testing.T, seed uint64) {
	db := openTest(t, vfs.NewMem())
	newDriver := func(group base.GroupID) *driver {
		s, err := db.Store(group, 1)
		if err != nil {
			t.Fatal(err)
		}
		return &driver{t: t, rng: rand.New(rand.NewPCG(seed, uint64(group))), s: s, m: newModel(), subjects: 50, big: true}
	}
	from, to := newDriver(1), newDriver(2)
	for range 60 {
		from.entry()
		to.entry()
	}
	image, err := from.s.Snapshot()
	from.must(err)
	then := from.m.clone()
	hash, err := from.s.Hash()
	from.must(err)
	for range 60 {
		from.entry()
	}
	_, err = db.Checkpoint()
	from.must(err)
	var b bytes.Buffer
	n, err := image.WriteTo(&b)
	from.must(err)
	if int(n) != b.Len() || image.Index() != then.applied {
		t.Fatalf("image of %d bytes at %d, want %d at %d", n, image.Index(), b.Len(), then.applied)
	}
	checkContent(t, image, then)
	from.must(image.Close())
	checkBroken(t, to, b.Bytes())
	to.checkReader()
	to.must(to.s.Restore(&b))
	to.m, to.now, to.found = then, from.now, nil
	to.checkReader()
	if got, err := to.s.Hash(); err != nil || got != hash {
		t.Fatalf("hash %x %v, want %x", got, err, hash)
	}
	for range 30 {
		to.entry()
	}
	to.checkReader()
	_, err = db.Checkpoint()
	to.must(err)
	names, err := db.opts.FS.List("node/segments")
	to.must(err)
	if len(names) != 2 {
		t.Fatalf("segment directories %v, want two", names)
	}
	to.must(db.Close())
}

// checkContent compares a snapshot with the model at the time of the snapshot.
func checkContent(t *testing.T, image *Snapshot, want *model) {
	t.Helper()
	var got []msg.Message
	err := image.Messages(func(m *msg.Message) error {
		got = append(got, msg.Message{Seq: m.Seq, Time: m.Time, Subject: m.Subject, Header: bytes.Clone(m.Header), Data: bytes.Clone(m.Data)})
		return nil
	})
	if err != nil || len(got) != len(want.msgs) {
		t.Fatalf("%d messages of %d: %v", len(got), len(want.msgs), err)
	}
	for i, m := range want.msgs {
		if g := got[i]; g.Seq != m.Seq || g.Time != m.Time || g.Subject != m.Subject || !bytes.Equal(g.Header, m.Header) || !bytes.Equal(g.Data, m.Data) {
			t.Fatalf("message %+v of %+v", g, m)
		}
	}
	if st := image.State(); st.Msgs != uint64(len(want.msgs)) || st.LastSeq != want.last {
		t.Fatalf("state %+v", st)
	}
	checkRanges(t, image, want)
	keys := map[string]string{}
	err = image.ScanKeys(nil, func(key, value []byte) bool {
		keys[string(key)] = string(value)
		return true
	})
	if err != nil || !maps.Equal(keys, want.keys) {
		t.Fatalf("%d keys of %d: %v", len(keys), len(want.keys), err)
	}
}

// checkRanges compares a snapshot's deleted ranges with the model, and the messages that it returns
// from several starting sequences.
func checkRanges(t *testing.T, image *Snapshot, want *model) {
	t.Helper()
	type span [2]uint64
	var got, gaps []span
	err := image.Deleted(func(first, last uint64) bool {
		got = append(got, span{first, last})
		return true
	})
	for i, m := range want.msgs {
		next := want.last + 1
		if i+1 < len(want.msgs) {
			next = want.msgs[i+1].Seq
		}
		if next > m.Seq+1 {
			gaps = append(gaps, span{m.Seq + 1, next - 1})
		}
	}
	if err != nil || !slices.Equal(got, gaps) {
		t.Fatalf("deleted %v, want %v: %v", got, gaps, err)
	}
	for i := 0; i < len(want.msgs); i += 1 + len(want.msgs)/5 {
		at := i
		err := image.MessagesFrom(want.msgs[i].Seq, func(m *msg.Message) error {
			if m.Seq != want.msgs[at].Seq || !bytes.Equal(m.Data, want.msgs[at].Data) {
				t.Fatalf("message %d from %d on, want %d", m.Seq, want.msgs[i].Seq, want.msgs[at].Seq)
			}
			at++
			return nil
		})
		if err != nil || at != len(want.msgs) {
			t.Fatalf("%d messages of %d: %v", at, len(want.msgs), err)
		}
	}
}

// checkBroken restores damaged and cut snapshots, which must change nothing.
func checkBroken(t *testing.T, d *driver, image []byte) {
	t.Helper()
	for range 8 {
		flipped := bytes.Clone(image)
		flipped[d.rng.IntN(len(flipped))] ^= 1 << d.rng.IntN(8)
		if err := d.s.Restore(bytes.NewReader(flipped)); err == nil {
			t.Fatal("a damaged image was restored")
		}
		if err := d.s.Restore(bytes.NewReader(image[:d.rng.IntN(len(image))])); err == nil {
			t.Fatal("a cut image was restored")
		}
	}
}

// TestCrashInRestore cuts the power during a restore: the store has the old
// content or the new.
func TestCrashInRestore(t *testing.T) {
	t.Parallel()
	mem := vfs.NewCrashableMem()
	c := &crasher{mem: mem, every: 1 << 30, rng: rand.New(rand.NewPCG(1, 7))}
	db := openTest(t, errorfsWrap(mem, c))
	s, err := db.Store(1, 2)
	if err != nil {
		t.Fatal(err)
	}
	d := &driver{t: t, rng: rand.New(rand.NewPCG(5, 2)), s: s, m: newModel(), subjects: 30, big: true}
	for range 10 {
		d.entry()
	}
	var b bytes.Buffer
	image, err := s.Snapshot()
	d.must(err)
	_, err = image.WriteTo(&b)
	d.must(err)
	d.must(image.Close())
	imaged := d.m.clone()
	for range 10 {
		d.entry()
	}
	_, err = db.Checkpoint()
	d.must(err)
	every := 4
	if testing.Short() {
		every = 32
	}
	c.setEvery(every)
	d.must(s.Restore(&b))
	c.setEvery(1 << 30)
	history := make([]*model, d.m.applied+1)
	history[imaged.applied], history[d.m.applied] = imaged, d.m
	t.Logf("%d crashes", len(c.crashes))
	for i, crash := range c.crashes {
		checkCrash(t, crash, history, rand.New(rand.NewPCG(1, uint64(i))), d.subjects)
	}
}

// TestErase looks for the bytes of an erased message on the disk.
func TestErase(t *testing.T) {
	fs := vfs.NewMem()
	db, s := openStore(t, fs)
	d := &driver{t: t, s: s}
	for seq := range uint64(10) {
		d.must(s.Append(&msg.Message{Seq: seq + 1, Time: int64(seq), Subject: "a.secret", Data: fmt.Appendf(nil, "secret-%d", seq+1)}))
	}
	d.must(s.Commit(1))
	_, ok, err := s.Delete(5, true)
	if !ok || err != nil {
		t.Fatal(ok, err)
	}
	d.must(s.Commit(2))
	_, err = db.Checkpoint()
	d.must(err)
	f, err := fs.Open(db.files.Path(s.file(s.segs[0])))
	d.must(err)
	b, err := io.ReadAll(f)
	d.must(err)
	d.must(f.Close())
	if bytes.Contains(b, []byte("secret-5")) || !bytes.Contains(b, []byte("secret-6")) {
		t.Fatal("the message was not erased, or another was")
	}
	d.must(db.Close())
	db, s = openStore(t, fs)
	if st := s.Reader().State(); st.Msgs != 9 || st.NumDeleted != 1 {
		t.Fatalf("state %+v", st)
	}
	if seq, err := s.Reader().SeqAtTime(4); err != nil || seq != 6 {
		t.Fatal(seq, err)
	}
	d.must(db.Close())
}

// TestEraseInFileThatGoes erases messages in a segment that is dropped at the same time. The
// unlinked file must not contain their bytes.
func TestEraseInFileThatGoes(t *testing.T) {
	fs := vfs.NewMem()
	db, s := openStore(t, fs)
	d := &driver{t: t, s: s}
	for seq := range uint64(10) {
		d.must(s.Append(&msg.Message{Seq: seq + 1, Subject: "a", Data: bytes.Repeat([]byte("secret"), 400)}))
		d.must(s.Commit(seq + 1))
	}
	f, err := fs.Open(db.files.Path(s.file(s.segs[0])))
	d.must(err)
	for g := s.segs[0]; g.live() > 0; {
		_, _, err := s.Delete(s.State().FirstSeq, true)
		d.must(err)
		d.must(s.Commit(s.Applied() + 1))
	}
	_, err = db.Checkpoint()
	d.must(err)
	b, err := io.ReadAll(f)
	d.must(err)
	d.must(f.Close())
	if bytes.Contains(b, []byte("secret")) || len(b) == 0 {
		t.Fatalf("%d bytes of an unlinked file still have the message", len(b))
	}
	d.must(db.Close())
}

// TestEraseBeforePurge erases a message and purges all of them in one Commit, as when a
// replica catches up.
func TestEraseBeforePurge(t *testing.T) {
	for _, compress := range []bool{false, true} {
		fs := vfs.NewMem()
		db, s := openStore(t, fs)
		d := &driver{t: t, s: s}
		for seq := range uint64(resetThreshold + 100) {
			d.must(s.Append(&msg.Message{Seq: seq + 1, Subject: "a", Data: fmt.Appendf(nil, "secret-%d.", seq+1)}))
			d.must(s.Commit(seq + 1))
		}
		gone := "secret-5."
		if compress {
			s.Compress(true)
			d.rewriteAll()
			gone = "secret" // the file is overwritten as a whole
		}
		f, err := fs.Open(db.files.Path(s.file(s.segs[0])))
		d.must(err)
		_, ok, err := s.Delete(5, true)
		d.must(err)
		if !ok {
			t.Fatal("message 5 is not there")
		}
		_, _, err = s.Purge(s.State().LastSeq+1, 1)
		d.must(err)
		d.must(s.Commit(s.Applied() + 1))
		_, err = db.Checkpoint()
		d.must(err)
		b, err := io.ReadAll(f)
		d.must(err)
		if len(b) == 0 || bytes.Contains(b, []byte(gone)) {
			t.Errorf("compressed %t: the message is still in %d bytes of an unlinked file", compress, len(b))
		}
		d.must(f.Close())
		d.must(db.Close())
	}
}

// TestErasedSince checks that a snapshot reports the messages that were erased since an index, also
// after a restart. Backups use this to remove them from the bucket.
func TestErasedSince(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	db := openTest(t, fs)
	s, err := db.Store(1, 1)
	if err != nil {
		t.Fatal(err)
	}
	for seq := range uint64(3) {
		if err := s.Append(&msg.Message{Seq: seq + 1, Subject: "a", Data: []byte("secret")}); err != nil {
			t.Fatal(err)
		}
	}
	for seq := range uint64(3) {
		_, _, err := s.Delete(seq+1, seq < 2)
		if err := errors.Join(err, s.Commit(10+seq)); err != nil {
			t.Fatal(err)
		}
	}
	_, err = db.Checkpoint()
	if err = errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	if s, err = openTest(t, fs).Store(1, 1); err != nil {
		t.Fatal(err)
	}
	image, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer image.Close()
	wantErased(t, image, map[uint64][]uint64{9: {1, 2}, 10: {2}, 11: nil})

	// A store that is filled with the image does not know which messages were erased.
	var data bytes.Buffer
	if _, err := image.WriteTo(&data); err != nil {
		t.Fatal(err)
	}
	other, err := openTest(t, vfs.NewMem()).Store(1, 2)
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Restore(&data); err != nil {
		t.Fatal(err)
	}
	filled, err := other.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer filled.Close()
	wantErased(t, filled, map[uint64][]uint64{11: {0}, 12: nil})
}

func wantErased(t *testing.T, image *Snapshot, bySince map[uint64][]uint64) {
	t.Helper()
	for since, want := range bySince {
		var got []uint64
		if err := image.ErasedSince(since, func(seq uint64) { got = append(got, seq) }); err != nil || !slices.Equal(got, want) {
			t.Errorf("since %d: %v, want %v: %v", since, got, want, err)
		}
	}
}
