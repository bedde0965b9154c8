package msgstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/hostfs"
	"weir/internal/state/msg"
	"weir/internal/store/encryptedfs"
)

// pair is a leader that takes random steps, and a follower that only catches up with it.
type pair struct {
	*driver         // the leader
	fs       vfs.FS // of the follower
	follower *Store
	// states has the leader's content at the index of each round.
	states map[uint64]*model
	sent   int    // bytes in both directions
	odd    uint64 // the message to which fill gives another text
	// whyWhole has the reasons of the whole copies so far.
	whyWhole []error

	// How the next rounds go.
	frames, cutAt int // a round ends after so many frames, and breaks after so many bytes
	// continues and includes are what the rounds say of the history of the follower and of its
	// staging.
	continues, includes bool
	isStopped           func() bool

	fits     func(bytes, compaction uint64) error
	isNeeded bool
}

func never() bool { return false }

func plainFS(fs vfs.FS) vfs.FS { return fs }

// encrypting returns a function that encrypts file systems with one key.
func encrypting(t *testing.T) func(vfs.FS) vfs.FS {
	ring, _, err := encryptedfs.Unlock(nil, encryptedfs.Secret{Key: "key"}, true)
	if err != nil {
		t.Fatal(err)
	}
	return func(fs vfs.FS) vfs.FS { return encryptedfs.New(fs, "store", ring, base.NopLogger{}) }
}

func openSmall(t testing.TB, fs vfs.FS) *Store {
	db := openTest(t, fs)
	db.opts.CatchUpStep = 32
	s, err := db.Store(1, 2)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func newPair(t testing.TB, seed uint64, fs vfs.FS) *pair {
	d := &driver{t: t, rng: rand.New(rand.NewPCG(seed, 9)), s: openSmall(t, vfs.NewMem()), m: newModel(), subjects: []int{4, 40, 1000}[seed%3], big: seed%4 == 0}
	p := &pair{driver: d, fs: fs, follower: openSmall(t, fs), states: map[uint64]*model{0: newModel()}}
	p.fits = func(_, _ uint64) error { return nil }
	p.calm()
	t.Cleanup(func() { p.must(errors.Join(p.s.db.Close(), p.follower.db.Close())) })
	return p
}

// calm lets the next rounds run to their ends.
func (p *pair) calm() {
	p.frames, p.cutAt, p.continues, p.includes, p.isStopped = math.MaxInt, math.MaxInt, true, true, never
}

func (p *pair) advance(entries int) {
	for range entries {
		p.entry()
	}
}

func (p *pair) commit() {
	p.m.applied++
	p.must(p.s.Commit(p.m.applied))
}

func (p *pair) round() (done bool, err error) {
	image, err := p.s.Snapshot()
	p.must(err)
	defer image.Close()
	p.states[p.m.applied] = p.m.clone()
	return p.follower.CatchUp(&Round{
		History: []byte("history"), Includes: func([]byte) bool { return p.includes }, Continues: p.continues, IsStopped: p.isStopped, IsNeeded: p.isNeeded,
		Begin: func(Lack) error { return nil }, Fits: p.fits, Wrote: func(int) error { return nil }, Whole: func(why error) { p.whyWhole = append(p.whyWhole, why) },
		Ask: func(request []byte) io.Reader {
			var out bytes.Buffer
			frames := 0
			p.must(image.WriteRound(&out, request, func() bool {
				frames++
				return frames >= p.frames
			}))
			out.Truncate(min(out.Len(), p.cutAt))
			p.sent += len(request) + out.Len()
			return &out
		},
	})
}

// catchUp runs rounds until the follower equals the leader, and returns the bytes that they took.
func (p *pair) catchUp() (sent int) {
	p.t.Helper()
	p.calm()
	before := p.sent
	for range 2 { // the first may find that the whole stream is needed
		done, err := p.round()
		p.must(err)
		if done {
			p.checkEqual()
			return p.sent - before
		}
	}
	p.t.Fatal("the follower does not catch up")
	return 0
}

// checkFollower checks that the follower has what the leader had at the follower's index.
func (p *pair) checkFollower() {
	p.t.Helper()
	d := &driver{t: p.t, rng: p.rng, s: p.follower, m: p.states[p.follower.Applied()], subjects: p.subjects, now: p.now}
	d.checkContent()
	d.checkKeys(d.s.ScanKeys)
	p.must(d.s.scrubIndex())
}

func (p *pair) checkEqual() {
	p.t.Helper()
	p.checkFollower()
	want, err1 := p.s.Hash()
	got, err2 := p.follower.Hash()
	p.must(errors.Join(err1, err2))
	if got != want || p.follower.Applied() != p.s.Applied() || !maps.Equal(p.erased(p.follower), p.erased(p.s)) {
		p.t.Fatalf("the follower has hash %x at %d and has erased %v; the leader %x at %d and %v", got, p.follower.Applied(), p.erased(p.follower), want, p.s.Applied(), p.erased(p.s))
	}
}

func (p *pair) erased(s *Store) map[uint64]bool {
	all := map[uint64]bool{}
	p.must(scanErased(s.db.p, s.number, func(seq, _ uint64) error {
		all[seq] = true
		return nil
	}))
	return all
}

func (p *pair) reopen() {
	p.must(p.follower.db.Close())
	p.follower = openSmall(p.t, p.fs)
}

// fill gives the leader so many more messages of 100 bytes, each with a key of its own.
func (p *pair) fill(n int) {
	p.large = false
	for range n {
		p.now++
		m := msg.Message{Seq: p.m.last + 1, Time: p.now, Subject: p.subject(), Data: fmt.Appendf(nil, "<message %090d>", p.m.last+1)}
		if m.Seq == p.odd {
			m.Data[1] = 'M'
		}
		key := fmt.Sprintf("k%x", p.rng.Uint64())
		p.must(p.s.Append(&m))
		p.s.Set([]byte(key), nil)
		p.m.msgs, p.m.last, p.m.lastT, p.m.keys[key] = append(p.m.msgs, m), m.Seq, m.Time, ""
	}
	p.commit()
}

func (p *pair) remove(seq uint64, erase bool) {
	_, _, err := p.s.Delete(seq, erase)
	p.must(err)
	p.m.delete(seq)
	p.commit()
}

// TestCatchUpEqualsLeader cuts rounds short, breaks them, stops merges and restarts the follower,
// while the leader appends, deletes, erases, purges and compresses. The follower always has a state
// that the leader has had.
func TestCatchUpEqualsLeader(t *testing.T) {
	basetest.Long(t)
	t.Parallel()
	for seed := range basetest.Rounds(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p := newPair(t, uint64(seed), []func(vfs.FS) vfs.FS{plainFS, encrypting(t)}[seed%2](vfs.NewMem()))
			for range 30 {
				p.advance(1 + p.rng.IntN(20))
				p.disturbedRound()
			}
			p.advance(1)
			p.catchUp()
			p.s, p.follower = p.follower, p.s // it can lead now
			p.found = nil
			p.advance(20)
			p.catchUp()
		})
	}
}

func (p *pair) disturbedRound() {
	oneIn := func(n int) bool { return p.rng.IntN(n) == 0 }
	p.calm()
	p.frames, p.continues, p.includes = 1+p.rng.IntN(12), !oneIn(25), !oneIn(25)
	p.isStopped = func() bool { return oneIn(8) }
	if oneIn(4) {
		p.cutAt = p.rng.IntN(4000)
	}
	p.follower.Compress(oneIn(2))
	done, err := p.round()
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, ErrMerging) {
		p.must(err)
	}
	if g := p.follower.staging; g != nil && len(g.history) == 0 && err == nil {
		p.t.Fatal("a follower with the leader's history begins again")
	}
	if oneIn(4) {
		p.reopen()
	}
	for errors.Is(err, ErrMerging) {
		if _, err := p.follower.Reader().Load(1, new(msg.Message), nil); !errors.Is(err, ErrMerging) {
			p.t.Fatalf("a read during a merge: %v", err)
		}
		err = p.follower.FinishMerge(p.isStopped)
		done = true
	}
	if done {
		p.must(err)
		p.checkEqual()
	} else {
		p.checkFollower()
	}
}

func TestCatchUpCostsWhatWasMissed(t *testing.T) {
	basetest.Long(t)
	t.Parallel()
	p := newPair(t, 1, vfs.NewMem())
	p.fill(5000)
	p.cutAt = 150_000
	for range 3 {
		if done, err := p.round(); done || err == nil {
			t.Fatal("the round was not cut")
		}
		p.reopen()
	}
	p.catchUp()
	size := int(p.s.State().Bytes)
	if p.sent > size*11/10 {
		t.Errorf("a copy of %d bytes that was interrupted three times took %d", size, p.sent)
	}
	for range 50 {
		p.remove(1+p.rng.Uint64N(5000), false)
		p.fill(1)
	}
	number := p.follower.number
	if sent := p.catchUp(); sent > size/20 || p.follower.number != number {
		t.Errorf("1 %% of %d bytes took %d; changed in place: %t", size, sent, p.follower.number == number)
	}
}

// TestWholeCopyInDoubt has followers that must not be changed in place, although the caller knows
// of nothing wrong with their history.
func TestWholeCopyInDoubt(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*pair){
		"another message under one sequence": func(p *pair) {
			p.must(p.follower.Append(&msg.Message{Seq: p.m.last + 1, Subject: "a.1"}))
		},
		"a message that only the follower has deleted": func(p *pair) {
			_, _, err := p.follower.Delete(50, false)
			p.must(err)
		},
		"the follower is ahead": func(p *pair) { p.follower.SetLast(1000, 0) },
		"unknown erasures":      func(p *pair) { p.must(p.s.db.set(erasedMark(p.s.number, erasedBefore, p.m.applied+1))) },
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, 1, vfs.NewMem())
			p.fill(100)
			p.catchUp()
			change(p)
			p.must(p.follower.Commit(p.follower.Applied()))
			p.fill(10)
			number := p.follower.number
			p.catchUp()
			if p.follower.number == number {
				t.Error("the follower was changed in place")
			}
			if why := p.whyWhole; len(why) != 2 || why[0] != errNew || !errors.Is(why[1], errUnrelated) && !errors.Is(why[1], errErasures) {
				t.Errorf("whole copies are reported because %v", why)
			}
		})
	}
}

// TestCatchUpFromAnotherHistory continues a catch-up from a leader whose stream differs in the text
// of one message. In each case, only one of the guards can notice that.
func TestCatchUpFromAnotherHistory(t *testing.T) {
	t.Parallel()
	const kept, lastStaged = 100, 0
	for name, c := range map[string]struct {
		odd                 uint64
		continues, includes bool
	}{
		"the store has another history":   {kept / 2, false, true},
		"the staging has another history": {kept + 1, true, false},
		"the last kept message differs":   {kept, true, true},
		"the last staged message differs": {lastStaged, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			fill := func(p *pair) {
				p.rng = rand.New(rand.NewPCG(p.m.last, 1))
				p.fill(kept)
			}
			first, second := newPair(t, 1, vfs.NewMem()), newPair(t, 1, vfs.NewMem())
			fill(first)
			first.catchUp()
			fill(first)
			first.frames = 5
			_, err := first.round()
			first.must(err)
			staged := first.follower.staging.store.State().LastSeq
			if staged <= kept+1 || staged >= 2*kept {
				t.Fatalf("the round has ended at message %d", staged)
			}

			second.odd = cmp.Or(c.odd, staged)
			fill(second)
			fill(second)
			first.follower, second.follower = second.follower, first.follower
			second.continues, second.includes = c.continues, c.includes
			done, err := second.round()
			second.must(err)
			if !done {
				second.catchUp()
			}
			second.checkEqual()
			if why := second.whyWhole; !c.continues && (len(why) != 1 || why[0] != errHistory) {
				t.Errorf("whole copies are reported because %v", why)
			}
		})
	}
}

// TestCatchUpErases erases a message that the follower has, and one that it has staged.
func TestCatchUpErases(t *testing.T) {
	t.Parallel()
	for _, had := range []int{0, 10} {
		p := newPair(t, 1, vfs.NewMem())
		p.fill(had)
		p.catchUp()
		p.fill(100)
		p.frames = 5
		_, err := p.round()
		p.must(err)
		p.remove(5, true)
		p.remove(15, true)
		p.catchUp()
		_, err = p.follower.db.Checkpoint()
		p.must(err)
		files := filesBelow(p, p.fs, "node/segments")
		for seq, want := range map[int]bool{5: false, 6: true, 15: false, 16: true} {
			if got := strings.Contains(files, fmt.Sprintf("<message %090d>", seq)); got != want {
				t.Errorf("after %d messages, message %d is on the follower's disk: %t", had, seq, got)
			}
		}
	}
}

// filesBelow returns the contents of all files below a path.
func filesBelow(p *pair, fs vfs.FS, path string) (all string) {
	names, err := fs.List(path)
	if err != nil {
		content, err := hostfs.ReadFile(fs, path)
		p.must(err)
		return string(content)
	}
	for _, name := range names {
		all += filesBelow(p, fs, fs.PathJoin(path, name))
	}
	return all
}

// TestStagingEnds checks that received messages do not stay on the disk without a purpose, and are
// not relied on when their files are gone.
func TestStagingEnds(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*pair){
		"the log takes over":     func(p *pair) { p.must(p.follower.Commit(1)) },
		"the replica is removed": func(p *pair) { p.must(p.follower.db.Remove(1, 2)) },
		"0.5.0 has deleted its files": func(p *pair) {
			p.reopen()
			p.must(p.fs.RemoveAll(p.follower.db.files.StorePath(p.follower.staging.number)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, 1, vfs.NewMem())
			p.fill(100)
			p.fill(100)
			p.frames = 10
			_, err := p.round()
			p.must(err)
			end(p)
			p.must(p.follower.db.Close())
			if left := filesBelow(p, p.fs, "node/segments"); left != "" {
				t.Errorf("%d bytes are left", len(left))
			}
			p.reopen()
			p.catchUp()
		})
	}
}

// TestRoundsDoNotFillSender always has a snapshot open, of a stream whose messages come and go.
func TestRoundsDoNotFillSender(t *testing.T) {
	t.Parallel()
	p := newPair(t, 1, vfs.NewMem())
	p.large = true
	var previous *Snapshot
	var sizes []int
	for range 30 {
		_, _, err := p.s.Purge(p.m.last+1, math.MaxInt)
		p.must(err)
		for range 200 {
			p.appendAs(p.m.last+1, "a.1")
			p.commit()
		}
		next, err := p.s.Snapshot()
		p.must(err)
		p.s.db.opts.LogEnds = func(StoreID) (first, last uint64) { return p.m.applied, p.m.applied }
		_, err = p.s.db.Checkpoint()
		p.must(err)
		if previous != nil {
			p.must(errors.Join(previous.Messages(func(*msg.Message) error { return nil }), previous.Close()))
		}
		fs := p.s.db.opts.FS
		previous, sizes = next, append(sizes, len(filesBelow(p, fs, "node/segments")+filesBelow(p, fs, "payloads")))
	}
	p.must(previous.Close())
	if sizes[29] > 2*sizes[5] {
		t.Errorf("the sender's files grow: %v", sizes)
	}
}

func TestInventoryOfManyKeysIsBounded(t *testing.T) {
	basetest.Long(t)
	t.Parallel()
	p := newPair(t, 1, vfs.NewMem())
	long := "k" + strings.Repeat("x", 20_000)
	for i := range 1000 {
		key := fmt.Sprint(long, i)
		p.s.Set([]byte(key), nil)
		p.m.keys[key] = ""
	}
	p.fill(1)
	p.catchUp()
	p.fill(1)
	if sent := p.catchUp(); sent > maxRangeBytes {
		t.Errorf("one message took %d bytes", sent)
	}
}

// FuzzInventory checks that no request makes a sender panic, or take its own store for damaged.
func FuzzInventory(f *testing.F) {
	p := newPair(f, 1, vfs.NewMem())
	p.advance(30)
	f.Add((&inventory{after: 3, last: 20, spans: p.s.spans(), keys: *newKeyRanges()}).encode())
	f.Fuzz(func(t *testing.T, request []byte) {
		image, err := p.s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		defer image.Close()
		if err := image.WriteRound(io.Discard, request, never); err != nil && !errors.Is(err, errBadInventory) {
			t.Fatal(err)
		}
	})
}
