package runner

import (
	"time"

	"weir/internal/state/consumer"
)

const (
	// A reservation covers as many sequences as the consumer has delivered in the last whole
	// reservePeriod, if these were at least minReserved, and never more than maxReserved.
	reservePeriod = 50 * time.Millisecond
	minReserved   = 8
	maxReserved   = 256
)

// reservation lets a fast consumer with max_deliver send first deliveries without waiting for their
// commit. The runner commits in advance that it may deliver the messages up to some sequence, and
// the next runner counts each of them as delivered once (inheritReserved).
//
// The invariant: before a gated runner sends a message, the replicated state has that delivery, or
// it is the message's first delivery and the replicated reservation covers it. So no message is
// delivered more often than max_deliver. The price is paid if the runner is lost: the reserved
// messages that it has not sent lose one delivery, as gated messages do. That is why a reservation
// is short, and ends as soon as the consumer slows down or is about to move.
type reservation struct {
	// asked is the end of the latest reservation that was recorded, and granted the end of the
	// latest one that is committed. Both are 0 without a reservation.
	asked, granted uint64
	ended          uint64 // counts the reservations that have ended, so that late commits grant nothing
	// inherited is the end of the previous runner's reservation, until its messages are pending.
	inherited uint64

	// periodEnd is the elapsed time at which the current period ends. current and previous count
	// the first deliveries in that period and in the one before.
	periodEnd         time.Duration
	current, previous int
}

// mustGate reports whether a delivery has to wait for its commit. A message never overtakes one
// that is at the gate.
func (r *Runner) mustGate(seq uint64, again bool) bool {
	return r.numGated > 0 || r.gated && (again || seq > r.reserved.granted)
}

// mayReserve reports whether the consumer's settings allow a reservation. With a limit of 1, a
// reserved message might never be delivered. An order by key, dead letters and the ack policy all
// need more than a count in the replicated state.
func (r *Runner) mayReserve() bool {
	return r.gated && r.cfg.MaxDeliver > 1 && r.state.Options == nil && !r.acksAll()
}

// reserve renews the reservation or ends it, at the end of a turn with so many first deliveries.
func (r *Runner) reserve(delivered int) {
	if !r.mayReserve() {
		return
	}
	v := &r.reserved
	if over := r.elapsed - v.periodEnd; over >= 0 {
		v.previous = v.current
		if over >= reservePeriod {
			v.previous = 0
		}
		v.current, v.periodEnd = 0, r.elapsed+reservePeriod
	}
	v.current += delivered
	length := min(v.previous, maxReserved)
	if length < minReserved {
		r.endReservation()
		return
	}
	if room := r.ackRoom(); room >= 0 {
		length = min(length, room/2) // the next runner must have room for other messages
	}
	at, half := r.state.Delivered.Stream, uint64(length/2)
	if delivered == 0 || v.asked > at+half {
		return
	}
	to, ended := min(at+uint64(length), r.store.State().LastSeq), v.ended
	if to < max(v.asked, at)+max(half, 1) {
		return
	}
	v.asked = to
	r.deltas.record(func(o *consumer.Ops) { o.Reserve(to) })
	r.deltas.afterCommit(func(r *Runner) {
		if r.reserved.ended == ended {
			r.reserved.granted = to
		}
	})
}

// endReservation gives back the reserved messages that were not delivered. The operation follows
// the records of those that were.
func (r *Runner) endReservation() {
	v := &r.reserved
	if v.asked > r.state.Delivered.Stream {
		r.deltas.record(func(o *consumer.Ops) { o.Reserve(0) })
	}
	v.asked, v.granted = 0, 0
	v.ended++
}

// reviewAt returns when the runner must check whether it still needs its reservation, or zero if it
// has none.
func (r *Runner) reviewAt() time.Time {
	if r.reserved.asked == 0 {
		return time.Time{}
	}
	return r.now.Add(r.reserved.periodEnd - r.elapsed)
}

// inheritReserved makes the messages pending that the previous runner may have sent. They are
// delivered again unless their acks come within the ack wait. No new message is delivered until
// this has succeeded.
func (r *Runner) inheritReserved() {
	m, v := &r.scratch.m, &r.reserved
	for r.next <= v.inherited {
		if r.awaitsStore {
			return
		}
		found := r.readNew(m)
		if found == waits {
			return
		}
		if found == nothing || m.Seq > v.inherited {
			break
		}
		r.takeDeliveryOfPredecessor(m)
	}
	if r.acksAll() && v.inherited > r.state.AckFloor.Stream {
		r.doubtPending()
	}
	v.inherited = 0
}
