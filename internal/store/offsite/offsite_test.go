package offsite

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

func TestElement(t *testing.T) {
	for _, name := range []string{"events", "ORDERS", "Orders", "$G", "a.b/c", "con", "=", "ü"} {
		e := element(name)
		if got, ok := nameOf(e); !ok || got != name {
			t.Errorf("%q became %q and that %q", name, e, got)
		}
	}
	if a, b := element("ORDERS"), element("orders"); strings.EqualFold(a, b) {
		t.Errorf("%s and %s are one file where case does not count", a, b)
	}
	long := strings.Repeat("X", 300)
	if a, b := element(long), element(long+"X"); len(a) > maxElement || a == b {
		t.Errorf("%s and %s", a, b)
	}
}

// TestPlan: every message is in a part that stays or in a range that is written, and there are few
// small parts.
func TestPlan(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	const small = 1000
	for range basetest.Rounds(2000) {
		var spans []span
		live, next := uint64(0), uint64(1)
		for range random.IntN(20) {
			count := 1 + random.Uint64N(100)
			s := span{first: next, last: next + count - 1, live: random.Uint64N(count + 1)}
			if random.IntN(3) > 0 {
				s.part = &Part{First: s.first, Last: s.last, Messages: s.live + random.Uint64N(count-s.live+1), Bytes: random.Int64N(2 * small)}
				s.erased = random.IntN(10) == 0
			}
			spans = append(spans, s)
			live += s.live
			next += count
		}
		got := plan(slices.Clone(spans), small)
		planned, before := uint64(0), span{}
		for _, s := range got {
			planned += s.live
			switch {
			case s.first <= before.last:
				t.Fatalf("%v overlaps in the plan of %v", s, spans)
			case s.part != nil && (s.erased || 2*s.live < s.part.Messages):
				t.Fatalf("%v stays in the plan of %v", s, spans)
			case before.last > 0 && joins(&before, &s, small):
				t.Fatalf("%v and %v stay apart in the plan of %v", before, s, spans)
			}
			before = s
		}
		if planned != live {
			t.Fatalf("%d messages of %d in the plan of %v", planned, live, spans)
		}
	}
}

// TestUnknownErasures covers a replica that was restored from a snapshot and so does not know which
// messages were erased. All parts with messages that were deleted since the last backup are written
// again.
func TestUnknownErasures(t *testing.T) {
	m := &image{last: 20, erased: []erasure{{index: 7, seq: 0}}}
	for seq := uint64(1); seq <= 20; seq++ {
		if seq != 3 && seq != 13 {
			m.msgs = append(m.msgs, item{seq: seq})
		}
	}
	parts := []Part{{First: 1, Last: 10, Messages: 10, Present: 9}, {First: 11, Last: 20, Messages: 10, Present: 10}}
	for since, want := range map[uint64]bool{6: true, 7: false} {
		spans, err := survey(m.source(0), parts, since)
		if err != nil || len(spans) != 2 || spans[0].erased || spans[1].erased != want {
			t.Errorf("since %d: %+v, %v", since, spans, err)
		}
	}
}

// TestSlowStream checks that a stream that grows slowly has few parts, and that each message is
// uploaded only a few times.
func TestSlowStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		s := w.store(w.bucket)
		s.partSize = partSize
		series := s.Series(testID, base.SystemClock, testLogger{})
		const backups = 500
		for range backups {
			time.Sleep(10 * time.Minute)
			w.publish(2)
			w.save(series)
		}
		if n := len(series.parts); n > 12 {
			t.Errorf("%d parts", n)
		}
		if bytes := w.bucket.Usage().PutBytes; bytes > backups*8000 {
			t.Errorf("%d bytes were uploaded for each backup", bytes/backups)
		}
	})
}

// publish adds messages to the stream in one entry of its log.
func (w *world) publish(n int) {
	next := *w.stream
	next.index++
	next.add(w, n)
	w.stream = &next
}

// save makes a backup in one step.
func (w *world) save(series *Series) {
	w.t.Helper()
	if !w.step(series) {
		w.t.Fatal("the backup is not complete")
	}
}

// TestKeys checks that an encrypted object can be read only with the same key and under its own
// name, and that a server with another key starts with a full backup.
func TestKeys(t *testing.T) {
	basetest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		open := func(key string) *Store {
			s, err := Open(w.bucket, key)
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		read := func(s *Store) error {
			return s.Catalog(w.ctx, "A", "S", func(saved *Saved) error {
				_, err := w.checkOne(s, saved.Backups[0])
				return err
			})
		}
		w.publish(10)
		w.save(open("one").Series(testID, base.SystemClock, testLogger{}))
		if err := read(open("one")); err != nil {
			t.Error(err)
		}
		for _, key := range []string{"", "two"} {
			if err := read(open(key)); !errors.Is(err, errUnreadable) {
				t.Errorf("key %q: %v", key, err)
			}
		}
		names := w.bucket.Names()
		data, err := w.bucket.Get(w.ctx, names[0])
		if err != nil || bytes.Contains(data, []byte(`"S"`)) {
			t.Errorf("it is not encrypted: %v", err)
		}
		if _, err := open("one").open(names[1], data); !errors.Is(err, errUnreadable) {
			t.Errorf("an object under another one's name: %v", err)
		}
		time.Sleep(time.Minute)
		w.publish(1)
		w.save(open("two").Series(testID, base.SystemClock, testLogger{}))
		if err := read(open("two")); err != nil {
			t.Error(err)
		}
	})
}

// TestNewerRelease checks that Save refuses to continue backups that a later release wrote, and
// that Clean does not fail on them.
func TestNewerRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		series := w.store(w.bucket).Series(testID, base.SystemClock, testLogger{})
		w.publish(10)
		w.save(series)
		name := w.bucket.Names()[0]
		data, err := w.bucket.Get(w.ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		data[len(magic)]++
		if err := w.bucket.Put(w.ctx, name, data); err != nil {
			t.Fatal(err)
		}
		series.known = time.Time{}
		if _, err := series.Save(w.ctx, nil); !errors.Is(err, ErrNewer) {
			t.Errorf("save: %v", err)
		}
		before := w.bucket.Names()
		time.Sleep(3 * day)
		if err := w.store(w.bucket).Series(testID, base.SystemClock, testLogger{}).Clean(w.ctx, day); err != nil {
			t.Errorf("clean: %v", err)
		}
		if after := w.bucket.Names(); !slices.Equal(after, before) {
			t.Errorf("cleaning has left %q of %q", after, before)
		}
	})
}

// TestSweep checks that a deleted stream can be restored for the retention period. The backups of a
// lost cluster are kept until that period has passed since its stream was restored.
func TestSweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		s := w.store(w.bucket)
		save := func(cluster string, group uint64) {
			id := ID{Account: "A", Stream: "S", Cluster: cluster, Group: group}
			w.publish(1)
			w.save(s.Series(id, base.SystemClock, testLogger{}))
			time.Sleep(time.Minute)
		}
		sweep := func(alive ...uint64) {
			t.Helper()
			if err := s.Sweep(context.Background(), "New", time.Now(), testKeep, func(group uint64) bool { return slices.Contains(alive, group) }); err != nil {
				t.Fatal(err)
			}
		}
		expect := func(what string, backups int, deleted bool) {
			t.Helper()
			found := Saved{}
			err := s.Catalog(w.ctx, "", "", func(x *Saved) error {
				found = *x
				return nil
			})
			if err != nil || len(found.Backups) != backups || found.Deleted != deleted {
				t.Errorf("%s: %d backups, deleted: %v; %v", what, len(found.Backups), found.Deleted, err)
			}
		}
		save("Old", 1)
		time.Sleep(30 * day)
		other := ID{Account: "A", Stream: "T", Cluster: "New", Group: 9}
		w.save(s.Series(other, base.SystemClock, testLogger{}))
		sweep(9)
		if n := len(w.bucket.Names()); n != 4 {
			t.Errorf("%d objects, as a lost cluster has not been restored", n)
		}
		_ = s.remove(w.ctx, other.dir())
		save("New", 1)
		time.Sleep(2 * testKeep)
		save("New", 1)
		sweep(1)
		expect("created by an application", 3, false)
		_ = s.remove(w.ctx, ID{Account: "A", Stream: "S", Cluster: "New", Group: 1}.dir())
		old := &Choice{seen: time.Now(), life: &life{dir: ID{Account: "A", Stream: "S", Cluster: "Old", Group: 1}.dir()}}
		if err := s.MarkRestored(w.ctx, ID{Account: "A", Stream: "S", Cluster: "New", Group: 2}, old, Replicas{}, time.Now()); err != nil {
			t.Fatal(err)
		}
		save("New", 2)
		sweep(2)
		expect("just restored", 2, false)
		time.Sleep(testKeep)
		if _, err := s.Signer().Sign(w.ctx, &Sign{Cluster: "New", Server: "n1"}); err != nil {
			t.Fatal(err)
		}
		sweep(2)
		expect("restored", 1, false)
		sweep()
		expect("deleted", 1, true)
		time.Sleep(testKeep - day)
		save("New", 3)
		sweep(3)
		expect("created again", 2, false)
		time.Sleep(2 * day)
		save("New", 3)
		sweep(3)
		expect("after the time to keep", 2, false)
	})
}

// TestOtherMessages checks that backups are correct after a log was rolled back, so that new
// messages reuse the sequences of messages in a part.
func TestOtherMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		s := w.store(w.bucket)
		w.publish(10)
		before := w.stream
		w.publish(3)
		w.save(s.Series(testID, base.SystemClock, testLogger{}))
		time.Sleep(time.Minute)
		w.stream = before
		w.life++
		w.publish(3)
		w.publish(1)
		w.save(s.Series(testID, base.SystemClock, testLogger{}))
		w.newest = 1
		w.check()
	})
}

// TestUnencryptedPartsOfEarlierRelease: 0.3.0 continued a series when a key was added, so encrypted
// backups name unencrypted parts. The next backup does not.
func TestUnencryptedPartsOfEarlierRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		old := w.store(w.bucket).Series(testID, base.SystemClock, testLogger{})
		w.publish(100)
		w.save(old)
		keyed, err := Open(w.bucket, "key")
		if err != nil {
			t.Fatal(err)
		}
		keyed.partSize, old.store = 1000, keyed
		for i := range old.parts {
			old.parts[i].Size, old.parts[i].Checked = 0, 0
		}
		time.Sleep(time.Minute)
		w.publish(1)
		w.save(old)
		time.Sleep(time.Minute)
		w.save(keyed.Series(testID, base.SystemClock, testLogger{}))
		err = keyed.Catalog(w.ctx, "A", "S", func(saved *Saved) error {
			if _, err := w.checkOne(keyed, saved.Backups[1]); !errors.Is(err, ErrUnencrypted) {
				t.Errorf("the backup of 0.3.0: %v", err)
			}
			_, err := w.checkOne(keyed, saved.Backups[0])
			return err
		})
		if err != nil {
			t.Error(err)
		}
	})
}
