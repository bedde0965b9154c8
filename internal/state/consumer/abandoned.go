package consumer

import "math"

// A message that has reached max_deliver is abandoned: the consumer no longer waits for its ack.
// Under interest and work queue retention the message still stays in the stream for this consumer,
// because it was never acknowledged and an operator may want to inspect it. A late ack releases the
// message.

// Abandoned reports whether the consumer has given up a message that the stream still keeps.
func (c *Consumer) Abandoned(seq uint64) bool {
	return c.abandoned != nil && c.abandoned.get(seq) != nil
}

// AllAbandoned returns the sequences of the abandoned messages.
func (c *Consumer) AllAbandoned() []uint64 { return c.FirstAbandoned(math.MaxInt) }

// FirstAbandoned returns the lowest sequences of abandoned messages. most must be at least 1.
func (c *Consumer) FirstAbandoned(most int) (seqs []uint64) {
	if c.abandoned != nil {
		c.abandoned.ascend(0, func(p Pending) bool {
			seqs = append(seqs, p.Seq)
			return len(seqs) < most
		})
	}
	return seqs
}

// Hold returns the lowest sequence that the consumer may still keep in the stream.
func (c *Consumer) Hold() uint64 {
	if c.abandoned != nil {
		if p := c.abandoned.first(); p != nil {
			return min(p.Seq, c.AckFloor.Stream+1)
		}
	}
	return c.AckFloor.Stream + 1
}

// KeepAbandoned forgets the abandoned messages for which f returns false.
func (c *Consumer) KeepAbandoned(f func(seq uint64) bool) {
	if c.abandoned == nil {
		return
	}
	var drop []uint64
	c.abandoned.ascend(0, func(p Pending) bool {
		if !f(p.Seq) {
			drop = append(drop, p.Seq)
		}
		return true
	})
	for _, seq := range drop {
		(*opApplier)(c).forgetAbandoned(seq)
	}
}

func (a *opApplier) abandon(p Pending) {
	if a.abandoned == nil {
		a.abandoned = &pendingSet{shared: a.pending.shared}
	}
	a.abandoned.put(Pending{Seq: p.Seq, ConsumerSeq: p.ConsumerSeq, Time: p.Time, Deliveries: p.Deliveries})
}

func (a *opApplier) forgetAbandoned(seq uint64) (was bool) {
	if a.abandoned != nil {
		_, was = a.abandoned.remove(seq)
	}
	return was
}

// endAbandoned forgets the abandoned messages with a sequence less than below, and calls visit for
// each. It reports whether there were any.
func (a *opApplier) endAbandoned(below uint64, visit func(seq uint64)) (any bool) {
	if a.abandoned != nil {
		a.abandoned.removeBelow(below, func(p Pending) {
			any = true
			visit(p.Seq)
		})
	}
	return any
}
