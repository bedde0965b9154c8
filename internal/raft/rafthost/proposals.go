package rafthost

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"weir/internal/base"
)

// ErrNotTaken means that a command was not proposed, or is in no log. The caller may safely propose
// it again. Other servers match the error's text.
var ErrNotTaken = errors.New("the command was not taken")

// These errors mean that the result of a proposal is unknown. The command may still be applied.
var (
	ErrLostLeadership = errors.New("leadership was lost while the request was under way")
	errProposalTime   = errors.New("the group did not commit in time")
)

// Proposals passes the results of applied commands to the callers that proposed them on this node.
// Each command carries the proposer's replica id, and a request number that Proposals assigns.
type Proposals struct {
	clock base.Clock

	mu   sync.Mutex
	next uint64
	wait map[uint64]*waitingProposal
	term uint64 // of the latest call of TermStarted
}

// Done receives the result of a command, or an error. It is called once, and not under a lock.
type Done func(result any, err error)

type waitingProposal struct {
	done  Done
	since time.Time
	// applied means that the command was applied, and that a later entry will produce its result.
	applied bool
	// term is the term in which the command was proposed. It is 0 until it is known.
	term uint64
}

// isLostIn reports whether the command can no longer be applied once a term has started.
func (x *waitingProposal) isLostIn(term uint64) bool {
	return !x.applied && x.term > 0 && x.term < term
}

// Proposer is the part of Group that Proposals uses.
type Proposer interface {
	ProposeInTerm([]byte) (term uint64, err error)
}

// NewProposals returns the Proposals for a replica that is being opened.
func NewProposals(clock base.Clock) *Proposals {
	return &Proposals{clock: clock, next: FirstRequest(), wait: make(map[uint64]*waitingProposal)}
}

// FirstRequest returns the first request number for a replica that is being opened. The number is
// random, because commands from before a restart may still be applied, and the clock may have been
// set back.
func FirstRequest() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.LittleEndian.Uint64(b[:]) >> 2 // leaves room to grow
}

// Await registers done and returns the number for its command.
func (w *Proposals) Await(done Done) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	w.wait[w.next] = &waitingProposal{done: done, since: w.clock.Now()}
	return w.next
}

// take removes the waiter of a command; nil when there is none (any more).
func (w *Proposals) take(seq uint64) *waitingProposal {
	w.mu.Lock()
	defer w.mu.Unlock()
	x := w.wait[seq]
	delete(w.wait, seq)
	return x
}

// Answer hands the result of an applied command to its waiter.
func (w *Proposals) Answer(seq uint64, result any) {
	if x := w.take(seq); x != nil {
		x.done(result, nil)
	}
}

// KeepPending records that a command was applied, and that its result will come with a later
// command.
func (w *Proposals) KeepPending(seq uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if x := w.wait[seq]; x != nil {
		x.applied = true
	}
}

// lossPatience is how long after a loss of leadership the waiters may still learn whether their
// commands were applied. If it takes longer, there is no new leader.
const lossPatience = time.Second

// LeadershipLost is called when this replica has lost leadership. The outcome of the commands in
// flight becomes known when the group has a new leader. Waiters that have no outcome after
// lossPatience get ErrLostLeadership.
func (w *Proposals) LeadershipLost() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.wait) == 0 {
		return
	}
	// Commands that were applied and have no result yet continue under any leader.
	now := w.clock.Now()
	w.clock.AfterFunc(lossPatience, func() {
		w.end(ErrLostLeadership, func(x *waitingProposal) bool { return !x.applied && !x.since.After(now) })
	})
}

// TermStarted is called when an entry of a new term was applied and all earlier entries were
// answered. No command of an earlier term can follow, so their waiters get ErrNotTaken.
func (w *Proposals) TermStarted(term uint64) {
	w.mu.Lock()
	w.term = term
	w.mu.Unlock()
	w.end(ErrNotTaken, func(x *waitingProposal) bool { return x.isLostIn(term) })
}

// FailAll ends all waiters with ErrLostLeadership.
func (w *Proposals) FailAll() {
	w.end(ErrLostLeadership, func(*waitingProposal) bool { return true })
}

func (w *Proposals) end(err error, ends func(*waitingProposal) bool) {
	var ended []Done
	w.mu.Lock()
	for seq, x := range w.wait {
		if ends(x) {
			ended = append(ended, x.done)
			delete(w.wait, seq)
		}
	}
	w.mu.Unlock()
	for _, done := range ended {
		done(nil, err)
	}
}

// Start registers done, and proposes the command that encode returns for the request number. After
// an error, which is always ErrNotTaken, done is not called. If all waiters were failed in the
// meantime, done has been called, and Start returns nil.
func (w *Proposals) Start(g Proposer, encode func(seq uint64) []byte, done Done) error {
	_, err := w.start(g, encode, done)
	return err
}

func (w *Proposals) start(g Proposer, encode func(seq uint64) []byte, done Done) (seq uint64, err error) {
	seq = w.Await(done)
	term, err := g.ProposeInTerm(encode(seq))
	if err != nil {
		if w.take(seq) == nil {
			return seq, nil
		}
		return seq, fmt.Errorf("%w: %w", ErrNotTaken, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if x := w.wait[seq]; x != nil {
		x.term = term
		if x.isLostIn(w.term) { // TermStarted ran while x.term was not known
			delete(w.wait, seq)
			return seq, ErrNotTaken
		}
	}
	return seq, nil
}

// Propose is like Start, but waits for the result.
func (w *Proposals) Propose(ctx context.Context, g Proposer, encode func(seq uint64) []byte) (any, error) {
	type answer struct {
		result any
		err    error
	}
	ch := make(chan answer, 1)
	seq, err := w.start(g, encode, func(result any, err error) { ch <- answer{result, err} })
	if err != nil {
		return nil, err
	}
	select {
	case got := <-ch:
		return got.result, got.err
	case <-ctx.Done():
		w.take(seq)
		return nil, errors.Join(errProposalTime, ctx.Err())
	}
}
