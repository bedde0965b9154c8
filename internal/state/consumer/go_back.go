package consumer

import "math"

// A worker of a work queue goes back to the jobs that a wider filter adds; see package groupstate.
// It keeps its pending and abandoned messages, which may then be after Delivered.Stream.

// GoBack makes the consumer read the stream again from the sequence first on, or from its first
// waiting message if that is earlier. last is the stream's last sequence. The caller begins a new
// epoch.
func (c *Consumer) GoBack(first, last uint64) {
	if c.order != nil {
		first = min(first, c.order.lowest())
		c.order.cutAt(math.MaxUint64, 0)
	}
	c.Delivered.Stream = min(c.Delivered.Stream, first-1)
	c.AckFloor.Stream = min(c.AckFloor.Stream, c.Delivered.Stream)
	c.Skipped, c.Reserved = 0, 0
	c.GivenBefore, c.Refiltered = last, last
	c.headerDirty = true
}

// FollowSkip moves a consumer that has gone back past the messages that its runner has left out.
// Position would ignore that skip.
func (c *Consumer) FollowSkip() {
	if c.order == nil && c.Delivered.Stream < c.Skipped && c.Skipped <= c.Refiltered {
		c.Delivered.Stream = c.Skipped
		(*opApplier)(c).raiseFloor()
	}
}

// NumDeliveredAhead returns how many pending and abandoned messages are after the position.
func (c *Consumer) NumDeliveredAhead() (n uint64) {
	position := c.Position()
	if position >= c.Refiltered {
		return 0
	}
	count := func(Pending) bool {
		n++
		return true
	}
	c.pending.ascend(position+1, count)
	if c.abandoned != nil {
		c.abandoned.ascend(position+1, count)
	}
	return n
}

// TakeAbandoned takes over those abandoned messages of another consumer for which f returns true.
func (c *Consumer) TakeAbandoned(from *Consumer, f func(seq uint64) bool) {
	for _, seq := range from.AllAbandoned() {
		if f(seq) {
			p, _ := from.abandoned.remove(seq)
			(*opApplier)(c).abandon(p)
		}
	}
}
