package runner

import (
	"cmp"
	"slices"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
)

// # Deliveries that no client has got
//
// A gated delivery is committed before it is sent, and two things can happen in between.
//
// Its client may leave. The runner then withdraws the delivery: the message is due at once, and its
// next delivery has the same number.
//
// Or the runner is lost, which also loses ungated messages in the buffers of its server. With
// explicit acks the message then comes again after its ack wait. With the ack policy all it would
// never come, because the ack of a later message covers it. So such a delivery is recorded as
// consumer.MaybeSent, and gets its real time once it was sent. The next runner repeats the
// deliveries that are still in doubt, even a last one.
//
// The invariant, with the ack policy all: no message is sent before all earlier ones were sent.

// sending says whether the last recorded delivery of a message was sent.
type sending byte

const (
	wasSent sending = iota
	maybeSent
	notSent
)

// doubtTime is how long a delivery stays in doubt after it was sent. The message may still be in a
// buffer of this server, and most messages are acknowledged meanwhile and need no second record.
const doubtTime = 250 * time.Millisecond

// doubt is a range of messages that were sent in one turn, and are still recorded as
// consumer.MaybeSent.
type doubt struct {
	first, last uint64
	until       time.Duration // an elapsed time
}

// sendingOf interprets the replicated time of a pending message.
func sendingOf(time int64) sending {
	switch time {
	case consumer.NotSent:
		return notSent
	case consumer.MaybeSent:
		return maybeSent
	}
	return wasSent
}

func (r *Runner) acksAll() bool { return r.cfg.AckPolicy == api.AckAll }

// usedDeliveries returns how many deliveries of a message count for max_deliver.
func (r *Runner) usedDeliveries(p pendingMsg) uint32 {
	if p.uncounted || p.sending == notSent || (p.sending == maybeSent && int(p.deliveries) == r.cfg.MaxDeliver) {
		return p.deliveries - 1
	}
	return p.deliveries
}

// mustWithdraw reports whether a committed delivery has lost its client or may be about to,
// or would overtake a withdrawn one that has to come first.
func (r *Runner) mustWithdraw(g *gatedMsg) bool {
	switch {
	case r.withdrawsAll || r.followsUnsentOfKey(g.seq):
		return true
	case g.pull != nil:
		return !r.pulls.clientConnected(g.pull) || g.pull.halted
	}
	if r.acksAll() && r.pushing != nil && r.pushing.hasOtherSubscribers(new(r.pending.msgs[g.seq])) {
		return true // an ack of the new subscribers would cover the messages of the earlier ones
	}
	return string(g.to) != r.cfg.DeliverSubject || !r.pushing.hasListener() || r.pushing.halted
}

func (r *Runner) followsUnsentOfKey(seq uint64) bool {
	if r.order == nil || r.numDue() == 0 || r.order.pending[seq] == nil {
		return false
	}
	return slices.ContainsFunc(r.order.pending[seq].msgs, func(m pendingOfKey) bool {
		return m.seq < seq && m.state != inFlight && r.pending.msgs[m.seq].sending == notSent
	})
}

// withdraw takes back a committed delivery that was not sent.
func (r *Runner) withdraw(seq uint64, p pendingMsg) {
	r.deltas.recordAs(shared, func(o *consumer.Ops) {
		if r.retries() { // it takes no room while it is due
			o.Rest(seq, consumer.NotSent)
		} else {
			o.Touch(seq, consumer.NotSent)
		}
	})
	r.change(seq, p, p.unsent(notSent))
	r.withdrawsAll = r.order == nil
}

// keepsPlace reports whether a message belongs in Runner.withdrawn, because it is due after its
// first delivery was withdrawn. An order by key and the ack policy all keep all due messages in
// order anyway.
func (r *Runner) keepsPlace(p pendingMsg) bool {
	return p.state == due && p.sending == notSent && p.deliveries == 1 && r.order == nil && !r.acksAll()
}

// nextWithdrawn returns the next message of Runner.withdrawn that may be delivered, or 0. Only more
// urgent messages go before it, so that first deliveries stay in the order of the stream.
func (r *Runner) nextWithdrawn() uint64 {
	if len(r.withdrawn) == 0 {
		return 0
	}
	s := r.sharing
	rank := func(seq uint64) int32 {
		if s == nil {
			return 0
		}
		return s.pending[seq].q.share.rank
	}
	isStale := func(seq uint64) bool { return !r.keepsPlace(r.pending.msgs[seq]) }
	if r.withdrawnSorted != r.turn { // messages are withdrawn and priorities changed before a turn delivers
		r.withdrawn, r.withdrawnSorted = slices.DeleteFunc(r.withdrawn, isStale), r.turn
		slices.SortFunc(r.withdrawn, func(a, b uint64) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b)) })
		r.withdrawn = slices.Compact(r.withdrawn)
	}
	i := slices.IndexFunc(r.withdrawn, func(seq uint64) bool { return !isStale(seq) && (s == nil || s.allows(seq)) })
	if i < 0 || s != nil && len(s.fresh) > 0 && r.ackRoom() != 0 && s.fresh[0].rank < rank(r.withdrawn[i]) {
		return 0
	}
	return r.withdrawn[i]
}

// unsent returns the message as due, because its last delivery was not sent or is in doubt.
func (p pendingMsg) unsent(s sending) pendingMsg {
	p.sending = s
	return p.asDue()
}

// beginDoubt is called when a message is sent whose delivery is in doubt.
func (r *Runner) beginDoubt(seq uint64) {
	until := r.elapsed + doubtTime
	if i := len(r.doubts) - 1; i >= 0 && r.doubts[i].last+1 == seq && r.doubts[i].until == until {
		r.doubts[i].last = seq
		return
	}
	r.doubts = append(r.doubts, doubt{seq, seq, until})
}

// endDoubts records the real times of the deliveries whose doubt is over at an elapsed time.
func (r *Runner) endDoubts(at time.Duration) {
	for ; len(r.doubts) > 0 && r.doubts[0].until <= at; r.doubts = r.doubts[1:] {
		for seq := r.doubts[0].first; seq <= r.doubts[0].last; seq++ {
			r.endDoubt(seq)
		}
	}
	if len(r.doubts) == 0 || r.pending.len() == 0 {
		r.doubts = nil
	}
}

func (r *Runner) endDoubt(seq uint64) {
	p, ok := r.pending.get(seq)
	isUnsent := p.sending != wasSent || p.state == atGate
	hasStoredRest := p.state == resting && r.state.Options.HasJobs()
	if !ok || isUnsent || hasStoredRest {
		return // a later record has replaced the doubt
	}
	since := cmp.Or(p.deadline, r.wall.UnixNano()) - int64(r.ackWait(uint64(p.deliveries)))
	r.deltas.recordAs(shared, func(o *consumer.Ops) { o.Touch(seq, since) })
}

// doubtEndsAt returns when endDoubts has work, or zero.
func (r *Runner) doubtEndsAt() time.Time {
	if len(r.doubts) == 0 {
		return time.Time{}
	}
	return r.now.Add(r.doubts[0].until - r.elapsed)
}

// doubtPending repeats all pending messages, and ends the reservation that has left them in doubt.
// Only the runners of 0.4.0 have stored such reservations, with the ack policy all.
func (r *Runner) doubtPending() {
	for seq, p := range r.pending.all() {
		if p.state == inFlight {
			r.change(seq, p, p.unsent(maybeSent))
			r.deltas.record(func(o *consumer.Ops) { o.Touch(seq, consumer.MaybeSent) })
		}
	}
	r.redeliver.sort()
	r.deltas.record(func(o *consumer.Ops) { o.Reserve(0) })
}
