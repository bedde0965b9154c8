package msgstore

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/limits"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// settle calls Settle until it is done.
func (d *driver) settle() {
	d.t.Helper()
	for more := true; more; {
		var err error
		more, err = d.s.Settle()
		d.must(err)
	}
}

// forget leaves only the open subjects of the last chunk in memory, and the others in tables.
func (d *driver) forget() {
	d.t.Helper()
	d.settle()
	d.must(d.s.db.Flush())
}

// checkArea checks that the area and Pebble agree. The apply side's lookup, which skips the
// memtables, must have the present total of each subject that is not in memory.
func (d *driver) checkArea() {
	d.t.Helper()
	s := d.s
	d.must(s.usable())
	d.checkCopiedChunks()
	v := s.applyView()
	subjects := map[string]bool{}
	for i := range d.m.msgs {
		subjects[d.m.msgs[i].Subject] = true
	}
	for range 20 {
		subjects[d.subject()] = true
	}
	sealed := uint64(0)
	for subj := range subjects {
		posted, listed, err := v.total(subj)
		d.must(err)
		sealed += posted.count + uint64(len(listed))
		var gotPosted postedTotal
		var gotListed []uint64
		if e := s.area.subjects[subj]; e != nil {
			gotPosted, gotListed = e.posted(), e.listed[:e.sealed]
		} else {
			gotPosted, gotListed, err = s.lookup.total(s, subj)
			d.must(err)
		}
		if gotPosted != posted || !slices.Equal(gotListed, listed) {
			d.t.Fatalf("%s: the apply side has %+v %v, Pebble %+v %v", subj, gotPosted, gotListed, posted, listed)
		}
	}
	if a := s.area; sealed != a.sealed || len(a.queue) != len(a.subjects) {
		d.t.Fatalf("%d messages are sealed, not %d; %d of %d entries are in the queue", sealed, a.sealed, len(a.queue), len(a.subjects))
	}
}

// countKeys counts the store's keys of one kind.
func (d *driver) countKeys(kind byte) (n int) {
	d.t.Helper()
	d.must(scan(d.s.db.p, appendPrefix(nil, d.s.number, kind), func(_, _ []byte) (bool, error) {
		n++
		return true, nil
	}))
	return n
}

// lateDB has the usual thresholds, but seals after window messages.
func lateDB(t *testing.T, fs vfs.FS, window int) *DB {
	db, err := Open(Options{FS: fs, Dir: "node", MemTableSize: 1 << 20, OpenMessages: window})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

// eventStore gets messages whose subjects come and go, and deletes the oldest beyond a limit.
type eventStore struct {
	*driver
	each  uint64 // messages of a subject
	limit uint64
	data  []byte
}

func newEventStore(t *testing.T, db *DB, group int, each, limit uint64) eventStore {
	s, err := db.Store(base.GroupID(group), 1)
	if err != nil {
		t.Fatal(err)
	}
	return eventStore{driver: &driver{t: t, s: s}, each: each, limit: limit}
}

// publish commits 100 messages at a time. A subject has its messages in different commits.
func (e eventStore) publish(n int) {
	e.t.Helper()
	for i := range n {
		seq := e.s.State().LastSeq + 1
		entity := seq/(100*e.each)*100 + seq%100
		e.must(e.s.Append(&msg.Message{Seq: seq, Subject: fmt.Sprintf("ev.%016x", entity*0x9e3779b97f4a7c15), Data: e.data}))
		if st := e.s.State(); st.Msgs > e.limit {
			_, _, err := e.s.Delete(st.FirstSeq, false)
			e.must(err)
		}
		if i%100 == 99 || i == n-1 {
			e.must(e.s.Commit(seq))
		}
	}
}

// keysWritten counts all keys that were written to the index.
func (e eventStore) keysWritten() uint64 {
	b := pebbleOf(e.s.db).NewBatch()
	defer b.Close()
	e.must(errors.Join(b.Delete([]byte{0}, nil), batch{b}.commit()))
	return uint64(b.SeqNum())
}

func TestKeysOfAStreamAtItsLimit(t *testing.T) {
	const window = 4 * chunkSize
	for name, c := range map[string]struct {
		each, limit uint64
		keys        float64 // for each message, beside those that each Commit writes
	}{
		"within the window": {1, 2 * chunkSize, 0},
		"beyond the window": {5, 2 * window, 2.0 / 5},
	} {
		e := newEventStore(t, lateDB(t, vfs.NewMem(), window), 1, c.each, c.limit)
		e.publish(3 * window)
		before := e.keysWritten()
		e.publish(2 * window)
		if keys := float64(e.keysWritten()-before) / (2 * window); keys > c.keys+0.06 {
			t.Errorf("%s: %.2f keys for a message, want %.2f", name, keys, c.keys)
		}
		e.must(e.s.scrubIndex())
	}
}

// What a restart reads stays within the window, also for large messages.
func TestLargeMessagesAreSealedSooner(t *testing.T) {
	const window = 8 * chunkSize
	e := newEventStore(t, lateDB(t, vfs.NewMem(), window), 1, 5, math.MaxUint64)
	e.data = make([]byte, 3*bytesPerOpen)
	e.publish(window/4 + chunkSize)
	if e.s.area.base == 0 {
		t.Errorf("%d bytes are open", e.s.State().Bytes)
	}
}

// Of two streams whose subjects are all new, and which do not fit into the window together, one
// writes no keys, and the other keeps no large area.
func TestWindowGoesToOneOfTwoStreams(t *testing.T) {
	const window, limit = 8 * chunkSize, 6 * chunkSize
	db := lateDB(t, vfs.NewMem(), window)
	both := []eventStore{newEventStore(t, db, 1, 1, limit), newEventStore(t, db, 2, 1, limit)}
	for range 4 * window / 500 {
		both[0].publish(500)
		both[1].publish(500)
	}
	sealed := []uint64{both[0].s.area.sealed, both[1].s.area.sealed}
	if slices.Min(sealed) > 0 || slices.Max(sealed) < limit-2*chunkSize {
		t.Errorf("%v messages are sealed", sealed)
	}
}

// A stream with a subject for each message keeps a large area only if a limit may save its keys.
func TestStoreThatOutgrowsTheWindowSealsAtOnce(t *testing.T) {
	const window, unlimited = 32 * chunkSize, math.MaxInt64
	for name, c := range map[string]struct {
		maxMsgs, maxBytes int64
		isLate            bool
	}{
		"no limit":       {unlimited, unlimited, false},
		"distant limits": {2 * window, 2 * window * bytesPerOpen, false},
		"max_msgs":       {window, unlimited, true},
		"max_bytes":      {unlimited, window * bytesPerOpen, true},
	} {
		e := newEventStore(t, lateDB(t, vfs.NewMem(), window), 1, 1, unlimited)
		e.s.KeepsUpTo(c.maxMsgs, c.maxBytes)
		e.publish(window / 2)
		if isLate := e.s.area.sealed == 0; isLate != c.isLate {
			t.Errorf("%s: %d of %d messages are sealed", name, e.s.area.sealed, e.s.State().Msgs)
		}
		if entries := len(e.s.area.queue); !c.isLate && entries > window/4 {
			t.Errorf("%s: %d entries", name, entries)
		}
	}
}

// The entries of a growing memory stream stay within half of the machine's window.
func TestMemoryStreamsHaveHalfTheWindow(t *testing.T) {
	db, err := Open(Options{FS: vfs.NewMem(), Dir: "node", Memory: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	half := limits.Sizes().OpenMessages / 2
	e := newEventStore(t, db, 1, 1, math.MaxUint64)
	most := 0
	for range half * 3 / 2 / chunkSize {
		e.publish(chunkSize)
		most = max(most, len(e.s.area.queue))
	}
	if most > half+2*chunkSize {
		t.Errorf("the store had %d entries, want about %d", most, half)
	}
}

// A subject that cannot be read may be any. No answer depends on it, and the other messages can be
// saved.
func TestDamagedSubjectInTheOpenArea(t *testing.T) {
	fs := vfs.NewMem()
	db, s := openStore(t, fs)
	d := &driver{t: t, s: s}
	const n, damaged = 500, 20
	for seq := uint64(1); seq <= n; seq++ {
		d.must(s.Append(&msg.Message{Seq: seq, Subject: fmt.Sprint("s.", (seq+1)/2)}))
	}
	d.must(s.Commit(1))
	at, _, err := s.readView().find(damaged)
	d.must(errors.Join(err, s.writeTo(at.seg, "X", at.off+int64(at.size)-1), db.Close()))
	db, s = openStore(t, fs)
	defer db.Close()
	var m msg.Message
	_, lastErr := s.Reader().LoadLast("s.10", &m, nil)
	_, _, lastsErr := s.Reader().Lasts(1, n, subject.NewFilter("s.*"), 10)
	_, pendingErr := s.Reader().NumPending(1, subject.NewFilter("s.10"))
	_, _, expectErr := s.LastFor("s.10")
	for i, err := range []error{lastErr, lastsErr, pendingErr, expectErr, s.Append(&msg.Message{Seq: n + 1, Subject: "s"})} {
		if !base.IsCorrupt(err) {
			t.Errorf("call %d: %v", i, err)
		}
	}
	for seq := uint64(1); seq <= n; seq++ {
		if ok, err := s.Reader().Load(seq, &m, nil); ok != (seq != damaged) {
			t.Fatalf("message %d: %v, %v", seq, ok, err)
		}
	}
}

// An entry of the log that has failed half-way is never committed.
func TestSettleLeavesUncommittedChanges(t *testing.T) {
	e := newEventStore(t, lateDB(t, vfs.NewMem(), 8*chunkSize), 1, 1, math.MaxUint64)
	e.publish(2 * chunkSize)
	e.must(e.s.Append(&msg.Message{Seq: 2*chunkSize + 1, Subject: "half"}))
	e.settle()
	e.s.db.SettleAll()
	if last := e.s.Reader().State().LastSeq; last != 2*chunkSize {
		t.Errorf("message %d is committed", last)
	}
}

// A store that is opened again after an error has no use of its recent totals.
func TestReopenedStoreFindsUnflushedTotals(t *testing.T) {
	db := lateDB(t, vfs.NewMem(), 8*chunkSize)
	e := newEventStore(t, db, 1, 1, math.MaxUint64)
	e.publish(chunkSize + 1)
	e.settle()
	first, _, err := e.s.Info(1)
	e.must(errors.Join(err, db.CloseStore(1, 1)))
	if n, err := newEventStore(t, db, 1, 1, 0).s.CountFor(first.Subject); n != 1 || err != nil {
		t.Errorf("%d messages of the first subject: %v", n, err)
	}
}

// The apply side finds the total of a subject whose entry was dropped, whenever the index is
// flushed.
func TestLookupAfterEviction(t *testing.T) {
	t.Parallel()
	for seed := range basetest.Rounds(2) {
		db, s := openStore(t, vfs.NewMem())
		d := &driver{t: t, rng: rand.New(rand.NewPCG(uint64(seed), 5)), s: s, m: newModel(), subjects: 60}
		hasEvicted := false
		for range 200 {
			d.entry()
			hasEvicted = hasEvicted || s.area.passed > 0
			if d.rng.IntN(10) == 0 {
				_, err := db.flushIndex()
				d.must(err)
			}
			d.checkArea()
		}
		if !hasEvicted {
			t.Error("no entry was evicted")
		}
		d.must(db.Close())
	}
}

// Each Commit of a long sealing is made durable, and the power fails at each write. The open area
// spans plain, linked, rewritten and packed segments.
func TestCrashWhileSealingLate(t *testing.T) {
	t.Parallel()
	for _, isPurged := range []bool{false, true} {
		mem := vfs.NewCrashableMem()
		c := &crasher{mem: mem, every: math.MaxInt, rng: rand.New(rand.NewPCG(3, 7))}
		s := &crashSteps{fs: errorfsWrap(mem, c), c: c, history: make([]*model, 200)}
		s.driver = driver{t: t, rng: rand.New(rand.NewPCG(5, 2)), m: newModel(), subjects: 50}
		s.db = openTest(t, s.fs)
		s.open()
		s.db.opts.OpenMessages = math.MaxInt32
		s.commits(3, 40)
		s.s.Compress(true)
		s.deletes()
		s.rewriteAll()
		s.s.Compress(false)
		s.large = true
		s.commits(3, 40)
		s.large = false
		for range 2 * maxListed { // one subject has postings
			s.appendAs(s.m.last+chunkSize/8, "a.1")
		}
		s.commits(3, 40)
		s.checkpoint()
		isPacked := func(g *segment) bool { return g.packed > 0 }
		if !slices.ContainsFunc(s.s.segs, isPacked) || !slices.ContainsFunc(s.s.segs, (*segment).isLinked) || s.s.area.base != 0 {
			t.Fatalf("the area begins at %d, or lacks a kind of segment", s.s.area.base)
		}

		c.setEvery(1)
		s.db.opts.OpenMessages = chunkSize
		commits := 0
		for ; s.s.area.base == 0; commits++ {
			if isPurged && commits == 2 {
				s.purgeAll()
			}
			s.delete()
			s.commits(1, 2)
			s.checkpoint()
			s.checkArea()
			if isSealing := s.s.area.sealing.to != 0; isSealing != (s.s.committed.openBase == 0) {
				t.Fatalf("sealing: %v, but the base is %d", isSealing, s.s.committed.openBase)
			}
		}
		c.setEvery(math.MaxInt)
		if commits < 3 || (isPurged && s.countKeys(kindTotal)+s.countKeys(kindPosting) > 0) {
			t.Fatalf("%d commits, %d totals", commits, s.countKeys(kindTotal))
		}
		s.checkReader()
		s.must(s.db.Close())
		for i := 0; i < len(c.crashes); i += basetest.OneIn(4) {
			checkCrash(t, c.crashes[i], s.history[:s.m.applied+1], rand.New(rand.NewPCG(4, uint64(i))), s.subjects)
		}
	}
}

// A subject passes the longest list in both directions, before and after the upgrade is finished.
func TestTotalHasAListOrPostings(t *testing.T) {
	db, s := openStore(t, vfs.NewMem())
	defer db.Close()
	var layout atomic.Int32
	db.opts.Layout = func() int { return int(layout.Load()) }
	d := &driver{t: t, rng: rand.New(rand.NewPCG(1, 1)), s: s, m: newModel(), subjects: 1}
	step := func(add, remove, wantPostings int) {
		t.Helper()
		for range remove {
			seq := d.m.msgs[len(d.m.msgs)/2].Seq
			_, _, err := s.Delete(seq, false)
			d.must(err)
			d.m.delete(seq)
		}
		for range add {
			d.appendAs(d.m.last+1, "a.0")
		}
		d.m.last = endOf(chunkOf(d.m.last))
		s.SetLast(d.m.last, 0)
		d.m.applied++
		d.must(s.Commit(d.m.applied))
		d.checkReader()
		d.forget()
		d.checkReader()
		if got := d.countKeys(kindPosting); got != wantPostings {
			t.Fatalf("%d messages have %d postings, want %d", len(d.m.msgs), got, wantPostings)
		}
	}
	layout.Store(listFormat - 1)
	step(1, 0, 0)
	step(1, 0, 2)
	step(0, 1, 0)
	step(2, 0, 2)
	layout.Store(listFormat)
	step(1, 0, 3) // postings stay
	step(1, 3, 0) // and go in the Commit that seals a list
	step(maxListed-2, 0, 0)
	step(0, 1, 0)
	step(2, 0, 4)
	step(0, 2, 4)
	step(maxListed, maxListed-2, 2) // the old postings go in the Commit that writes new ones
	step(0, maxListed+1, 0)
	if n := d.countKeys(kindTotal); n != 0 {
		t.Errorf("%d totals are left", n)
	}
}

func TestTotalsDecode(t *testing.T) {
	seqs := []uint64{5, 6, 300, 70_000}
	for n := 1; n <= len(seqs); n++ {
		b := appendListed(nil, seqs[:n])
		for skipped := range n {
			posted, listed, err := decodeTotal(b, seqs[skipped], nil)
			if posted.count != 0 || !slices.Equal(listed, seqs[skipped:n]) || err != nil {
				t.Errorf("%v from %d: %+v %v %v", seqs[:n], seqs[skipped], posted, listed, err)
			}
		}
		if _, _, err := decodeTotal(append(b, 1), 0, nil); !base.IsCorrupt(err) {
			t.Errorf("%v with a further byte: %v", seqs[:n], err)
		}
	}
}

func TestShortDiskSealsAtOnce(t *testing.T) { synctest.Test(t, testShortDisk) }

func testShortDisk(t *testing.T) {
	const window = 8 * chunkSize
	disk := new(tightDisk)
	db := lateDB(t, disk.wrap(vfs.NewMem()), window)
	busy := newEventStore(t, db, 1, 1, math.MaxUint64)
	idle := newEventStore(t, db, 2, 1, math.MaxUint64)
	isBehind := func(e eventStore) bool { return e.s.area.base < e.s.cur.completeEnd() }
	idle.publish(2 * chunkSize)
	busy.publish(2*chunkSize + chunkSize/2)
	if !isBehind(busy) || !isBehind(idle) || len(db.Crowded()) > 0 {
		t.Fatal("stores with room do not seal late")
	}

	disk.leave(roomPerOpen * window / 2)
	busy.publish(2 * chunkSize)
	if crowded := db.Crowded(); isBehind(busy) || !slices.Contains(crowded, idle.s.id) {
		t.Fatalf("with little room, the base is %d, and %v are to be settled", busy.s.area.base, crowded)
	}
	busy.must(db.Flush())
	synctest.Wait() // for compactions
	disk.leave(uint64(idle.s.settleRoom()) / 2)
	idle.settle()
	if idle.s.area.sealed > 0 {
		t.Fatal("settling has taken the last room")
	}
	disk.leave(roomPerOpen * window / 2)
	idle.settle()
	idle.must(db.Flush())
	if isBehind(idle) || disk.wasFull.Load() {
		t.Fatalf("the base is %d; the disk was full: %v", idle.s.area.base, disk.wasFull.Load())
	}

	disk.most.Store(0)
	busy.publish(2 * chunkSize)
	if !isBehind(busy) {
		t.Error("a store that has room again does not seal late")
	}
}

// A hundred stores get bursts in turn. They share one window, and do not keep sealed entries.
func TestBurstsOfManyStoresShareTheMemory(t *testing.T) {
	basetest.Long(t)
	t.Parallel()
	const window = 4 * chunkSize
	const lastChunk = chunkSize/sealPace + 200 // long enough to seal the chunk before
	const burst = 2*chunkSize + lastChunk
	db := lateDB(t, vfs.NewMem(), window)
	stores := map[StoreID]eventStore{}
	entries := func() (n int) {
		for _, e := range stores {
			n += len(e.s.area.queue)
		}
		return n
	}
	for group := range 100 {
		e := newEventStore(t, db, group+1, 1, math.MaxUint64)
		stores[e.s.id] = e
		e.publish(burst)
		for _, id := range db.Crowded() {
			stores[id].settle()
		}
		most := 2*window + burst + len(stores)*(db.keptEntries+lastChunk)
		if open := db.areas.late.Load(); entries() > most || open > window+burst {
			t.Fatalf("%d stores have %d entries, and %d late messages", len(stores), entries(), open)
		}
	}
	for range 3 {
		_, settling := db.Tidy()
		for _, id := range settling {
			stores[id].settle()
		}
		if err := db.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if n := entries(); n > len(stores)*(db.keptEntries+lastChunk+1) || db.areas.late.Load() > 0 {
		t.Errorf("%d quiet stores keep %d entries", len(stores), n)
	}
	for id := range stores {
		if err := db.Remove(id.Group, id.Replica); err != nil {
			t.Fatal(err)
		}
	}
	if late, spare := db.areas.late.Load(), db.areas.spare.Load(); late != 0 || spare != 0 {
		t.Errorf("removed stores count %d and %d", late, spare)
	}
}

// Whatever is committed, sealed or evicted during a scan, it sees its own Commit.
func TestScanSeesOneCommit(t *testing.T) {
	t.Parallel()
	for seed := range basetest.Rounds(2) {
		db, s := openStore(t, vfs.NewMem())
		d := &driver{t: t, rng: rand.New(rand.NewPCG(uint64(seed), 9)), s: s, m: newModel(), subjects: 1000}
		for range 2 {
			d.forget()
			for range chunkSize + 2000 {
				d.appendAs(d.m.last+1, d.subject())
			}
			d.entry()
		}
		f := subject.NewFilter([][]string{{">"}, {"a.*", "*.2", "c.>"}}[seed%2]...)
		want := map[string][]uint64{}
		for _, m := range d.m.matching(f) {
			want[m.Subject] = append(want[m.Subject], m.Seq)
		}
		v, done, err := s.Reader().scanView(f)
		d.must(err)
		visits := 0
		d.must(v.subjects(f, func(subj string, total postedTotal, listed []uint64) (bool, error) {
			visits++
			if visits%200 == 1 {
				for range 300 {
					d.delete()
					d.appendAs(d.m.last+1, d.subject())
				}
				d.entry()
			}
			if visits%500 == 0 {
				d.forget()
			}
			var got []uint64
			err := v.ascend(subj, total, listed, 0, func(seq uint64) bool {
				got = append(got, seq)
				return true
			})
			if !slices.Equal(got, want[subj]) {
				t.Fatalf("%s has %v, want %v", subj, got, want[subj])
			}
			delete(want, subj)
			return true, err
		}))
		if len(want) > 0 || visits < 1000 {
			t.Errorf("%d subjects are missing after %d", len(want), visits)
		}
		d.must(errors.Join(done(), db.Close()))
	}
}

// Searches for a few subjects among many open ones soon cost no more than those subjects.
func TestNarrowScansOfALargeArea(t *testing.T) {
	const open = 10 * chunkSize
	s, err := lateDB(t, vfs.NewMem(), 2*open).Store(1, 1)
	k := keyStore{driver: &driver{t: t, s: s}, endings: 2}
	k.must(err)
	k.put(open)
	for i := range 4 * sortCost {
		k.put(10)
		r := s.Reader()
		if i > 2*sortCost {
			r = r.Quick()
		}
		last := s.State().LastSeq
		for _, seq := range []uint64{last, uint64(i + 1)} {
			if _, n, err := r.Lasts(1, last, subject.NewFilter(fmt.Sprintf("key.%d.*", 10*open+seq)), 0); n != 0 || err != nil {
				t.Fatalf("search %d finds %d of no subject: %v", i, n, err)
			}
			if n, err := r.NumPending(1, subject.NewFilter(fmt.Sprintf("key.%d.*", seq))); n != 1 || err != nil {
				t.Fatalf("search %d finds %d messages: %v", i, n, err)
			}
		}
	}
}
