package msgstore

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base/basetest"
)

// crashSteps runs every kind of writing operation on a store, one kind after the other.
type crashSteps struct {
	driver
	db      *DB
	fs      vfs.FS
	c       *crasher
	history []*model // by applied index
	image   []byte
	imaged  *model
}

// TestCrashAtEveryWrite simulates a power failure at every write, sync, rename and removal of every
// kind of operation. It applies the checks of TestCrash to a sample of these crashes, which
// includes the last crash of each kind.
func TestCrashAtEveryWrite(t *testing.T) {
	t.Parallel()
	mem := vfs.NewCrashableMem()
	c := &crasher{mem: mem, every: 1, rng: rand.New(rand.NewPCG(3, 7))}
	s := &crashSteps{fs: errorfsWrap(mem, c), c: c, history: make([]*model, 4000)}
	s.driver = driver{t: t, rng: rand.New(rand.NewPCG(9, 2)), m: newModel(), subjects: 12}
	s.db = openTest(t, s.fs)
	s.open()
	s.history[0] = s.m.clone()
	checked, oneIn := 0, basetest.OneIn(24)
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"segments", func() { s.commits(6, 25) }},
		{"checkpoint", s.checkpoint},
		{"deletes and rewriting", func() { s.deletes(); s.deletes(); s.rewriteAll() }},
		{"unlinking", s.checkpoint},
		{"erasing", s.erase},
		{"payloads", func() {
			s.large = true
			s.commits(6, 25)
			s.deletes()
			s.checkpoint()
			s.rewriteAll()
			s.checkpoint()
		}},
		{"erasing payloads", func() { s.erase(); s.checkpoint(); s.large = false }},
		{"ending the tail", func() { s.deletes(); s.must(s.s.EndTail()); s.rewriteAll(); s.checkpoint() }},
		{"compression", func() { s.s.Compress(true); s.commits(6, 25); s.rewriteAll(); s.checkpoint() }},
		{"erasing what is compressed", func() { s.erase(); s.rewriteAll(); s.checkpoint(); s.s.Compress(false) }},
		{"sealing", s.seal},
		{"flush", s.flush},
		{"image", s.snapshot},
		{"reopening", s.reopen},
		{"purge of a part", func() { s.purge(); s.commit(); s.checkpoint() }},
		{"purge by subject", s.purges},
		{"purge of all", s.reset},
		{"restore", s.restore},
		{"after the restore", func() { s.commits(3, 20); s.checkpoint() }},
		{"removal", s.remove},
	} {
		step.do()
		s.checkReader()
		c.mu.Lock()
		crashes := c.crashes
		c.crashes = nil
		c.mu.Unlock()
		if len(crashes) == 0 && step.name != "image" {
			t.Errorf("%s: nothing was written", step.name)
		}
		for i := len(crashes) - 1; i >= 0; i -= oneIn {
			crash := crashes[i]
			crash.op = step.name + ": " + crash.op
			checkCrash(t, crash, s.history[:s.m.applied+1], rand.New(rand.NewPCG(4, uint64(i))), s.subjects)
			checked++
		}
	}
	s.must(s.db.Close())
	t.Logf("%d crashes", checked)
}

func (s *crashSteps) open() {
	var err error
	s.s, err = s.db.Store(1, 2)
	s.must(err)
}

// commit ends an entry.
func (s *crashSteps) commit() {
	s.m.applied++
	s.history[s.m.applied] = s.m.clone() // before the Commit, as a crash may interrupt it
	s.must(s.s.Commit(s.m.applied))
}

func (s *crashSteps) commits(n, msgs int) {
	for range n {
		for range msgs {
			s.append()
		}
		s.key()
		s.commit()
	}
}

func (s *crashSteps) checkpoint() {
	applied, err := s.db.Checkpoint()
	s.must(err)
	s.c.checkpointed(applied[s.s.id])
}

func (s *crashSteps) deletes() {
	for range 3 {
		for range 20 {
			s.delete()
		}
		s.commit()
	}
}

func (s *crashSteps) erase() {
	for range 3 {
		seq := s.m.msgs[s.rng.IntN(len(s.m.msgs))].Seq
		_, ok, err := s.s.Delete(seq, true)
		s.must(err)
		if !ok || !s.m.delete(seq) {
			s.t.Fatalf("message %d is not there", seq)
		}
	}
	s.commit()
	s.checkpoint()
}

// seal completes two chunks.
func (s *crashSteps) seal() {
	for range 2 {
		s.m.last += chunkSize
		s.s.SetLast(s.m.last, 0)
		s.commits(3, 10)
	}
}

func (s *crashSteps) flush() {
	done, err := pebbleOf(s.db).AsyncFlush()
	s.must(err)
	<-done
}

func (s *crashSteps) snapshot() {
	var b bytes.Buffer
	i, err := s.s.Snapshot()
	s.must(err)
	_, err = i.WriteTo(&b)
	s.must(err)
	s.must(i.Close())
	s.image, s.imaged = b.Bytes(), s.m.clone()
}

func (s *crashSteps) reopen() {
	s.must(s.db.Close())
	s.c.checkpointed(s.m.applied)
	s.db = openTest(s.t, s.fs)
	s.open()
	s.commits(2, 10)
}

// purges purges by subject, covering messages whose index is in memory and messages whose index is
// flushed.
func (s *crashSteps) purges() {
	for range 4 {
		s.commits(3, 25)
		s.flush()
		s.purgeMatching()
		s.append()
		s.commit()
	}
	s.checkpoint()
}

// reset purges all messages. There are so many that the store resets itself in one step.
func (s *crashSteps) reset() {
	s.commits(2, int(s.db.resetFrom))
	s.purgeAll()
	s.commits(2, 10)
	s.checkpoint()
}

func (s *crashSteps) purgeAll() {
	n, done, err := s.s.Purge(s.m.last+1, 1)
	s.must(err)
	if !done || int(n) != len(s.m.msgs) {
		s.t.Fatalf("%d of %d messages purged, done %v", n, len(s.m.msgs), done)
	}
	s.m.msgs = nil
}

// restore restores the snapshot. The following entries use indexes that no earlier entry had.
func (s *crashSteps) restore() {
	s.checkpoint()
	s.c.checkpointed(s.imaged.applied)
	s.must(s.s.Restore(bytes.NewReader(s.image)))
	s.m = s.imaged.clone()
	if got := s.s.Applied(); got != s.m.applied {
		s.t.Fatalf("restored to %d, not %d", got, s.m.applied)
	}
	s.m.applied = uint64(len(s.history)) / 2
	s.commits(1, 5)
}

func (s *crashSteps) remove() {
	s.c.checkpointed(0)
	s.must(s.db.Remove(1, 2))
	_, err := s.db.Checkpoint()
	s.must(err)
	s.m = newModel()
	s.m.applied = uint64(len(s.history)) - 10
	s.open()
	s.commits(2, 10)
	s.checkpoint()
}
