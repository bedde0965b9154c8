package msgstore

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/state/msg"
)

// bucketWriter replaces one of a few keys with each Commit, and notes the Commit in a user key.
type bucketWriter struct {
	*driver
	dice *rand.Rand
	last map[string]uint64
	// states has the sequences of the keys after each Commit.
	states []string
}

func newBucketWriter(t *testing.T, s *Store) *bucketWriter {
	return &bucketWriter{driver: &driver{t: t, s: s}, dice: rand.New(rand.NewPCG(1, 2)), last: map[string]uint64{}, states: []string{"map[]"}}
}

func (w *bucketWriter) put() {
	seq := uint64(len(w.states))
	key := fmt.Sprint("k", w.dice.IntN(8))
	w.must(w.s.Append(&msg.Message{Seq: seq, Subject: key, Data: make([]byte, 100)}))
	_, _, err := w.s.Delete(w.last[key], false)
	w.must(err)
	w.s.Set(fmt.Append(nil, seq), []byte("v"))
	w.s.Unset(fmt.Append(nil, seq-1))
	w.must(w.s.Commit(seq))
	w.last[key] = seq
	w.states = append(w.states, fmt.Sprint(w.last))
}

// check compares a store with the state of the Commit that it names.
func (w *bucketWriter) check(s *Store) (applied uint64) {
	w.t.Helper()
	applied = s.Applied()
	last := map[string]uint64{}
	live := 0
	for seq := range applied + 1 {
		info, ok, err := s.Info(seq)
		w.must(err)
		if ok {
			last[info.Subject] = seq
			live++
		}
	}
	var keys []string
	w.must(s.ScanKeys(nil, func(key, _ []byte) bool {
		keys = append(keys, string(key))
		return true
	}))
	hasKeys := applied == 0 || fmt.Sprint(keys) == fmt.Sprint([]uint64{applied})
	if fmt.Sprint(last) != w.states[applied] || live != len(last) || !hasKeys {
		w.t.Fatalf("at %d, the store has %d messages, %v and the keys %v, want %s", applied, live, last, keys, w.states[applied])
	}
	return applied
}

// TestIndexHasTheStateOfSomeCommit crashes after flushes that Pebble makes by itself, while
// segments are completed, rewritten and dropped.
func TestIndexHasTheStateOfSomeCommit(t *testing.T) {
	fs := vfs.NewCrashableMem()
	db, s := openStore(t, fs)
	defer db.Close()
	w := newBucketWriter(t, s)
	w.must(db.Flush())
	behind := 0
	for i := range 600 {
		w.put()
		if i%13 != 0 {
			continue
		}
		w.must(pebbleOf(db).Flush())
		crashed, after := openStore(t, fs.CrashClone(vfs.CrashCloneCfg{}))
		if w.check(after) < s.Applied() {
			behind++
		}
		w.must(crashed.Close())
	}
	if behind == 0 {
		t.Error("no Commit was deferred")
	}
}

func TestDeferredCommitsAreWrittenForThoseWhoNeedThem(t *testing.T) {
	for name, need := range map[string]func(*bucketWriter) error{
		"flush":   func(w *bucketWriter) error { return w.s.db.Flush() },
		"staging": func(w *bucketWriter) error { return w.s.restartStaging(true) },
		"close":   func(w *bucketWriter) error { return w.s.db.CloseStore(1, 1) },
		"ranges":  func(w *bucketWriter) error { return newKeyRanges().describe(w.s) },
		"get": func(w *bucketWriter) error {
			_, _, err := w.s.Get([]byte("1"))
			return err
		},
		"scan": func(w *bucketWriter) error { return w.s.ScanKeys(nil, func(_, _ []byte) bool { return true }) },
		"snapshot": func(w *bucketWriter) error {
			snapshot, err := w.s.Snapshot()
			w.must(err)
			return snapshot.Close()
		},
		"table": func(w *bucketWriter) error {
			g := w.s.tail
			defer g.tab.Store(g.tab.Load())
			w.s.dropTable(g)
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			db, s := openStore(t, vfs.NewMem())
			defer db.Close()
			w := newBucketWriter(t, s)
			for s.deferred.bytes == 0 || len(s.tail.deferred.marks) == 0 {
				w.put()
			}
			w.must(need(w))
			record, _, err := db.loadMeta(s.number)
			if err != nil || record.applied != s.Applied() || db.deferred.Load() != 0 {
				t.Errorf("the index is at %d of %d, and %d bytes are deferred: %v", record.applied, s.Applied(), db.deferred.Load(), err)
			}
		})
	}
}

func TestRestoreDropsTheDeferredKeys(t *testing.T) {
	db, s := openStore(t, vfs.NewMem())
	defer db.Close()
	w := newBucketWriter(t, s)
	var image bytes.Buffer
	w.put()
	snapshot, err := s.Snapshot()
	w.must(err)
	_, err = snapshot.WriteTo(&image)
	w.must(errors.Join(err, snapshot.Close()))
	w.put()
	w.must(s.Restore(&image))
	if applied := w.check(s); applied != 1 || db.deferred.Load() != 0 {
		t.Errorf("the store is at %d, and %d bytes are deferred", applied, db.deferred.Load())
	}
}

// TestFailedCommitKeepsTheDeferredOnes fails a Commit after it has dropped all segments.
func TestFailedCommitKeepsTheDeferredOnes(t *testing.T) {
	db, s := openStore(t, vfs.NewMem())
	defer db.Close()
	w := newBucketWriter(t, s)
	for range 20 {
		w.put()
	}
	withoutCompactor(db, func() {
		b := newBatch(db)
		s.resetAll()
		w.must(s.writeReset(b))
		w.must(b.Close())
		w.must(db.CloseStore(1, 1))
	})
	s, err := db.Store(1, 1)
	w.must(err)
	if applied := w.check(s); applied != 20 {
		t.Errorf("the store is at %d", applied)
	}
}
