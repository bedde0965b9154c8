package msgstore

import (
	"fmt"
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base/basetest"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// TestLastMatchingAgain repeatedly asks for the newest message of a wildcard, as a publisher with
// an expected sequence does, while only other messages are stored. The subject index must be read
// only once.
func TestLastMatchingAgain(t *testing.T) {
	db, s := openStore(t, vfs.NewMem())
	defer db.Close()
	const subjects = 20000
	publish := func(n int, format string) {
		t.Helper()
		for i := range n {
			if err := s.Append(&msg.Message{Seq: s.State().LastSeq + 1, Subject: fmt.Sprintf(format, i)}); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Commit(s.Applied() + 1); err != nil {
			t.Fatal(err)
		}
	}
	f := subject.NewFilter("order.*.made")
	expect := func(want uint64) {
		t.Helper()
		if last, ok, err := s.LastMatching(f, math.MaxUint64); last != want || ok != (want > 0) || err != nil {
			t.Fatal(last, ok, err, "want", want)
		}
	}
	publish(subjects, "order.%d.made")
	publish(200, "order.%d.paid")
	expect(subjects)
	publish(200, "order.%d.paid")
	// Falsify the cached result to show that the store uses it instead of the index.
	s.searched[0].last = 7
	expect(7)
	s.searched[0].last = subjects
	expect(subjects)

	// Deletes, appends and purges that change the result are noticed.
	if _, _, err := s.Delete(subjects, false); err != nil {
		t.Fatal(err)
	}
	expect(subjects - 1)
	publish(1, "order.new%d.made")
	publish(200, "order.%d.paid")
	expect(subjects + 401)
	if _, _, err := s.Purge(math.MaxUint64, math.MaxInt); err != nil {
		t.Fatal(err)
	}
	publish(200, "order.%d.paid")
	expect(0)
	publish(200, "order.%d.paid")
	expect(0)

	// Patterns that match few subjects do not evict the cached searches.
	for i := range 2 * maxCachedSearches {
		if _, _, err := s.LastMatching(subject.NewFilter(fmt.Sprintf("order.%d.>", i)), math.MaxUint64); err != nil {
			t.Fatal(err)
		}
	}
	if len(s.searched) != 1 {
		t.Errorf("%d patterns are remembered", len(s.searched))
	}
}

// checkLastMatching compares LastMatching with the model. It also checks lastSince, which starts
// from an earlier result, as a store with many subjects does.
func (d *driver) checkLastMatching() {
	d.t.Helper()
	for _, subjects := range testFilters {
		f := subject.NewFilter(subjects...)
		want := d.m.lastMatching(f)
		if last, ok, err := d.s.LastMatching(f, math.MaxUint64); err != nil || ok != (want > 0) || last != want {
			d.t.Fatalf("%v: last is %d %v %v, want %d", subjects, last, ok, err, want)
		}
		if f.All() || len(subjects) > 1 {
			continue
		}
		if m := d.found[subjects[0]]; m != nil {
			d.s.mu.RLock() // the compactor may replace segments
			last, ok, err := d.s.applyView().lastSince(f, m)
			d.s.mu.RUnlock()
			if err != nil || ok && last != want || !ok && want >= m.last {
				d.t.Fatalf("%v: last is %d %v %v since %+v, want %d", subjects, last, ok, err, *m, want)
			}
		}
		if d.found == nil {
			d.found = map[string]*lastMatch{}
		}
		if d.rng.IntN(3) == 0 {
			d.found[subjects[0]] = &lastMatch{subjects[0], d.m.last, want}
		}
	}
}

// Publishers wait while a new consumer looks for its last message. If that is recent, the search
// must not go through all subjects of the filter.
func TestRecentLastMatchAmongManySubjects(t *testing.T) {
	basetest.Long(t)
	const keys = longWalk + 1000
	k := newKeyStore(t, keys, 1, 0)
	for _, c := range []struct {
		others int
		walks  bool
	}{{wildcardBudget - 1, false}, {1, true}} {
		for range c.others {
			k.must(k.s.Append(&msg.Message{Seq: k.s.State().LastSeq + 1, Subject: "other"}))
		}
		last, steps, err := k.s.applyView().lastWalked("key.>")
		if last != keys || err != nil || (steps >= keys) != c.walks {
			t.Errorf("%+v: found %d after %d subjects: %v", c, last, steps, err)
		}
	}
}
