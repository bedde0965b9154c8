package runner

import (
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// minInterval is the shortest ack wait, heartbeat interval or inactive threshold that a runner
// uses. Clients choose these times, and a nanosecond would keep a worker busy with one consumer.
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
		return never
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
	for _, seq := range r.pending.order[r.pending.head:] {
		if p, ok := r.pending.get(seq); ok && p.deadline > 0 && !(p.resting && r.state.Options.HasJobs()) {
			p.deadline = r.deadlineAt(seq, p.deadline+int64(r.ackWait(uint64(p.deliveries))-ackWait(before, uint64(p.deliveries))))
			r.pending.set(seq, p)
		}
	}
}

// repeatPending makes all pending messages due for redelivery. MQTT requires that a returning
// client gets its unacknowledged messages at once, before any others. The client's server also
// requests this, by a nak without a message. Watching the interest is not enough: the old
// connection's subscription may end after the new one has begun, and messages that were sent to the
// old connection meanwhile are lost.
func (r *Runner) repeatPending() {
	for _, seq := range r.pending.order[r.pending.head:] {
		if p, ok := r.pending.get(seq); ok && p.deadline >= 0 && !(p.resting && r.retries()) {
			r.due(seq, p)
		}
	}
	// Sort the queue, because it may already have had messages that the client's server gave back.
	r.sortRedeliver()
}

// expireAckWaits fails the deliveries whose ack wait is over, and queues the retries that are due.
func (r *Runner) expireAckWaits(now time.Time) {
	for {
		seq, ok := r.pending.popDue(now.UnixNano())
		if !ok {
			return
		}
		p, ok := r.pending.get(seq)
		if !ok {
			continue
		}
		if left := r.buffers.left(seq, r.ackWait(uint64(p.deliveries)), r.elapsed); left > 0 {
			p.deadline = base.After(now.UnixNano(), left)
			r.pending.set(seq, p)
			continue
		}
		r.noteWorkEnds(p)
		switch x := r.workers.holder(seq); {
		case p.resting:
			r.due(seq, p)
		case x != nil && x.endedAt != 0 && r.jobs.WatchesClients:
			r.fail(seq, p, endedByDisconnect, 0)
		default:
			r.fail(seq, p, endedByAckWait, 0)
		}
	}
}

// due puts a pending message into the redeliver queue, unless it has reached max_deliver.
func (r *Runner) due(seq uint64, p pendingMsg) {
	if r.isLastDelivery(p) {
		r.exceed(seq, p)
		return
	}
	if p.deadline != 0 {
		r.enqueue(seq, p)
	}
}

// enqueue makes a message due.
func (r *Runner) enqueue(seq uint64, p pendingMsg) {
	r.turns++
	p.deadline, p.turn, p.resting = 0, r.turns, true
	r.pending.set(seq, p)
	if r.note(seq, due) {
		return
	}
	if len(r.redeliver) > 2*r.pending.len()+slack {
		r.compactRedeliver()
	}
	r.redeliver = append(r.redeliver, place{seq, p.turn})
}

// note tells the parts that follow the pending messages of a message's new state. It returns false
// if the message has no key.
func (r *Runner) note(seq uint64, s heldState) bool {
	if s != withClient {
		r.buffers.remove(seq)
		r.workers.remove(seq)
	}
	return r.keys != nil && r.keys.rule.note(seq, s)
}

// forget removes a message from the pending messages, and frees its key.
func (r *Runner) forget(seq uint64, p pendingMsg) {
	r.pending.remove(seq, p)
	r.buffers.remove(seq)
	r.workers.remove(seq)
	if r.hasLetters {
		r.ended.Set(seq, struct{}{}, r.now)
	}
	if r.keys != nil {
		r.keys.rule.settle(seq)
	}
}

// place is an entry of the redeliver queue. The entry becomes stale if its message gets more time
// while it is queued. The message then gets a new entry when it is due again.
type place struct {
	seq  uint64
	turn uint32
}

func (p *pendingMsg) isQueuedAt(at place) bool { return p.deadline == 0 && p.turn == at.turn }

// exceed gives up a message that has reached max_deliver without an ack.
func (r *Runner) exceed(seq uint64, p pendingMsg) {
	if r.sendsLetters() {
		r.giveUp(seq, p, reasonMaxDeliver)
	} else {
		r.forget(seq, p)
		r.deltas.recordGone(seq)
	}
	r.env.Counts.GivenUp.Add(1)
	r.totals.GivenUp++
	r.env.Advise(r.id, Event{Kind: EventMaxDeliveries, Stream: seq, Consumer: p.consumer, Deliveries: uint64(p.deliveries)})
}

// compactRedeliver drops stale entries.
func (r *Runner) compactRedeliver() {
	kept := r.redeliver[:0:0]
	for _, at := range r.redeliver {
		if p, ok := r.pending.get(at.seq); ok && p.isQueuedAt(at) {
			kept = append(kept, at)
		}
	}
	r.redeliver = kept
}

// nextRedelivery returns the first message that is due again.
func (r *Runner) nextRedelivery() (seq uint64, p pendingMsg, ok bool) {
	for len(r.redeliver) > 0 {
		seq = r.redeliver[0].seq
		p, ok = r.pending.get(seq)
		if !ok || !p.isQueuedAt(r.redeliver[0]) {
			r.dropDue()
			continue
		}
		// max_deliver may have been lowered since the message was queued.
		if r.isLastDelivery(p) {
			r.dropDue()
			r.exceed(seq, p)
			continue
		}
		return seq, p, true
	}
	r.redeliver = nil
	return 0, pendingMsg{}, false
}

// numDue returns how many messages are due for redelivery. Stale entries can make it a little too
// high.
func (r *Runner) numDue() int {
	n := len(r.redeliver)
	if r.keys != nil {
		n += r.keys.rule.numDue()
	}
	return n
}

func (r *Runner) dropDue() { r.redeliver = r.redeliver[1:] }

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
	r.pending.removeTo(first-1, func(seq uint64, p pendingMsg) {
		r.workers.remove(seq)
		if !r.keepForLetter(seq, p) {
			r.lose(seq, p)
		}
	})
}

// lose notes that a message left the stream before it was acknowledged, and publishes the advisory.
func (r *Runner) lose(seq uint64, p pendingMsg) {
	if p.deadline == givenUp {
		return
	}
	r.noteWorkEnds(p)
	r.deltas.recordGone(seq)
	r.adviseDeleted(seq, p)
}

func (r *Runner) adviseDeleted(seq uint64, p pendingMsg) {
	r.env.Advise(r.id, Event{
		Kind: EventTerminated, Stream: seq, Consumer: p.consumer, Deliveries: uint64(p.deliveries), Reason: "Unacknowledged message was deleted",
	})
}
