package runner

import (
	"time"

	"weir/internal/base"
	"weir/internal/state/consumer"
)

// A nak with "count": false puts a job off: it rests as after any nak, but its next delivery has
// the same number. So that number no longer tells which delivery an answer is for, and the consumer
// sequence decides.

// mayPutOff reports whether a nak can take back the attempt of a message. It cannot once the
// delivery has failed, as by the end of its ack wait.
func (r *Runner) mayPutOff(p pendingMsg) bool {
	return r.isJobQueue && p.state == inFlight && r.env.SafeQueue.Load()
}

// isPutOffFor reports whether the delivery that a client answers is over, for a message that was
// put off.
func (p *pendingMsg) isPutOffFor(a *Ack) bool {
	return p.uncounted || (p.wasPutOff && a.Consumer < p.delivery)
}

// putOff ends a delivery without counting it. Without a delay the message is due at once.
func (r *Runner) putOff(seq uint64, p pendingMsg, reason string, delay time.Duration) {
	next := p
	next.uncounted, next.wasPutOff, next.ending = true, true, handedBack
	until := r.wall.UnixNano()
	if delay > 0 {
		until = ownTime(base.After(until, delay))
	}
	r.deltas.recordAs(shared, func(o *consumer.Ops) {
		o.PutOff(seq, p.delivery, true)
		o.Rest(seq, until)
	})
	r.recordAttempt(seq, next, withReason(consumer.EndedByPutOff, reason))
	if r.retries() {
		next.to = nil // as in fail
	}
	if delay > 0 {
		r.change(seq, p, next.in(resting, until))
	} else {
		r.change(seq, p, next.asDue())
	}
}
