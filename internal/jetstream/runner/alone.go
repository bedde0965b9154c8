package runner

import "time"

// # Last attempts that run alone
//
// A job that kills its worker, or makes it hang, also fails the jobs beside it. They are retried
// together, and would be given up together. So if the last attempt but one got no answer, the last
// one goes to a worker that has no other job, and that gets none meanwhile. In a declared queue, a
// spare run (spare.go) counts as a last attempt.
//
// No worker of a busy pool is ever idle, so one at a time is emptied: it gets no jobs until it has
// finished those that it has. If it only reports progress for a whole ack wait, it gets the last
// attempt beside them. Jobs that have run for so long are hardly the cause, and may run for hours.

// lastAttempts has the messages in the state dueAlone.
type lastAttempts struct {
	dueQueue
	// wasLast means that no message was delivered for the first time since the last of these.
	wasLast bool
	// emptied is the worker that gets no jobs. It has had so many messages since an elapsed time.
	emptied  *worker
	messages int
	since    time.Duration
}

// aloneSearch is how many last attempts are searched for one whose key or tenant may be served.
const aloneSearch = 256

// mustRunAlone reports whether a message's next delivery runs alone, after one has ended in some
// way. Without a limit for workers, ack waits also end for hundreds of jobs that were only fetched.
func (r *Runner) mustRunAlone(failed uint32, how string) bool {
	switch isLimited := r.cfg.MaxDeliver > 0; {
	case !r.hasSpareRuns():
	case failed < sharedRuns:
		return false
	case isLimited && int(failed) >= r.cfg.MaxDeliver:
		return how == endedByDisconnect || how == endedByAckWait
	}
	unanswered := how == endedByDisconnect || how == endedByAckWait && r.jobs.WorkerInFlight > 0
	return unanswered && r.isJobQueue && r.pushing == nil && int(failed)+1 == r.cfg.MaxDeliver
}

// nextAlone returns the next last attempt that may be delivered, or 0.
func (r *Runner) nextAlone() uint64 {
	q := &r.alone
	if q.first(&r.pending) == 0 {
		q.emptied = nil
		return 0
	}
	for _, e := range q.list[:min(len(q.list), aloneSearch)] {
		if !q.isStale(e, &r.pending) && (r.keys == nil || r.keys.rule.allows(e.seq)) {
			return e.seq
		}
	}
	return 0
}

// readyForAlone reports whether the worker of a pull may get a last attempt now. If not, isEmptied
// says whether it gets no other message either.
func (r *Runner) readyForAlone(w *request) (ready, isEmptied bool) {
	x, q, wait := r.workers.byKey[w.workerKey()], &r.alone, r.ackWait(1)
	if x == nil || x.messages == 0 {
		return true, false
	}
	e := q.emptied
	if e == nil || e.messages == 0 || e != x && r.elapsed-q.since > 2*wait { // it may pull no more
		q.emptied, q.messages = x, 0
	}
	if q.emptied != x {
		return false, false
	}
	if q.messages != x.messages {
		q.messages, q.since = x.messages, r.elapsed
	}
	return r.elapsed-q.since >= wait && x.answeredAt > q.since, true
}
