package runner

import (
	"bytes"
	"errors"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
)

// A publish may acknowledge deliveries in the same step (package ackpublish). Until its outcome is
// known, the delivery is on hold: it is not redelivered, and acks of it wait.

// hold is a delivery that a publish holds.
type hold struct {
	by       consumer.Holder
	consumer uint64 // the consumer sequence of the delivery
	// acks are the acks that have arrived during the hold. They count if the publish is refused.
	acks []Ack
}

// maxAcksOnHold bounds the acks that wait for one delivery. Further ones are dropped.
const maxAcksOnHold = 16

// ErrBusy means that the runner cannot take a request now. The caller should try again soon.
var ErrBusy = errors.New("the consumer is busy at the moment")

// Hold puts the delivery that a names on hold for the publish by. done is called with nil once the
// hold is part of the replicated state, with an *apierr.Error if the delivery cannot be
// acknowledged, or with ErrBusy. A runner that is closed first does not call done. Hold may be
// repeated. It returns false if the runner is ending.
func (r *Runner) Hold(a Ack, by consumer.Holder, done func(error)) bool {
	return r.offer(func(r *Runner) {
		if err := r.takeHold(&a, by); err != nil {
			done(err)
			return
		}
		r.tally.NoteWait()
		r.deltas.afterCommit(func(r *Runner) { done(r.checkHold(a.Stream, by)) })
	})
}

// checkHold is called after a hold was committed. It returns an error if the replicated state did
// not accept the hold.
func (r *Runner) checkHold(seq uint64, by consumer.Holder) error {
	held := false
	r.env.View(r.id.ID, func(c *consumer.Consumer) {
		holder, ok := c.HolderOf(seq)
		held = ok && holder == by
	})
	// A deleted message stays pending while it blocks its key. It may be a job that was cancelled.
	if held && (r.order == nil || r.has(r.env.SlowStore, seq)) {
		return nil
	}
	r.settled(seq, by, false)
	return apierr.WeirAckLost("the message left its stream")
}

// takeHold records that a publish holds a delivery, or returns why it may not. The first result
// wins for as long as the message is pending, even after its ack wait, just as the first ack does.
// Otherwise a worker with a full buffer, which reaches each message only after its ack wait, could
// never store a result.
func (r *Runner) takeHold(a *Ack, by consumer.Holder) error {
	if !r.env.Live() || r.isDrained(r.now) {
		return ErrBusy
	}
	r.active = r.now
	last := r.pending.msgs[a.Stream]
	if a.Deliveries == 0 { // a request about a job names no delivery
		a.Deliveries = uint64(last.deliveries)
		a.Consumer = last.delivery
	}
	r.noteAnswer(a, &last)
	if r.cfg.AckPolicy != api.AckExplicit {
		return apierr.WeirAckInvalid("the consumer " + r.id.Consumer + " does not have ack policy explicit")
	}
	if r.isForNamesake(a) {
		return apierr.WeirAckLost("another consumer of that name has delivered it")
	}
	if a.Stream > r.state.Delivered.Stream {
		r.takeAckOfPredecessor(a)
		if r.awaitsStore {
			return ErrBusy
		}
	}
	p, ok := r.pending.get(a.Stream)
	h := r.holds[a.Stream]
	switch {
	case !ok || p.state == givenUp:
		return apierr.WeirAckLost("it was acknowledged, or given up")
	case h != nil && h.by != by:
		return ErrBusy
	case h != nil:
		return nil
	}
	base.Put(&r.holds, a.Stream, &hold{by: by, consumer: a.Consumer})
	next := p.in(onHold, 0)
	next.sending, next.uncounted = wasSent, false // the client has the message
	r.change(a.Stream, p, next)
	r.deltas.record(func(o *consumer.Ops) { o.Hold(a.Stream, by) })
	return nil
}

// endHold forgets the hold of a message. The acks that have waited for it are handled later in the
// turn.
func (r *Runner) endHold(seq uint64) {
	for _, a := range r.holds[seq].acks {
		r.postpone(a)
	}
	delete(r.holds, seq)
}

// Settled tells the runner that the replicated state has ended a hold. If stored is true, the
// publish was stored and the message is acknowledged.
func (r *Runner) Settled(seq uint64, by consumer.Holder, stored bool) {
	r.post(func(r *Runner) { r.settled(seq, by, stored) })
}

func (r *Runner) settled(seq uint64, by consumer.Holder, stored bool) {
	p, _ := r.pending.get(seq)
	switch h := r.holds[seq]; {
	case p.state == givenUp && stored:
		r.forget(seq, p)
		r.ended.Delete(seq)
	case h == nil || h.by != by:
	case stored:
		r.sample(&Ack{Stream: seq, Consumer: h.consumer}, p)
		r.forget(seq, p)
		r.totals.Acked++
	default:
		r.change(seq, p, r.inFlightUntil(p, r.deadline(r.wall.UnixNano(), uint64(p.deliveries))))
	}
	if !r.isDrained(r.now) {
		r.takePostponed()
	}
}

// Finished tells the runner that the log has acknowledged a message without it.
func (r *Runner) Finished(seq uint64) {
	r.post(func(r *Runner) {
		p, ok := r.pending.get(seq)
		if !ok {
			return
		}
		r.active = r.now
		a := &Ack{Stream: seq, Consumer: p.delivery, Deliveries: uint64(p.deliveries)}
		r.noteAnswer(a, &p)
		r.sample(a, p)
		r.forget(seq, p)
		r.totals.Acked++
	})
}

// waitsForOutcome keeps an ack for later if its message's delivery is on hold. It returns false if
// the delivery is not on hold.
func (r *Runner) waitsForOutcome(a *Ack) bool {
	h := r.holds[a.Stream]
	if h == nil {
		return false
	}
	kept := *a
	if rest, ok := bytes.CutPrefix(a.Payload, NextWord); ok {
		r.pulls.take(a.pull(rest), r.now)
		kept.Reply, kept.Payload = "", nil
	}
	if len(h.acks) < maxAcksOnHold {
		h.acks = append(h.acks, kept)
	}
	return true
}

// acksOnHold returns the acks that wait for the outcomes of publishes, for the next runner.
func (r *Runner) acksOnHold() (acks []*Ack) {
	for _, h := range r.holds {
		for i := range h.acks {
			acks = append(acks, &h.acks[i])
		}
	}
	return acks
}
