package runner

import (
	"slices"

	"weir/internal/state/consumer"
	"weir/internal/state/msg"
)

// A worker that has gone back for a wider filter meets jobs that are not undelivered: State.Taken.
// Every search for undelivered messages leaves them out.

func (r *Runner) isTaken(seq uint64) bool {
	if seq > r.lastTaken() {
		return false
	}
	_, is := slices.BinarySearch(r.state.Taken, seq)
	return is
}

// lastTaken returns the highest sequence of State.Taken, or 0.
func (r *Runner) lastTaken() uint64 {
	if n := len(r.state.Taken); n > 0 {
		return r.state.Taken[n-1]
	}
	return 0
}

// readNext reads the next message that was never delivered. All of m, including its subject, is
// valid only until the next read.
func (r *Runner) readNext(m *msg.Message) (ok bool, err error) {
	var passed uint64
	for ok, err = r.readMatching(m); ok && r.isTaken(m.Seq); ok, err = r.readMatching(m) {
		passed = m.Seq
		r.next = passed + 1
	}
	if passed != 0 {
		r.deltas.recordAs(shared, func(o *consumer.Ops) { o.Skip(passed) })
	}
	return ok, err
}

// mayHaveDelivered reports whether an ack of a message can stem from a recorded delivery. That
// includes the deleted messages ahead of a consumer that has gone back.
func (r *Runner) mayHaveDelivered(seq uint64) bool {
	if seq <= r.state.Delivered.Stream || r.isTaken(seq) {
		return true
	}
	return seq <= r.state.Refiltered && !r.has(r.env.SlowStore, seq)
}
