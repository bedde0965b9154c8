package msgstore

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/state/msg"
	"weir/internal/store/msgfile"
)

// TestDiskFollowsWhatIsLive overwrites random keys many times. After compaction the files must be
// only a little larger than the live data.
func TestDiskFollowsWhatIsLive(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	db, err := Open(Options{FS: fs, Dir: "node", SegmentSize: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	s, err := db.Store(1, 1)
	if err != nil {
		t.Fatal(err)
	}
	const keys, rounds = 2000, 4
	rng := rand.New(rand.NewPCG(1, 1))
	live := map[string]string{}
	for i := range uint64(keys * rounds) {
		key, value := fmt.Sprintf("kv.%d", rng.IntN(keys)), fmt.Sprintf("%0500d", i)
		last, ok, err := s.LastFor(key)
		if err == nil && ok {
			_, _, err = s.Delete(last, false)
		}
		if err == nil {
			err = s.Append(&msg.Message{Seq: i + 1, Time: 1, Subject: key, Data: []byte(value)})
		}
		if err == nil {
			err = s.Commit(i + 1)
		}
		if err != nil {
			t.Fatal(err)
		}
		live[key] = value
	}
	(&driver{t: t, s: s}).rewriteAll()
	total := sizeOnDisk(t, db, s)
	if want := int64(len(live)) * 540 * 13 / 10; total > want {
		t.Errorf("%d bytes, want at most %d", total, want)
	}
	for key, value := range live {
		var m msg.Message
		if ok, err := s.Reader().LoadLast(key, &m, nil); !ok || err != nil || string(m.Data) != value {
			t.Fatalf("%s: %v %v", key, ok, err)
		}
	}
}

// TestOldestMessagesGoWithoutCopies stores messages in a stream that keeps only the newest. Its
// oldest segment is not rewritten, because it will be deleted soon, unless little of the segment is
// live.
func TestOldestMessagesGoWithoutCopies(t *testing.T) {
	db, s := openStore(t, vfs.NewMem())
	defer db.Close()
	d := &driver{t: t, s: s}
	publish := func(n, keep uint64) {
		for range n {
			seq := s.State().LastSeq + 1
			d.must(s.Append(&msg.Message{Seq: seq, Time: 1, Subject: "s", Data: make([]byte, 400)}))
			if seq > keep {
				_, _, err := s.Delete(s.State().FirstSeq, false)
				d.must(err)
			}
			d.must(s.Commit(seq))
			if keep > 0 && len(s.rewritable()) > 0 {
				t.Fatalf("at message %d, a segment is to be rewritten", seq)
			}
		}
	}
	perSegment := uint64(db.opts.SegmentSize / 400)
	publish(10*perSegment, 3*perSegment)
	withoutCompactor(db, func() { // the compactor would rewrite the segment at once
		_, _, err := s.Purge(s.State().LastSeq-perSegment/8, 1<<30)
		d.must(err)
		d.must(s.Commit(s.Applied() + 1))
		if len(s.rewritable()) == 0 {
			t.Error("a segment stays of which little is left")
		}
	})
}

// TestHolesAreGivenBack deletes most of a store's first segment, but not its second message. The
// remaining messages may stay for long, so the segment is rewritten.
func TestHolesAreGivenBack(t *testing.T) {
	db, s := openStore(t, vfs.NewMem())
	defer db.Close()
	d := &driver{t: t, s: s}
	perSegment := uint64(db.opts.SegmentSize / 400)
	for seq := range 4 * perSegment {
		d.must(s.Append(&msg.Message{Seq: seq + 1, Time: 1, Subject: "s", Data: make([]byte, 400)}))
	}
	d.must(s.Commit(1))
	for seq := uint64(1); seq < perSegment*9/10; seq++ {
		if seq != 2 {
			_, _, err := s.Delete(seq, false)
			d.must(err)
		}
	}
	withoutCompactor(db, func() {
		d.must(s.Commit(2))
		if len(s.rewritable()) == 0 {
			t.Error("the first segment stays as it is")
		}
	})
}

// TestRewriteAroundDamage checks that the compactor reclaims the space of all other segments when
// one segment has a damaged message.
func TestRewriteAroundDamage(t *testing.T) {
	db, s := openStore(t, vfs.NewMem())
	d := &driver{t: t, s: s}
	withoutCompactor(db, func() {
		for seq := range uint64(1000) {
			d.must(s.Append(&msg.Message{Seq: seq + 1, Subject: "a", Data: make([]byte, 100)}))
			d.must(s.Commit(seq + 1))
		}
		damaged := s.segs[3]
		d.must(s.writeTo(damaged, "damage", msgfile.HeadSize+60))
		for seq := uint64(1); seq <= 1000; seq++ {
			if seq%5 != 0 && seq != damaged.base {
				_, _, err := s.Delete(seq, false)
				d.must(err)
			}
		}
		d.must(s.Commit(1001))
		before := sizeOnDisk(t, db, s)
		for j := db.compactor; ; delete(j.stores, s) {
			j.compact(s)
			if _, again := j.stores[s]; !again {
				break
			}
		}
		if after := sizeOnDisk(t, db, s); after > before/3 {
			t.Errorf("a fifth of %d bytes is live, and %d are left", before, after)
		}
	})
	d.must(db.Close())
}

// TestTidy checks that an idle store keeps a smaller share of dead records than a store that is
// being written to.
func TestTidy(t *testing.T) {
	db, err := Open(Options{FS: vfs.NewMem(), Dir: "node", SegmentSize: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	s, err := db.Store(1, 1)
	const keys = 5000
	for i := uint64(0); err == nil && i < keys*11/10; i++ {
		key := fmt.Sprint("kv.", i%keys)
		if i >= keys {
			key = fmt.Sprint("kv.", (i-keys)*10)
			if last, ok, e := s.LastFor(key); e == nil && ok {
				_, _, err = s.Delete(last, false)
			}
		}
		if err == nil {
			err = s.Append(&msg.Message{Seq: i + 1, Time: 1, Subject: key, Data: make([]byte, 500)})
		}
		if err == nil {
			err = s.Commit(i + 1)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	share := func() float64 {
		s.mu.RLock()
		defer s.mu.RUnlock()
		var live, dead int64
		for _, g := range s.segs {
			live, dead = live+g.liveBytes(), dead+g.deadBytes
		}
		return float64(dead) / float64(live)
	}
	db.Tidy() // the first call has no earlier state to compare with
	if before := share(); before < 0.09 {
		t.Fatalf("share of dead records is %.3f while the store is in use", before)
	}
	for end := time.Now().Add(time.Minute); share() > 1.0/12; {
		db.Tidy()
		if time.Now().After(end) {
			t.Fatalf("share of dead records is %.3f", share())
		}
	}
}

// A message that cannot be read blocks the compaction of its own segment only, and the damage is
// reported to the store's owner.
func TestSpaceComesBackBesideDamage(t *testing.T) {
	told := make(chan error, 100)
	db, err := Open(Options{FS: vfs.NewMem(), Dir: "node", SegmentSize: 64 << 10, Damaged: func(_ StoreID, err error) { told <- err }})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	s, err := db.Store(1, 1)
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint64(1000) {
		subject := "changes"
		if i%100 == 0 {
			subject = fmt.Sprint("stays.", i)
		}
		if last, ok, e := s.LastFor(subject); e == nil && ok {
			_, _, err = s.Delete(last, false)
		}
		if err == nil {
			err = s.Append(&msg.Message{Seq: i + 1, Time: 1, Subject: subject, Data: make([]byte, 1000)})
		}
		if err == nil {
			err = s.Commit(i + 1)
		}
		if err == nil && i == 0 {
			err = s.writeTo(s.tail, "?", s.bufStart-1)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	untilSmall(t, db, s, 3*64<<10)
	if err := <-told; !base.IsCorrupt(err) {
		t.Error(err)
	}
}

// writeTo changes a file of the store.
func (s *Store) writeTo(g *segment, text string, off int64) error {
	h, err := s.db.files.Open(s.file(g))
	if err == nil {
		_, err = h.Write([]byte(text), off, nil)
		h.Release()
	}
	return err
}

// openStore opens a DB with openTest, and a store in it.
func openStore(t testing.TB, fs vfs.FS) (*DB, *Store) {
	t.Helper()
	db := openTest(t, fs)
	s, err := db.Store(1, 1)
	if err != nil {
		t.Fatal(err)
	}
	return db, s
}
