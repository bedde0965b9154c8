package msgstore

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base/basetest"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// TestCountOfFew checks that counting the matches among a few recent messages does not visit all
// subjects that match the filter. A consumer that follows a part of a stream counts whenever others
// publish.
func TestCountOfFew(t *testing.T) {
	db, s := openStore(t, vfs.NewMem())
	defer db.Close()
	const n = 6 * chunkSize
	for seq := uint64(1); seq <= n; seq++ {
		if err := s.Append(&msg.Message{Seq: seq, Time: 1, Subject: fmt.Sprintf("%c.%d", 'a'+seq%2, seq)}); err != nil {
			t.Fatal(err)
		}
		if seq%chunkSize == 0 {
			if err := s.Commit(seq); err != nil {
				t.Fatal(err)
			}
		}
	}
	r, f := s.Reader(), subject.NewFilter("a.*")
	for _, few := range []uint64{1000, chunkSize * 3 / 2} {
		count := func() {
			if got, err := r.NumPending(n-few+1, f); got != few/2 || err != nil {
				t.Fatalf("%d of the last %d match: %v", got, few, err)
			}
		}
		if allocs := testing.AllocsPerRun(10, count); allocs > n/2 {
			t.Errorf("counting among %d messages takes %v allocations, as if all %d subjects were looked at", few, allocs, n/2)
		}
	}
}

// keyStore is a store in which each message has its own subject, "key.<sequence>.<sequence mod
// endings>".
type keyStore struct {
	*driver
	endings uint64
	data    []byte
}

func newKeyStore(t *testing.T, keys, endings uint64, size int) keyStore {
	db, s := openStore(t, vfs.NewMem())
	t.Cleanup(func() { db.Close() })
	k := keyStore{&driver{t: t, s: s}, endings, make([]byte, size)}
	k.put(keys)
	return k
}

func (k keyStore) put(n uint64) {
	for i := range n {
		seq := k.s.State().LastSeq + 1
		k.must(k.s.Append(&msg.Message{Seq: seq, Time: 1, Subject: fmt.Sprintf("key.%d.%d", seq, seq%k.endings), Data: k.data}))
		if i%1000 == 999 || i == n-1 {
			k.must(k.s.Commit(seq))
		}
	}
}

// cost returns the cost of the searches that do causes.
func (k keyStore) cost(do func(r Reader)) uint64 {
	before := k.s.Reader().Searched()
	do(k.s.Reader())
	return k.s.Reader().Searched() - before
}

// replay reads all matching messages from a sequence on, a few at a time.
func (k keyStore) replay(from uint64, f subject.Filter) (n uint64) {
	buf := make([]byte, 64<<10)
	for {
		run, _, err := k.s.Reader().ReadRun(from, f, make([]msg.Message, 0, 3), buf)
		k.must(err)
		if len(run) == 0 {
			return n
		}
		n, from = n+uint64(len(run)), run[len(run)-1].Seq+1
	}
}

// After its first search, a wildcard needs no further search, however many subjects there are and
// whichever messages are stored or removed meanwhile. Idle consumers, empty pulls and consumer info
// depend on this.
func TestWildcardIsSearchedOnce(t *testing.T) {
	basetest.Long(t)
	for _, keys := range []uint64{1000, 30_000} {
		k := newKeyStore(t, keys, 500, 0)
		none, rare := subject.NewFilter("key.*.none"), subject.NewFilter("key.*.7")
		ask := func(r Reader) {
			if n := k.replay(1, none); n != 0 {
				t.Fatalf("%d messages match nothing", n)
			}
			st := r.State()
			want := st.LastSeq/500 - (st.FirstSeq+492)/500
			if n, err := r.NumPending(1, rare); n != want || err != nil || k.replay(1, rare) != want {
				t.Fatalf("%d of %d keys match, want %d: %v", n, st.Msgs, want, err)
			}
		}
		if first := k.cost(ask); first == 0 || first > 3*subjectCost*keys {
			t.Errorf("the first searches among %d keys cost %d", keys, first)
		}
		for range 3 {
			k.put(3000)
			_, _, err := k.s.Purge(k.s.State().FirstSeq+600, 1000)
			k.must(errors.Join(err, k.s.Commit(k.s.State().LastSeq)))
			if again := k.cost(ask); again != 0 {
				t.Errorf("asking again among %d keys costs %d", keys, again)
			}
		}
	}
}

// A replay costs at most two passes over the subjects, whether its filter matches few or many
// messages, and whether it uses ReadRun or Next.
func TestCostOfReplay(t *testing.T) {
	basetest.Long(t)
	const keys = 30_000
	for _, endings := range []uint64{2, 20, 3000} {
		k, f := newKeyStore(t, keys, endings, 0), subject.NewFilter("key.*.1")
		cost := k.cost(func(r Reader) {
			if n := k.replay(1, f); n != keys/endings {
				t.Errorf("%d messages, want %d", n, keys/endings)
			}
		})
		if cost > 2*subjectCost*keys {
			t.Errorf("replaying one message in %d costs %d", endings, cost)
		}
	}
	k := newKeyStore(t, keys, 3000, 0)
	cost := k.cost(func(r Reader) {
		var m msg.Message
		for want := uint64(2999); want < keys; want += 3000 {
			if ok, err := r.Next(m.Seq+1, subject.NewFilter("key.*.2999"), &m, nil); !ok || err != nil || m.Seq != want {
				t.Fatalf("message %d is next, want %d: %v", m.Seq, want, err)
			}
		}
	})
	if cost > 2*subjectCost*keys {
		t.Errorf("replaying by Next costs %d", cost)
	}
}

// A search does not read the bodies of large messages that it passes over.
func TestSearchSkipsBodies(t *testing.T) {
	const keys, size = 1500, 8 << 10
	k := newKeyStore(t, keys, 1000, size)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	var m msg.Message
	ok, err := k.s.Reader().Next(1, subject.NewFilter("key.*.999"), &m, nil)
	if !ok || err != nil || m.Seq != 999 {
		t.Fatalf("message %d is next: %v", m.Seq, err)
	}
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > keys*size/10 {
		t.Errorf("the search has allocated %d bytes", used)
	}
}

// Readers get exact counts and all messages while their searches run beside commits.
func TestSearchBesideCommits(t *testing.T) {
	k := newKeyStore(t, 10_000, 4, 0)
	var readers sync.WaitGroup
	var filters []subject.Filter
	for i := range 8 {
		f := subject.NewFilter("key.*.1", fmt.Sprint("other.", i))
		filters = append(filters, f)
		readers.Go(func() {
			if _, err := k.s.Reader().NumPending(uint64(i)*1400, f); err != nil {
				t.Error(err)
			}
		})
		k.put(40)
		_, _, err := k.s.Delete(9961+4*uint64(i), false)
		k.must(errors.Join(err, k.s.Commit(k.s.State().LastSeq)))
	}
	readers.Wait()
	for i, f := range filters {
		from := uint64(i) * 1400
		want := (10_320-from)/4 - 8
		if n, err := k.s.Reader().NumPending(from, f); n != want || err != nil || k.replay(from, f) != want {
			t.Errorf("%d messages from %d on, want %d: %v", n, from, want, err)
		}
	}
}

// checkRun reads the messages from a sequence on in runs of random lengths.
func (d *driver) checkRun(r Reader, from uint64, f subject.Filter, want []msg.Message) {
	d.t.Helper()
	for range 3 {
		room, buf := 1+d.rng.IntN(300), make([]byte, 1<<d.rng.IntN(17))
		run, left, err := r.ReadRun(from, f, make([]msg.Message, 0, room), buf)
		d.must(err)
		if len(run) > room || len(run)+int(left) != len(want) || len(run) == 0 && left > 0 {
			d.t.Fatalf("%v: run of %d and %d left from %d, want %d in all", f.Subjects(), len(run), left, from, len(want))
		}
		for i := range run {
			equalMessage(d.t, true, run[i], &want[i])
			from = run[i].Seq + 1
		}
		want = want[len(run):]
	}
}

// countIndexed is NumPending by the index alone.
func (d *driver) countIndexed(from uint64, f subject.Filter) uint64 {
	v, err := d.s.Reader().view()
	d.must(err)
	found, err := v.scanIndex(from, f, math.MaxUint64)
	d.must(err)
	return found.Total
}

// checkPassOthers leaves most steps alone, because the call writes the store's buffer.
func (d *driver) checkPassOthers(f subject.Filter) {
	d.t.Helper()
	if d.m.last%4 != 0 {
		return
	}
	from := d.m.last / 3
	most := len(d.m.msgs) / 2
	wantNext, want := from, 0
	for _, m := range d.m.msgs {
		if m.Seq < from {
			continue
		}
		if want == most || f.Match(m.Subject) {
			break
		}
		wantNext = m.Seq + 1
		want++
	}
	next, passed, err := d.s.PassOthers(from, f, most)
	if err != nil || next != wantNext || passed != want {
		d.t.Fatalf("from %d, %d others are passed up to %d, want %d up to %d: %v", from, passed, next, want, wantNext, err)
	}
}
