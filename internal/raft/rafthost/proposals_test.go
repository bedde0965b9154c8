package rafthost

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
)

// someGroup is a fake group. It calls before, if set, at each proposal, and then returns the error
// refuses, which may be nil.
type someGroup struct {
	refuses error
	before  func()
	term    uint64
}

func (g *someGroup) ProposeInTerm([]byte) (uint64, error) {
	if g.before != nil {
		g.before()
	}
	return g.term, g.refuses
}

func noCommand(uint64) []byte { return nil }

// TestWaiterHearsOnce loses leadership while a command is being proposed and refused. The caller
// must get either the error or the call of done. With both, it would release the slot of another
// command.
func TestWaiterHearsOnce(t *testing.T) {
	w := NewProposals(base.SystemClock)
	heard := 0
	done := func(any, error) { heard++ }
	g := &someGroup{refuses: ErrNotLeader}
	if err := w.Start(g, noCommand, done); !errors.Is(err, ErrNotLeader) || !errors.Is(err, ErrNotTaken) || heard != 0 {
		t.Errorf("refused: %v, and heard %d times", err, heard)
	}
	g.before = w.FailAll
	if err := w.Start(g, noCommand, done); err != nil || heard != 1 {
		t.Errorf("lost and refused: %v, and heard %d times", err, heard)
	}
	if _, err := w.Propose(t.Context(), &someGroup{refuses: ErrNotLeader}, noCommand); !errors.Is(err, ErrNotLeader) || len(w.wait) != 0 {
		t.Errorf("%v, %d wait", err, len(w.wait))
	}
}

// TestWaiterLearnsWhatCameThrough checks that, when a new term starts, the waiters for commands of
// earlier terms get ErrNotTaken, so that they can propose again. The waiter of a command that was
// applied and is kept pending keeps waiting.
func TestWaiterLearnsWhatCameThrough(t *testing.T) {
	w := NewProposals(base.SystemClock)
	heard := map[string]error{}
	start := func(what string, term uint64) (seq uint64) {
		encode := func(n uint64) []byte { seq = n; return nil }
		if err := w.Start(&someGroup{term: term}, encode, func(_ any, err error) { heard[what] = err }); err != nil {
			t.Fatal(err)
		}
		return seq
	}
	start("lost", 1)
	w.KeepPending(start("goes on", 1))
	start("new", 2)
	w.TermStarted(2)
	if len(heard) != 1 || heard["lost"] != ErrNotTaken {
		t.Errorf("heard %v", heard)
	}
}

// TestTermEndsWhileProposing starts the next term before the proposing goroutine has noted the term
// of its command. The caller must still get ErrNotTaken, or its client would get no answer.
func TestTermEndsWhileProposing(t *testing.T) {
	w := NewProposals(base.SystemClock)
	g := &someGroup{term: 1, before: func() { w.TermStarted(2) }}
	err := w.Start(g, noCommand, func(_ any, err error) { t.Errorf("done was called with %v", err) })
	if !errors.Is(err, ErrNotTaken) || len(w.wait) != 0 {
		t.Errorf("%v, %d wait", err, len(w.wait))
	}
}

// TestWaitersOfLostLeader checks that, if no new leader appears, the waiters of a lost leadership
// fail after a while. The waiter of a command that was applied and is kept pending keeps waiting.
func TestWaitersOfLostLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := NewProposals(base.SystemClock)
		ended := 0
		count := func(_ any, err error) {
			ended++
			if err != ErrLostLeadership {
				t.Error(err)
			}
		}
		w.Await(count)
		w.KeepPending(w.Await(count))
		w.LeadershipLost()
		w.LeadershipLost()
		time.Sleep(lossPatience / 2)
		next := w.Await(func(any, error) { t.Error("one of the next term was ended") })
		time.Sleep(lossPatience)
		synctest.Wait()
		if ended != 1 {
			t.Fatalf("%d ended", ended)
		}
		if w.take(next) == nil || w.take(next) != nil {
			t.Fatal("a waiter was not taken once")
		}
		w.FailAll()
		if ended != 2 || len(w.wait) != 0 {
			t.Fatalf("%d ended, %d wait", ended, len(w.wait))
		}
	})
}
