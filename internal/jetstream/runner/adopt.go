package runner

import (
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/state/consumer"
)

// State is the part of a consumer's replicated state that a runner starts from.
type State struct {
	Delivered, AckFloor consumer.Pair
	Pending             []PendingMsg // by ascending stream sequence
	Ticket              uint64       // of the last delta applied in the runner's epoch
	// LastPerSubject bounds a last_per_subject start: up to this sequence, only
	// messages that are the last of their subject are delivered. 0: no bound.
	LastPerSubject uint64
	// Inherits is the highest sequence that an earlier runner may have delivered without committing
	// the delivery.
	Inherits uint64
	// Continues means that the consumer was not created or reset since the previous epoch began.
	Continues bool
	// CameBack means that the consumer has lately left this node to follow its workers.
	CameBack bool
	// Reserved is the end of the previous runner's reservation, or 0.
	Reserved uint64
	// GivenBefore is the highest sequence that clients may have received before the consumer was
	// reset, or from an earlier consumer of the same name. An ack of such a message does not prove
	// a delivery by this consumer.
	GivenBefore uint64
	// StreamCreated is when the stream was created or restored, in Unix nanoseconds.
	StreamCreated int64
	Pin           Pin
	// Options are the consumer's weir.* options, or nil. Position is the sequence up to which
	// messages were delivered, skipped or passed over, and Waiting lists the keys that have
	// messages that were passed over.
	Options  *consumer.Options
	Position uint64
	Waiting  []consumer.WaitingKey
	// Endings has the latest failed attempt of each message that has at most one attempt left.
	Endings map[uint64]consumer.Attempt
	// RemovesAcked means that the stream has no message that the consumer has acknowledged.
	// Refiltered and Abandoned are as in consumer.Consumer. See recount for all three.
	RemovesAcked bool
	Refiltered   uint64
	Abandoned    []uint64
	// Taken is groupstate.Machine.Taken.
	Taken []uint64
	// LastUsed is when the consumer was last used, as far as the group knows.
	LastUsed time.Time
	// LastDelivered is in Unix nanoseconds.
	LastDelivered int64
}

// Pin is the pinned client of a consumer's priority group; the zero value is none.
type Pin struct {
	ID    string
	Since time.Time
}

// PendingMsg is a message that was delivered and not yet acknowledged.
type PendingMsg struct {
	consumer.Pending
	// Dead means that the message was given up, and waits for its dead letter.
	Dead bool
	// Holder is the publish that holds the delivery; the zero value is none.
	Holder consumer.Holder
}

// StateOf copies the state of a consumer for New. The caller sets what only the stream knows.
func StateOf(c *consumer.Consumer) State {
	st := State{
		Delivered: c.Delivered, AckFloor: c.AckFloor, Pending: make([]PendingMsg, 0, c.NumPending()),
		Ticket: c.Ticket, LastPerSubject: c.LastPerSubject, GivenBefore: c.GivenBefore, Reserved: c.Reserved,
		LastDelivered: c.LastDelivered,
		LastUsed:      time.Unix(0, max(c.LastDelivered, c.LastAcked, c.Created.UnixNano())),
		Options:       c.Options, Position: c.Position(), Waiting: c.WaitingKeys(), Refiltered: c.Refiltered,
	}
	if c.Options.TakesTurns() && c.Refiltered > c.AckFloor.Stream {
		st.Abandoned = c.AllAbandoned()
	}
	if p := c.Pin; p != nil {
		st.Pin = Pin{ID: p.ID, Since: time.Unix(0, p.Since)}
	}
	c.AscendPending(0, func(p consumer.Pending) bool {
		by, _ := c.HolderOf(p.Seq)
		_, dead := c.DeadOf(p.Seq)
		st.Pending = append(st.Pending, PendingMsg{Pending: p, Holder: by, Dead: dead})
		if limit := c.Config.MaxDeliver; limit > 0 && int(p.Deliveries)+1 >= limit {
			list := slices.DeleteFunc(c.AttemptsOf(p.Seq), consumer.Attempt.IsPutOff)
			if len(list) > 0 && int(list[len(list)-1].Delivery)+1 >= limit {
				base.Put(&st.Endings, p.Seq, list[len(list)-1])
			}
		}
		return true
	})
	return st
}

// clockSlack is how far the clock of an earlier runner's server may be ahead.
const clockSlack = time.Minute

// adopt takes over the pending messages of earlier runners. The ack wait of each message counts
// from its last delivery, except with an order by key: see buffers. With
// weir.ack_wait_after_disconnect it begins again, because progress reports may have been lost, and
// the option promises that no message comes back early.
//
// A clock that shows a time before the consumer's last use has started wrong, or an earlier one was
// wrong. Its correction must not move the stored times, and a running job does not wait for it.
func (r *Runner) adopt(st *State) {
	unknown, now := r.buffers.unknownRecipient(), r.wall.UnixNano()
	if r.hasSubscribersAsWorker() {
		unknown = r.subscribersRecipient(earlierSubscribers)
		r.pushing.earlier = unknown.worker
	}
	behind := st.LastUsed.Sub(r.wall)
	for _, stored := range st.Pending {
		// A time that is nearer to this clock's than to the last use was stored since that start.
		isBehind := behind > clockSlack && stored.Time-now > int64(behind/2)
		p := pendingMsg{consumer: stored.ConsumerSeq, delivery: stored.ConsumerSeq, deliveries: stored.Deliveries, sent: stored.Time, to: unknown}
		if p.deliveries > 1 { // the state has only the consumer sequence of the first delivery
			p.delivery = st.Delivered.Consumer
		}
		if stored.Latest != 0 {
			p.delivery, p.wasPutOff, p.uncounted = stored.Latest, true, stored.Uncounted
		}
		if stored.Resting || sendingOf(stored.Time) != wasSent {
			p.sent = 0
		}
		failed := st.Endings[stored.Seq]
		p.alone = r.mustRunAlone(failed.Delivery, failed.Ended)
		switch {
		case stored.Dead:
			p.state, r.hasLetters = givenUp, true
		case stored.Holder != (consumer.Holder{}):
			p.state = onHold
			base.Put(&r.holds, stored.Seq, &hold{by: stored.Holder, consumer: p.consumer})
		case sendingOf(stored.Time) != wasSent:
			p = p.unsent(sendingOf(stored.Time))
		case stored.Resting:
			p.state, p.deadline, p.adopted, p.fixed = resting, max(stored.Time, 1), true, isBehind
		case stored.Time > now+int64(clockSlack) && r.deadline(1, 1) != 0:
			p = r.adoptPostdated(p, st.Options, isBehind)
		case r.jobs.WatchesClients:
			p.state, p.deadline = inFlight, r.deadline(max(p.sent, now), uint64(p.deliveries))
		default:
			p.state, p.deadline, p.adopted = inFlight, r.deadline(p.sent, uint64(p.deliveries)), true
		}
		r.change(stored.Seq, pendingMsg{}, p)
	}
}

// adoptPostdated takes over a delivery in the future. It comes from a clock that differs, or it is
// a nak with a long delay that recordRest has stored while the consumer had no options for jobs.
func (r *Runner) adoptPostdated(p pendingMsg, o *consumer.Options, isBehind bool) pendingMsg {
	if isBehind && o.HasJobs() {
		p.sent = r.wall.UnixNano()
	} else {
		p.postdated, p.adopted, p.fixed = true, true, isBehind
	}
	p.state, p.deadline = inFlight, r.deadline(p.sent, uint64(p.deliveries))
	// An order does not rely on a clock, because the message may be in a client's buffer.
	if !o.HasJobs() && r.order == nil {
		p.state, p.sent = resting, 0
		p.ending = unanswered // a clock is no proof for a cancel, but a Handover is
	}
	return p
}
