package runner

import (
	"slices"
	"time"

	"weir/internal/protocol/api"
)

// minInterval is the shortest ack wait, heartbeat interval or inactive threshold that a runner
// uses. Clients choose these times, and a nanosecond would keep an executor busy with one consumer.
const minInterval = time.Millisecond

// ackWait returns the ack wait of a message that has been delivered the given number of times.
func (r *Runner) ackWait(deliveries uint64) time.Duration { return ackWait(r.cfg, deliveries) }

func ackWait(cfg *api.ConsumerConfig, deliveries uint64) time.Duration {
	wait := cfg.AckWait
	if n := len(cfg.BackOff); n > 0 {
		wait = cfg.BackOff[min(max(int(deliveries), 1), n)-1]
	}
	return max(wait, minInterval)
}

// deadline returns when the ack wait ends for a message that was sent at the time sent and has been
// delivered the given number of times. With flow control acks there is no deadline: messages are
// redelivered only after a reset.
func (r *Runner) deadline(sent int64, deliveries uint64) int64 {
	if r.cfg.AckPolicy == api.AckFlowControl {
		return 0
	}
	return sent + int64(r.ackWait(deliveries))
}

// reconsiderPending applies a changed configuration to the pending messages. If the deliver subject
// has changed, they are due at once, because no client listens on the old subject any more.
// Otherwise each deadline moves by the change of the ack wait.
func (r *Runner) reconsiderPending(before *api.ConsumerConfig) {
	if before.DeliverSubject != r.cfg.DeliverSubject {
		r.repeatPending()
		return
	}
	if before.AckWait == r.cfg.AckWait && slices.Equal(before.BackOff, r.cfg.BackOff) {
		return
	}
	for seq, p := range r.pending.all() {
		at := p.deadline + int64(r.ackWait(uint64(p.deliveries))-ackWait(before, uint64(p.deliveries)))
		next := p
		switch {
		case p.deadline == 0:
			continue
		case p.state == inFlight:
			next = r.inFlightUntil(p, max(at, 1))
		case !r.state.Options.HasJobs():
			next = p.in(resting, max(at, 1))
		}
		next.postdated, next.adopted, next.fixed = p.postdated, p.adopted, p.fixed
		r.change(seq, p, next)
	}
}

// repeatPending makes all pending messages due for redelivery. MQTT requires that a returning
// client gets its unacknowledged messages at once, before any others. The client's server also
// requests this, by a nak without a message. Watching the interest is not enough: the old
// connection's subscription may end after the new one has begun, and messages that were sent to the
// old connection meanwhile are lost.
func (r *Runner) repeatPending() {
	for seq, p := range r.pending.all() {
		if p.deadline != 0 && !(p.state == resting && r.retries()) {
			r.makeDue(seq, p)
		}
	}
	// Sort the queue, because it may already have had messages that the client's server gave back.
	r.redeliver.sort()
}

// expireAckWaits fails the deliveries whose ack wait is over, and queues the retries that are due.
func (r *Runner) expireAckWaits() {
	for {
		seq, ok := r.pending.popDue(r.wall.UnixNano())
		if !ok {
			return
		}
		p, _ := r.pending.get(seq)
		if r.extendInBuffer(seq, p) {
			continue
		}
		r.noteWorkEnds(p)
		switch x := p.worker(); {
		case p.state == resting:
			r.makeDue(seq, p)
		case x != nil && x.endedAt != 0 && r.jobs.WatchesClients:
			r.fail(seq, p, endedByDisconnect, 0)
		default:
			r.noteSilence(p)
			r.noteCopy(p)
			r.fail(seq, p, endedByAckWait, 0)
		}
	}
}

// makeDue lets a message wait for a client, unless it has reached max_deliver.
func (r *Runner) makeDue(seq uint64, p pendingMsg) {
	if r.hasNoRetry(seq, p) {
		r.exceed(seq, p)
	} else {
		r.change(seq, p, p.asDue())
	}
}

// exceed gives up a message that has reached max_deliver without an ack.
func (r *Runner) exceed(seq uint64, p pendingMsg) {
	if r.sendsLetters() {
		r.giveUp(seq, p, reasonMaxDeliver)
	} else {
		r.forget(seq, p)
		r.deltas.recordGone(seq)
		r.rememberGivingUp().exceeded.Set(seq, struct{}{}, r.now)
	}
	r.env.Counts.GivenUp.Add(1)
	r.totals.GivenUp++
	r.env.Advise(r.id, Event{Kind: EventMaxDeliveries, Stream: seq, Consumer: p.consumer, Deliveries: uint64(p.deliveries)})
}

// numDue returns how many messages are due for redelivery.
func (r *Runner) numDue() int { return r.pending.count[due] + r.pending.count[dueAlone] }

// dropGone drops the pending messages before the stream's first sequence, because they need no ack
// any more. The replicated state may have dropped them already. A consumer with keys is told
// of each message that it loses.
func (r *Runner) dropGone() {
	if r.pending.len() == 0 || r.keys != nil {
		return
	}
	first := r.env.Store.State().FirstSeq
	if first == 0 {
		return
	}
	r.pending.passTo(first-1, r.dropMissing)
}

// lose ends a message that left the stream before it was acknowledged, and publishes the advisory.
func (r *Runner) lose(seq uint64, p pendingMsg) {
	r.forget(seq, p)
	if p.state == givenUp {
		return
	}
	r.noteWorkEnds(p)
	r.deltas.recordGone(seq)
	r.adviseDeleted(seq, p)
	r.awaitDeleted(seq, p)
}

func (r *Runner) adviseDeleted(seq uint64, p pendingMsg) {
	r.env.Advise(r.id, Deleted(seq, p.consumer, uint64(p.deliveries)))
}

// Deleted returns the event of a message that has left the stream before it was acknowledged.
func Deleted(seq, consumerSeq, deliveries uint64) Event {
	return Event{Kind: EventTerminated, Stream: seq, Consumer: consumerSeq, Deliveries: deliveries, Reason: "Unacknowledged message was deleted"}
}
