package runner

import (
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// DrainTime is how long a drained runner should wait for its successor on near lines.
const DrainTime = time.Second

// Drain prepares the handoff to another runner, so that no message is delivered twice. This runner
// stops delivering, and calls done once all its deliveries and acks are part of the replicated
// state. Acks that arrive later are kept for the next runner. A runner that is closed first does
// not call done. Without a successor it delivers again after wait, because the leader that should
// have appointed one has failed.
func (r *Runner) Drain(wait time.Duration, done func()) {
	r.post(func(r *Runner) {
		r.drainedUntil = r.now.Add(wait)
		delivered := r.state.Delivered.Consumer
		r.tally.Defer()
		r.endReservation()
		r.endDoubts(forever)
		r.extendForSuccessor()
		for more := r.sweep != nil; more; {
			more = r.sweepOn()
		}
		r.deltas.lazyAt = r.now // send kept-back operations in this turn
		r.deltas.afterCommit(func(r *Runner) {
			// Sending or withdrawing the last gated messages leaves more to record.
			r.endDoubts(forever)
			r.deltas.afterCommit(func(r *Runner) {
				r.succession.drained, r.succession.drainedAt = true, delivered
				done()
			})
		})
	})
}

// EndPulls tells the waiting clients that the server shuts down, and then calls done. The runner
// continues, so that it takes their last acks.
func (r *Runner) EndPulls(done func()) {
	end := func(r *Runner) {
		r.pulls.endAll(CloseShutdown)
		r.pulls.queue = requestQueue{}
		done()
	}
	r.post(func(r *Runner) {
		if r.numGated > 0 { // their pulls may get them back
			r.deltas.afterCommit(end)
		} else {
			end(r)
		}
	})
}

// postpone keeps an ack that arrived after Drain for the next runner. This runner's delta would
// come too late to count, and its advisories could be repeated or wrong.
func (r *Runner) postpone(a Ack) {
	if len(r.postponed) < maxInboxAcks {
		r.postponed = append(r.postponed, &a)
	}
}

// takePostponed handles the postponed acks in this runner, because no successor will get them.
func (r *Runner) takePostponed() {
	acks := r.postponed
	r.postponed = nil
	for _, a := range acks {
		r.handleAck(a, r.now)
	}
}

// drainValidity is how long after Drain a Close with CloseLeadership counts as the planned handoff.
const drainValidity = 5 * time.Second

// passOnPulls sends the waiting pulls to the next runner on another node. Their clients get no
// status, because some stock clients pause for a long time after a status. This is done only in a
// planned handoff. A node that has lost contact does not know whether its clients have pulled
// again.
func (r *Runner) passOnPulls() {
	if r.drainedUntil.IsZero() || r.now.Sub(r.drainedUntil) > drainValidity {
		return
	}
	r.pulls.queue.keep(func(w *request) bool {
		if w.from == nil || w.from.Cut() || !r.pulls.clientConnected(w) {
			return true
		}
		if w.heartbeat > 0 {
			r.env.Publish(w.reply, "", r.heartbeat(), nil) // the next runner's first heartbeat may be late
		}
		w.from.PassOn(base.JSON(r.restOf(w)))
		return false
	})
}

// restOf returns a request for the messages, bytes and time that are left of a pull.
func (r *Runner) restOf(w *request) *api.ConsumerNextRequest {
	n := &api.ConsumerNextRequest{
		Batch: w.batch, NoWait: w.noWait, Group: r.group(), ID: w.id, Priority: w.priority, MinPending: w.minPending, MinAckPending: w.minAckPending,
	}
	if w.limited {
		n.MaxBytes = w.maxBytes
	}
	if !w.expires.IsZero() && !(w.noWait && w.served) {
		n.Expires = max(w.expires.Sub(r.now), 1)
		n.Heartbeat = min(w.heartbeat, n.Expires/2) // a longer heartbeat interval would be refused
	}
	return n
}

func (r *Runner) isDrained(now time.Time) bool { return now.Before(r.drainedUntil) }

// sendLastDelta sends the operations of the runner's last turn. The group refuses this delta, but
// its acks are then passed on to the next runner.
func (r *Runner) sendLastDelta() {
	if !r.deltas.rec.empty() {
		r.deltas.send()
	}
}
