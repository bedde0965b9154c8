package runner

import (
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/state/consumer"
)

// How a delivery has ended, for consumer.Attempt. A nak may be followed by its reason.
const (
	endedByNak        = consumer.EndedByNak
	endedByAckWait    = "ack_wait"
	endedByDisconnect = "disconnect"
)

// retries reports whether the consumer has weir.retry_after.
func (r *Runner) retries() bool { return len(r.jobs.RetryAfter) > 0 }

// fail ends a delivery that was not acknowledged, and lets the message wait for its retry. delay is
// the time that the client has asked for, or 0.
func (r *Runner) fail(seq uint64, p pendingMsg, how string, delay time.Duration) {
	r.recordAttempt(seq, p, how)
	now := r.wall.UnixNano()
	until := base.After(now, delay)
	isLast := r.isLastFailure(p, how)
	switch {
	case isLast && r.state.Options != nil:
		until = now // no retry follows. A plain consumer waits for the delay, as on nats-server.
	case delay > 0 && r.isJobQueue:
		until = ownTime(until)
	case r.retries():
		until = r.retryTime(seq, p, now)
	}
	// A runner that takes over finds out by itself that an ack wait has ended.
	if how != endedByAckWait || r.state.Options.HasJobs() {
		r.recordRest(seq, p, until)
	}
	next := p
	next.ending = endingOf(how)
	next.alone = p.alone && p.state.awaitsRetry() || r.mustRunAlone(p.deliveries, how)
	if r.retries() {
		next.to = nil // a million retries must not keep as many recipients
	}
	switch {
	case until > now:
		r.change(seq, p, next.in(resting, until))
	case isLast:
		r.exceed(seq, p)
	default:
		r.change(seq, p, next.asDue())
	}
}

// ownTime rounds up the end of a rest that a worker has asked for. Such a time is a whole
// microsecond, and one by weir.retry_after never is. So every runner can tell from the replicated
// time which rests a change of that option concerns.
func ownTime(at int64) int64 { return base.After(at, time.Microsecond-1) / 1000 * 1000 }

// retryTime returns when weir.retry_after makes a message due whose delivery has failed at a time.
func (r *Runner) retryTime(seq uint64, p pendingMsg, failed int64) int64 {
	at := failed + int64(retryDelay(r.jobs.RetryAfter, seq, p.deliveries))
	if at > failed && at == ownTime(at) {
		at++
	}
	return at
}

// retryDelay returns how long a message waits after so many deliveries have failed. It adds up to a
// tenth, by a hash, so that messages that fail together do not return together.
func retryDelay(after []time.Duration, seq uint64, deliveries uint32) time.Duration {
	d := after[min(int(deliveries), len(after))-1]
	h := (seq<<8 + uint64(deliveries)) * 0x9E3779B97F4A7C15
	h = (h ^ h>>32) * 0xD6E8FEB86659FD93
	return d + time.Duration(float64(d/10)*float64(h>>40)/(1<<24))
}

// recordRest replicates when a message is due again. p is its state before. Only the first record
// for a delivery is sure to be made, because a client can cause any number of further ones.
func (r *Runner) recordRest(seq uint64, p pendingMsg, until int64) {
	switch {
	case !r.state.Options.HasJobs():
		r.deltas.recordTouch(seq, until-int64(r.ackWait(uint64(p.deliveries))))
	case !p.state.awaitsRetry() || r.deltas.uncommitted < maxUncommittedTouches:
		r.deltas.recordAs(shared, func(o *consumer.Ops) { o.Rest(seq, until) })
	}
}

// maxPendingForAttempts is the number of pending messages beyond which a job queue without dead
// letters keeps only naks with reasons. Each message with attempts costs a key in the store.
const maxPendingForAttempts = 10_000

// recordAttempt replicates how a delivery has ended. A plain consumer keeps only naks with reasons.
func (r *Runner) recordAttempt(seq uint64, p pendingMsg, how string) {
	if r.sendsLetters() && (r.isLastFailure(p, how) || strings.HasPrefix(how, reasonTerminated)) {
		r.rememberGivingUp().noteReason(how)
	}
	isShown := strings.HasPrefix(how, endedByNak+":") || r.isJobQueue && r.pending.len() <= maxPendingForAttempts
	if !r.sendsLetters() && !isShown || p.state.awaitsRetry() {
		return
	}
	a := consumer.Attempt{Delivery: p.deliveries, Time: r.wall.UnixNano(), Ended: how}
	if x := p.worker(); x != nil {
		a.Client = x.name
	}
	r.deltas.recordAs(shared, func(o *consumer.Ops) { o.Failed(seq, a) })
}

// ackRoom returns how many more messages may be delivered for the first time, or -1 if there is no
// limit.
func (r *Runner) ackRoom() int {
	if !r.takesAcks || r.cfg.MaxAckPending <= 0 {
		return -1
	}
	return max(r.cfg.MaxAckPending-r.numAckPending(), 0)
}

// numAckPending returns how many pending messages count for max_ack_pending.
func (r *Runner) numAckPending() int {
	if !r.retries() {
		return r.pending.len()
	}
	return r.pending.len() - min(r.numAside(), r.maxRetries)
}

// numAside counts the messages that wait for a retry or for their dead letter. Neither may hold up
// other jobs, and dead letters wait for as long as their stream is full.
func (r *Runner) numAside() int { return r.pending.numRetries() + r.pending.count[givenUp] }

// hasRoomForRetry reports whether max_ack_pending allows a redelivery. The retries beyond
// maxRetries do not count here, or none of them could ever be delivered.
func (r *Runner) hasRoomForRetry() bool {
	return !r.retries() || r.cfg.MaxAckPending <= 0 || r.pending.len()-r.numAside() < r.cfg.MaxAckPending
}
