package runner

import (
	"time"

	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// unread tracks the messages of the stream that the consumer has never delivered.
type unread struct {
	store  Store
	filter subject.Filter
	next   uint64 // the stream sequence at which the search for such messages continues
	// lastsTo is State.LastPerSubject, or 0 if that bound excludes no message.
	lastsTo uint64
	lasts   lastPerSubject
	ahead   run
	// awaitsStore means that the runner needs a fetch or a turn on a searcher, and onSearcher that
	// it has such a turn; see search.go.
	awaitsStore, onSearcher bool
	fetch                   func() // set by the turn that needs it
}

// run has the next matching messages, which were read together, and the number of all later ones.
// It is valid only during one turn, because the messages are in the turn's scratch memory. A
// change of the store after the run was read starts another turn.
type run struct {
	known bool
	// msgs are the matching messages from the sequence from up to, but not including, end. left
	// counts the matching messages from end on.
	from, end uint64
	msgs      []msg.Message
	left      uint64
}

// moveTo drops the messages before a sequence. It returns false if the run does not tell how many
// messages match from there on.
func (a *run) moveTo(from uint64) bool {
	if !a.known || from < a.from || from > a.end && a.left > 0 {
		return false
	}
	for a.from = from; len(a.msgs) > 0 && a.msgs[0].Seq < from; {
		a.msgs = a.msgs[1:]
	}
	return true
}

func newUnread(store Store, st *State) unread {
	u := unread{store: store, next: st.Delivered.Stream + 1}
	if u.next <= st.LastPerSubject && !store.State().HasOnePerSubject() {
		u.lastsTo = st.LastPerSubject
	}
	return u
}

// readMatching is readNext without regard to State.Taken.
func (r *Runner) readMatching(m *msg.Message) (bool, error) {
	s, a := r.scratch, &r.ahead
	for r.next <= r.lastsTo {
		if ok, err := r.nextLast(m, s.buf); ok || err != nil {
			return ok, err
		}
	}
	if !a.moveTo(r.next) || len(a.msgs) == 0 && a.left > 0 {
		*a = run{}
		msgs, left, err := r.store.ReadRun(r.next, r.filter, s.runMsgs[:0:r.runLength()], s.runBuf)
		if err != nil {
			return false, err
		}
		*a = run{known: true, from: r.next, end: r.next, msgs: msgs, left: left}
		if len(msgs) > 0 {
			a.end = msgs[len(msgs)-1].Seq + 1
		}
	}
	if len(a.msgs) == 0 {
		return false, nil
	}
	*m = a.msgs[0]
	return true, nil
}

// runLength returns how many messages this turn will probably deliver, and at least 1.
func (r *Runner) runLength() int {
	n := turnBudget
	if r.pushing == nil {
		n = r.pulls.queue.wantedUpTo(n)
	}
	if room := r.ackRoom(); room >= 0 {
		n = min(n, room)
	}
	if r.pace != nil || r.jobs.Rate.Interval > time.Millisecond {
		n = 1
	}
	return max(n, 1)
}

// pendingCount returns how many messages were never delivered. It returns 0 while the store cannot
// be read; the next read reports that error. The result is too low if the runner awaits its store.
func (r *Runner) pendingCount() uint64 {
	if r.awaitsStore {
		return 0
	}
	if r.keys != nil {
		return r.countFrom(r.next) + r.keys.waiting
	}
	bound := r.lastsTo
	if r.next > bound {
		return r.countFrom(r.next)
	}
	if err := r.trimLasts(); err != nil {
		r.mustAwait(err)
		return 0
	}
	return r.lasts.len() + r.countFrom(bound+1)
}

// countFrom returns how many messages match the filter from a sequence on. from must be after the
// bound of a last_per_subject start.
func (u *unread) countFrom(from uint64) uint64 {
	if !u.ahead.moveTo(from) {
		n, err := u.store.NumPending(from, u.filter)
		if err != nil {
			u.mustAwait(err)
			return 0
		}
		u.ahead = run{known: true, from: from, end: from, left: n}
	}
	return uint64(len(u.ahead.msgs)) + u.ahead.left
}

func (u *unread) tooManyBefore(seq uint64) bool {
	all, err := u.store.NumPending(u.next, u.filter)
	if err != nil {
		u.mustAwait(err)
		return true
	}
	behind, err := u.store.NumPending(seq+1, u.filter)
	u.mustAwait(err)
	return err != nil || all-behind > maxInherited
}
