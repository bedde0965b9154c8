package consumer

import "strings"

// EndedByNak is Attempt.Ended for a delivery that a worker has refused, which a reason may follow.
const EndedByNak = "nak"

// Finish acknowledges a pending message that no publish holds and that was not given up, at now
// (Unix nanoseconds). It is for an ack that reaches the log without the runner.
func (c *Consumer) Finish(now int64, seq uint64, stream Stream) {
	a := (*opApplier)(c)
	c.now, c.stream = now, stream
	c.headerDirty = true
	a.ack(seq)
	a.raiseFloorByKey(c.isFloorDue())
}

// CommitsDeliveries reports whether the replicated state knows if a worker has a message: each
// delivery is committed before it is sent, and each failure is recorded.
func (c *Consumer) CommitsDeliveries() bool { return c.Options.Retries() && !c.Options.InOrder() }

// IsHandedBack reports whether a worker has answered the last delivery of a pending message with a
// nak. After an ack wait or a disconnect, a worker may still run it.
func (c *Consumer) IsHandedBack(seq uint64) bool {
	p := c.pending.get(seq)
	if p == nil || !p.Resting {
		return false
	}
	sent := p.Deliveries
	if p.Time == NotSent {
		sent--
	}
	if p.Uncounted || sent == 0 {
		return true
	}
	list := c.AttemptsOf(seq)
	if len(list) == 0 {
		return false
	}
	last := list[len(list)-1]
	return last.Delivery == sent && strings.HasPrefix(last.Ended, EndedByNak)
}
