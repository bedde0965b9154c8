package msgstore

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/state/msg"
)

// TestCalmStoreIsSmall overwrites a few keys often, or drains a queue. Once the store is idle, its
// files must be only a little larger than the live data.
func TestCalmStoreIsSmall(t *testing.T) {
	for _, left := range []int{0, 10} {
		t.Run(fmt.Sprint(left), func(t *testing.T) {
			fs := vfs.NewMem()
			db, err := Open(Options{FS: fs, Dir: "node"})
			if err != nil {
				t.Fatal(err)
			}
			s, err := db.Store(1, 1)
			d := &driver{t: t, s: s}
			d.must(err)
			const n = 1000
			put := func(seq uint64) {
				if left > 0 && seq > uint64(left) || left == 0 && seq > 1 {
					_, _, err := s.Delete(seq-uint64(max(left, 1)), false)
					d.must(err)
				}
				d.must(s.Append(&msg.Message{Seq: seq, Subject: fmt.Sprint("kv.", seq%10), Data: make([]byte, 1000)}))
				d.must(s.Commit(seq))
			}
			for seq := uint64(1); seq <= n; seq++ {
				put(seq)
			}
			if left == 0 {
				_, _, err := s.Delete(n, false)
				d.must(err)
				d.must(s.Commit(n + 1))
			}
			db.Tidy()
			ending, _ := db.Tidy()
			for _, id := range ending {
				if id == s.id {
					d.must(s.EndTail())
				}
			}
			d.rewriteAll()
			untilSmall(t, db, s, int64(left)*1300)
			d.must(db.Close())
			if db, err = Open(Options{FS: fs, Dir: "node"}); err == nil {
				s, err = db.Store(1, 1)
			}
			d.must(err)
			d.s = s
			if st := s.State(); st.Msgs != uint64(left) || st.LastSeq != n {
				t.Errorf("state %+v", st)
			}
			put(n + 1)
			d.must(db.Close())
		})
	}
}

// TestSpentTailEnds checks that a store that is never idle still reclaims the space of deleted
// messages in its tail segment.
func TestSpentTailEnds(t *testing.T) {
	db, err := Open(Options{FS: vfs.NewMem(), Dir: "node"})
	if err != nil {
		t.Fatal(err)
	}
	s, err := db.Store(1, 1)
	d := &driver{t: t, s: s}
	d.must(err)
	now := int64(0)
	for seq := uint64(1); seq <= 2000; seq++ {
		now += int64(100 * time.Millisecond)
		d.must(s.Append(&msg.Message{Seq: seq, Time: now, Subject: "a", Data: make([]byte, 3000)}))
		if seq > 1 {
			_, _, err := s.Delete(seq-1, false)
			d.must(err)
		}
		d.must(s.Commit(seq))
	}
	untilSmall(t, db, s, 1000*3100)
	d.must(db.Close())
}

// TestSpentTailIsRewritten keeps one message of a tail segment that was ended early. The segment
// must be rewritten, although its dead bytes are below the threshold at which a store is normally
// examined.
func TestSpentTailIsRewritten(t *testing.T) {
	db, err := Open(Options{FS: vfs.NewMem(), Dir: "node"})
	if err != nil {
		t.Fatal(err)
	}
	s, err := db.Store(1, 1)
	d := &driver{t: t, s: s}
	d.must(err)
	for seq := uint64(1); seq <= 320; seq++ {
		d.must(s.Append(&msg.Message{Seq: seq, Time: int64(seq) * int64(100*time.Millisecond), Subject: "a", Data: make([]byte, 1000)}))
		if seq > 2 {
			_, _, err := s.Delete(seq-1, false)
			d.must(err)
		}
		d.must(s.Commit(seq))
	}
	untilSmall(t, db, s, 50*1100)
	d.must(db.Close())
}

// TestTailEndsBetweenEntries ends the tail after an entry that failed half-way. None of the entry's
// changes may be stored, because it is applied again when the store is opened.
func TestTailEndsBetweenEntries(t *testing.T) {
	fs := vfs.NewMem()
	db, s := openStore(t, fs)
	d := &driver{t: t}
	d.must(s.Append(&msg.Message{Seq: 1, Subject: "a"}))
	d.must(s.Commit(1))
	s.Set([]byte("id"), []byte("of the next message"))
	d.must(s.EndTail())
	d.must(db.Close())
	db, s = openStore(t, fs)
	if value, ok, err := s.Get([]byte("id")); ok || err != nil {
		t.Errorf("a key of an entry that was not applied is %q: %v", value, err)
	}
	d.must(db.Close())
}
