package runner

import (
	"cmp"
	"time"

	"weir/internal/state/msg"
)

// nextMessage reads the next message for the pull w into m. w is nil for the deliver subject. p is
// the state of the message, which is notPending for a first delivery.
func (r *Runner) nextMessage(w *request, m *msg.Message, now time.Time) (p pendingMsg, found outcome) {
	if !r.hasRoomForRetry() {
		return p, nothing
	}
	seq, otherwise := r.nextDue(w), nothing
	if w != nil && r.numDue() > 0 && r.workers != nil && r.judgesWorkers() {
		if r.getsNoRetries(w) {
			seq, otherwise = 0, notForPull
		} else if last := r.nextAlone(); last != 0 {
			switch ready, isEmptied := r.readyForAlone(w); {
			case ready:
				seq = last
			case isEmptied:
				return p, notForPull
			default:
				otherwise = notForPull
			}
		}
	}
	if withdrawn := r.nextWithdrawn(); withdrawn != 0 {
		seq = withdrawn
	} else if seq == 0 || !r.retryGoesFirst(seq) {
		if found = r.nextFirst(m, now); found != nothing {
			return p, found
		}
	}
	if seq == 0 {
		return p, otherwise
	}
	p, _ = r.pending.get(seq)
	return p, r.loadDue(seq, p, m)
}

// nextDue returns the next message in the state due that the pull w may get, or 0.
func (r *Runner) nextDue(w *request) uint64 {
	if r.keys == nil {
		return r.redeliver.first(&r.pending)
	}
	return cmp.Or(r.redeliver.first(&r.pending), r.keys.rule.nextDue(w))
}

// retryLead is by how many deliveries the retries of a job queue are ahead of its first deliveries.
// A few retries go first. At maxRetryLead the two kinds alternate, or jobs that keep failing could
// take all the workers' time.
type retryLead int8

const maxRetryLead = 8

func (l *retryLead) note(isRetry bool) {
	if isRetry {
		*l = min(*l+1, maxRetryLead)
	} else {
		*l = max(*l-1, 0)
	}
}

// retryGoesFirst reports whether a due message goes before the next first delivery.
func (r *Runner) retryGoesFirst(seq uint64) bool {
	if !r.isJobQueue {
		return true
	}
	p, _ := r.pending.get(seq)
	switch s := r.sharing; {
	case p.state == dueAlone:
		return !r.alone.wasLast
	case s == nil:
		return r.retryLead < maxRetryLead
	case len(s.fresh) > 0 && s.fresh[0].q == s.again[0].q:
		return s.fresh[0].q.share.retryLead < maxRetryLead
	default:
		return len(s.fresh) == 0 || !s.fresh[0].before(s.again[0].standing)
	}
}

// noteChoice is called when the message of nextMessage is delivered, with its state before.
func (r *Runner) noteChoice(seq uint64, was *pendingMsg) {
	r.retryLead.note(was.state != notPending)
	switch was.state {
	case notPending:
		r.alone.wasLast = false
		return
	case dueAlone:
		r.alone.wasLast, r.alone.emptied = true, nil
		r.pulls.round++ // the worker that was being emptied may get messages again
	}
	if r.keys != nil {
		r.keys.rule.repeated(seq)
	}
}
