package runner

import "time"

// nextWake is when the runner needs a turn without an event.
func (r *Runner) nextWake(now time.Time) time.Time {
	var at time.Time
	sooner := func(t time.Time) {
		if !t.IsZero() && (at.IsZero() || t.Before(at)) {
			at = t
		}
	}
	if d := r.pending.nextDeadline(); d != 0 {
		sooner(r.toLocal(time.Unix(0, d)))
	}
	sooner(r.pulls.queue.wakeAt)
	if s := r.pushing; s != nil {
		sooner(s.checkAt)
		if s.bound && r.cfg.Heartbeat > 0 {
			sooner(s.beatAt)
		}
	}
	if r.pace.delays(now) {
		sooner(r.pace.until)
	}
	sooner(r.rateWake())
	sooner(r.pruneAt())
	sooner(r.skipAt())
	sooner(r.deltas.lazyAt)
	sooner(r.retryAt)
	sooner(r.reviewAt())
	sooner(r.doubtEndsAt())
	sooner(r.shrinkAt)
	sooner(r.deleted.wakeAt())
	if r.paused() {
		sooner(r.toLocal(r.pausedUntil))
	}
	if r.isDrained(now) {
		sooner(r.drainedUntil)
	}
	sooner(r.pin.expiresAt())
	sooner(r.inactiveAt())
	if !r.inCharge && !at.IsZero() && !at.After(now) {
		at = now.Add(readRetry) // overdue work must wait until the runner is in charge again
	}
	sooner(r.pulls.pollsEndAt)
	return at
}

// A consumer may lose its client together with a server: a server that is suspended while its
// clients stay connected, or the hub server of the client's leaf node. Such a client continues when
// the server is back or when its pull has expired, so the consumer waits for it.
const (
	// serverAbsence is how long such a consumer is kept after the loss of a server.
	serverAbsence = time.Minute
	// lostWithServer is how long after the loss a sign of use is still attributed to a lost client.
	// The pull of a lost client counts as use when it expires.
	lostWithServer = absence + time.Second
)

// inactiveAt returns when the consumer will have been unused for its inactive threshold, or zero if
// it cannot become inactive now. A pulled message counts as use until its ack wait ends.
func (r *Runner) inactiveAt() time.Time {
	if r.cfg.InactiveThreshold <= 0 || r.pushing.isBound() {
		return time.Time{}
	}
	since := r.active
	if since.Before(r.unusedSince) {
		since = r.unusedSince
	}
	at := since.Add(max(r.cfg.InactiveThreshold, minInterval))
	if lost := r.env.LastLoss(); !r.active.After(lost.Add(lostWithServer)) && at.Before(lost.Add(serverAbsence)) {
		at = lost.Add(serverAbsence)
	}
	if d := r.pending.nextDeadline(); r.pushing == nil && d != 0 {
		if end := r.toLocal(time.Unix(0, d)); end.After(at) {
			return end
		}
	}
	return at
}

// noteWorkEnds restarts the inactive threshold when a pulled message's ack wait ends. Until now a
// client may have worked on the message, which counts as use.
func (r *Runner) noteWorkEnds(p pendingMsg) {
	if r.pushing == nil && p.deadline > 0 {
		r.unusedSince = r.now
	}
}

// checkInactive asks the group to delete a consumer that has been unused for its inactive
// threshold. A waiting pull counts as use while its client is connected, and for one threshold
// after that.
func (r *Runner) checkInactive(now time.Time) {
	at := r.inactiveAt()
	if at.IsZero() || now.Before(at) {
		return
	}
	// Restart the threshold, so that the request is repeated if it is lost.
	r.unusedSince = now
	if !r.inCharge || len(r.holds) > 0 || r.numGated > 0 {
		return // clients may use the consumer at another node, or wait for a commit
	}
	r.pulls.queue.keep(func(w *request) bool { return !r.pulls.goneFor(w, r.cfg.InactiveThreshold) })
	if r.pulls.queue.len() == 0 {
		r.env.Expire(r.id)
	}
}
