package runner

import (
	"slices"
	"time"

	"weir/internal/state/consumer"
)

// restSweep is a pass over all resting messages that makes them due earlier. There may be a
// million, so it takes as many turns and commits as it needs.
type restSweep struct {
	seqs    []uint64        // that are left
	before  []time.Duration // weir.retry_after before the update that has begun the sweep
	retried int
	// waiting are the callbacks of RetryNow. Without any, the sweep applies weir.retry_after.
	waiting []func(retried int, err error)
}

// maxSweepWaiting bounds restSweep.waiting.
const maxSweepWaiting = 64

// RetryNow makes a resting message due, or all of them if seq is 0. done is called with their
// number once that is part of the replicated state, or with ErrBusy. RetryNow returns false if the
// runner is ending.
func (r *Runner) RetryNow(seq uint64, done func(retried int, err error)) bool {
	return r.offer(func(r *Runner) {
		switch s := r.sweep; {
		case !r.env.Live() || r.isDrained(r.now) || r.deltas.uncommitted >= maxUncommittedTouches,
			len(r.deltas.onCommit) >= maxAwaited, s != nil && len(s.waiting) >= maxSweepWaiting:
			done(0, ErrBusy)
		case seq != 0:
			r.reportRetried(r.endRestAt(seq, r.wall.UnixNano()), done)
		case s != nil && len(s.waiting) > 0:
			s.waiting = append(s.waiting, done)
		default:
			r.startSweep()
			r.sweep.waiting = append(r.sweep.waiting, done)
		}
	})
}

func (r *Runner) reportRetried(n int, done func(int, error)) {
	r.deltas.whenCommitted(commitAction{do: func(*Runner) { done(n, nil) }, abort: func() { done(0, ErrBusy) }})
}

// abortRequests answers the callers of RetryNow that still wait when the runner ends.
func (r *Runner) abortRequests() {
	if r.sweep != nil {
		for _, done := range r.sweep.waiting {
			done(0, ErrBusy)
		}
	}
	for _, a := range r.deltas.onCommit {
		if a.abort != nil {
			a.abort()
		}
	}
}

// shortenRests applies weir.retry_after to the messages that rest by the times before an update.
func (r *Runner) shortenRests(before []time.Duration) {
	if r.retries() && len(before) > 0 && !slices.Equal(before, r.jobs.RetryAfter) && (r.sweep == nil || len(r.sweep.waiting) == 0) {
		r.startSweep()
		r.sweep.before = before
	}
}

func (r *Runner) startSweep() {
	r.sweep = &restSweep{seqs: make([]uint64, 0, r.pending.count[resting])}
	for seq, p := range r.pending.all() {
		if p.isDelayed() {
			r.sweep.seqs = append(r.sweep.seqs, seq)
		}
	}
}

// sweepOn continues the sweep. It reports whether it has more to do at once. It leaves half of the
// uncommitted operations to deliveries, and a commit starts its next turn.
func (r *Runner) sweepOn() (more bool) {
	if r.deltas.uncommitted >= maxUncommittedOps/2 {
		return false
	}
	s := r.sweep
	n := min(len(s.seqs), maxDeltaOps)
	for _, seq := range s.seqs[:n] {
		if len(s.waiting) > 0 {
			s.retried += r.endRestAt(seq, r.wall.UnixNano())
		} else if p, _ := r.pending.get(seq); p.state == resting && r.retries() && p.deadline != ownTime(p.deadline) {
			r.endRestAt(seq, r.retryTime(seq, p, r.failedAt(seq, p)))
		}
	}
	s.seqs = s.seqs[n:]
	if len(s.seqs) > 0 {
		return true
	}
	r.sweep = nil
	for _, done := range s.waiting {
		r.reportRetried(s.retried, done)
	}
	return false
}

// failedAt returns when the last delivery of a message has failed, or now if that is not recorded.
func (r *Runner) failedAt(seq uint64, p pendingMsg) int64 {
	at := r.wall.UnixNano()
	r.env.View(r.id.ID, func(c *consumer.Consumer) {
		if list := c.AttemptsOf(seq); len(list) > 0 && list[len(list)-1].Delivery == p.deliveries {
			at = min(at, list[len(list)-1].Time)
		}
	})
	return at
}

// endRestAt lets the rest of a message end at a time, if that is earlier and a retry follows. It
// returns how many retries it has brought forward.
func (r *Runner) endRestAt(seq uint64, at int64) int {
	p, _ := r.pending.get(seq)
	if !p.isDelayed() || at >= p.deadline || r.hasNoRetry(seq, p) {
		return 0
	}
	r.recordRest(seq, p, at)
	if at > r.wall.UnixNano() {
		r.change(seq, p, p.in(resting, at))
	} else {
		r.change(seq, p, p.asDue())
	}
	return 1
}
