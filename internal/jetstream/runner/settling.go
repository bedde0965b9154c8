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
// known, the delivery is settling: it is not redelivered, and acks of it wait.

// unsettled is a special value of pendingMsg.deadline: the delivery is settling.
const unsettled = -3

// settling is a delivery that a publish holds.
type settling struct {
	by       consumer.Holder
	consumer uint64 // the consumer sequence of the delivery
	// acks are the acks that have arrived during the hold. They count if the publish is refused.
	acks []Ack
}

// maxSettlingAcks bounds the acks that wait for one delivery. Further ones are dropped.
const maxSettlingAcks = 16

// ErrBusy means that a delivery cannot be held at the moment. The caller should try again soon.
var ErrBusy = errors.New("the delivery cannot be held at the moment")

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
	if held {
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
	r.buffers.answered(a, r.cfg, r.elapsed)
	if r.cfg.AckPolicy != api.AckExplicit {
		return apierr.WeirAckInvalid("the consumer " + r.id.Consumer + " does not have ack policy explicit")
	}
	if a.Stream > r.state.Delivered.Stream {
		r.takeAckOfPredecessor(a, r.now)
	}
	p, ok := r.pending.get(a.Stream)
	s := r.settling[a.Stream]
	switch {
	case !ok || p.deadline == givenUp:
		return apierr.WeirAckLost("it was acknowledged, or given up")
	case s != nil && s.by != by:
		return ErrBusy
	case s != nil:
		return nil
	}
	r.settle(a.Stream, a.Consumer, p, by)
	r.deltas.record(func(o *consumer.Ops) { o.Hold(a.Stream, by) })
	return nil
}

// settle starts the wait for the outcome of a publish. seq is the message's stream sequence, and
// cseq the consumer sequence of its delivery.
func (r *Runner) settle(seq, cseq uint64, p pendingMsg, by consumer.Holder) {
	base.Put(&r.settling, seq, &settling{by: by, consumer: cseq})
	p.deadline, p.resting, p.sending = unsettled, false, wasSent
	r.pending.set(seq, p)
	r.note(seq, withClient) // the message may have been due for redelivery
}

// Settled tells the runner that the replicated state has ended a hold. If stored is true, the
// publish was stored and the message is acknowledged.
func (r *Runner) Settled(seq uint64, by consumer.Holder, stored bool) {
	r.post(func(r *Runner) { r.settled(seq, by, stored) })
}

func (r *Runner) settled(seq uint64, by consumer.Holder, stored bool) {
	s := r.settling[seq]
	if p, ok := r.pending.get(seq); ok && p.deadline == givenUp && stored {
		r.forget(seq, p)
		r.ended.Delete(seq)
	}
	if s == nil || s.by != by {
		return
	}
	delete(r.settling, seq)
	if p, ok := r.pending.get(seq); ok && stored {
		r.sample(&Ack{Stream: seq, Consumer: s.consumer}, p, r.now)
		r.forget(seq, p)
		r.totals.Acked++
	} else if ok && p.deadline == unsettled {
		p.deadline = r.deadlineAt(seq, r.deadline(r.now.UnixNano(), uint64(p.deliveries)))
		r.pending.set(seq, p)
	}
	for i := range s.acks {
		r.handleAck(&s.acks[i], r.now)
	}
}

// waitsForOutcome keeps an ack for later if its message's delivery is settling. It returns false if
// the delivery is not settling.
func (r *Runner) waitsForOutcome(a *Ack) bool {
	s := r.settling[a.Stream]
	if s == nil {
		return false
	}
	if _, ok := r.pending.get(a.Stream); !ok { // the message was removed
		delete(r.settling, a.Stream)
		return false
	}
	kept := *a
	if rest, ok := bytes.CutPrefix(a.Payload, NextWord); ok {
		r.pulls.take(a.pull(rest), r.now)
		kept.Reply, kept.Payload = "", nil
	}
	if len(s.acks) < maxSettlingAcks {
		s.acks = append(s.acks, kept)
	}
	return true
}

// settlingAcks returns the acks that wait for the outcomes of publishes, for the next runner.
func (r *Runner) settlingAcks() (acks []*Ack) {
	for _, s := range r.settling {
		for i := range s.acks {
			acks = append(acks, &s.acks[i])
		}
	}
	return acks
}
