package runner

import (
	"weir/internal/state/msg"
)

// maxInherited bounds the deliveries that one ack can prove. A runner never has more uncommitted
// deliveries than that.
const maxInherited = maxUncommittedOps + maxDeltaOps

// takeAckOfPredecessor handles an ack of a message that was never delivered as far as this runner
// knows. The previous runner delivered the message, and its node was lost before the delivery was
// committed. The message's timestamp in the ack subject proves that the client received it. The
// message and all earlier ones count as delivered from now on, because deliveries happen in order.
// They are delivered again only if their acks do not come.
//
// Gated deliveries are committed or reserved before they are sent, so a gated runner needs no such
// proof. A consumer with keys does not deliver in order, and delivers such messages again. No
// runner inherits messages that clients may have received before the consumer was created or reset.
// A remote ack proves nothing, because a mirror has the timestamps of its origin.
func (r *Runner) takeAckOfPredecessor(a *Ack) {
	if a.Remote || a.Stream <= r.state.GivenBefore || a.Stream > r.state.Inherits || r.gated || r.keys != nil || !r.takesAcks || r.awaitsStore {
		return
	}
	m := &r.scratch.m
	if !r.hasMessageOf(r.env.Store, a) || !r.filter.Match(m.Subject) {
		return
	}
	if a.Stream <= r.lastsTo && !r.hasLast(a.Stream) || r.tooManyBefore(a.Stream) {
		return
	}
	for r.next <= a.Stream {
		ok, err := r.readNext(m)
		if err != nil || !ok || m.Seq > a.Stream {
			r.mustAwait(err)
			return
		}
		r.scratch.fit()
		r.takeDeliveryOfPredecessor(m)
	}
}

func (r *Runner) takeDeliveryOfPredecessor(m *msg.Message) {
	if r.mustPassBy(m) {
		r.passBy(m)
		return
	}
	r.noteDelivery(m, pendingMsg{}, nil, false)
}
