package consumer

import (
	"math"
	"slices"
)

// order is the additional state of a consumer that has keys. Such a consumer passes over a message
// if it is not its key's turn. The undelivered messages are those after Position, plus each waiting
// key's messages from WaitingKey.First on. Only the runner knows the rule that says whose turn it
// is.
type order struct {
	waitingKeys
	// finished means that the delivery just after the ack floor is no longer pending.
	finished bool
}

// InOrder reports whether the consumer delivers in order by key.
func (c *Consumer) InOrder() bool { return c.Options.InOrder() }

// HasKeys reports whether the consumer passes over messages and comes back to them, key by key.
func (c *Consumer) HasKeys() bool { return c.order != nil }

// NumPassedOver returns how many messages were passed over and wait. It may be too high if messages
// were deleted since.
func (c *Consumer) NumPassedOver() uint64 {
	if c.order == nil {
		return 0
	}
	return c.order.passedOver
}

// WaitingKeys returns the keys with messages that were passed over, in no particular order.
func (c *Consumer) WaitingKeys() []WaitingKey {
	if c.order == nil {
		return nil
	}
	return slices.Collect(c.order.all())
}

// MayWait reports whether a message may have been passed over. Waits gives the exact answer, but
// needs the message's key.
func (c *Consumer) MayWait(seq uint64) bool {
	return c.order != nil && c.order.len() > 0 && seq >= c.order.first
}

// Waits reports whether a message with the given key was passed over and is still to be delivered.
func (c *Consumer) Waits(seq uint64, key Key) bool {
	w, ok := c.order.get(key)
	return ok && seq >= w.First
}

// splitOff is called when the classes from first to last are new. Their messages were in class 0,
// so each tenant's are delivered up to where that class is.
func (o *order) splitOff(first, last int) {
	if first > last {
		return
	}
	for _, w := range slices.Collect(o.all()) {
		if w.Key.class() != 0 {
			continue
		}
		o.set(WaitingKey{Key: w.Key, First: w.First, Count: w.Count})
		for class := first; class <= last; class++ {
			o.set(WaitingKey{Key: w.Key | Key(class), First: w.First, Count: 1})
		}
	}
}

// forgetLasts makes the next runner count the messages of all wide keys again.
func (o *order) forgetLasts() {
	for w := range o.all() {
		if w.Last != 0 {
			w.Last = 0
			o.set(w)
		}
	}
}

// cutAt trims the waiting keys to the range from first to position, after the consumer's position
// has changed.
func (o *order) cutAt(first, position uint64) {
	for _, w := range slices.Collect(o.all()) {
		was := w
		w.First = max(w.First, first)
		if w.First > position || w.Last != 0 && w.First > w.Last {
			o.set(WaitingKey{Key: w.Key})
			continue
		}
		w.Count = min(w.Count, position-w.First+1)
		if w != was {
			o.set(w)
		}
	}
}

// ResumeOrder restores a new consumer's order state from a backup. skipped is its position, if that
// is after the last delivery.
func (c *Consumer) ResumeOrder(skipped uint64, waiting []WaitingKey) {
	c.Skipped = skipped
	for _, w := range waiting {
		(*opApplier)(c).keyWaits(w)
	}
}

// ResumeOps applies operations to a restored consumer. They must have passed CheckOps. The stream
// has no messages yet, so ResumeKeys decides later which ones are gone.
func (c *Consumer) ResumeOps(ops []byte) error {
	c.stream = unloadedStream{}
	return decodeOps(ops, (*opApplier)(c))
}

// unloadedStream is the Stream of a consumer that is being restored.
type unloadedStream struct{}

func (unloadedStream) Released(uint64)   {}
func (unloadedStream) Keeps(uint64) bool { return false }
func (unloadedStream) Has(uint64) bool   { return true }
func (unloadedStream) TooLate(uint64)    {}
func (unloadedStream) Lost(uint64)       {}

// ResumeKeys finds the keys of the pending messages of a restored consumer. keyOf returns false for
// a deleted message, which then stops being pending.
func (c *Consumer) ResumeKeys(keyOf func(seq uint64) (Key, bool)) {
	if c.order == nil {
		return
	}
	var list []Pending
	c.pending.ascend(0, func(p Pending) bool {
		list = append(list, p)
		return true
	})
	for _, p := range list {
		if key, ok := keyOf(p.Seq); ok {
			c.pending.touch(p.Seq).Key = key
		} else {
			(*opApplier)(c).drop(p.Seq)
		}
	}
	(*opApplier)(c).raiseFloorByKey(c.order.finished || c.Options.HasJobs())
}

func (a *opApplier) deliverByKey(time int64, consumerSeq, seq uint64, key Key) {
	a.LastDelivered = time
	a.Delivered.Consumer = max(a.Delivered.Consumer, consumerSeq)
	a.Delivered.Stream = max(a.Delivered.Stream, seq)
	if !a.takes(key) || a.pending.get(seq) != nil {
		return
	}
	a.noteDelivered(seq)
	if key.isWide() && !a.stream.Has(seq) {
		(*Consumer)(a).EndedUnacked(seq)
		a.stream.Lost(seq)
	} else {
		a.pending.put(Pending{Seq: seq, ConsumerSeq: consumerSeq, Time: time, Deliveries: 1, Key: key})
	}
}

func (a *opApplier) keyWaits(w WaitingKey) {
	if a.takes(w.Key) {
		a.order.set(w)
	}
}

// takes reports whether the consumer has keys of the same size as key.
func (a *opApplier) takes(key Key) bool {
	return a.order != nil && key.isWide() == a.Options.TakesTurns() && (key.isWide() || key <= math.MaxUint32)
}

// floorScan is how many pending messages a delta may visit on average to find the consumer sequence
// of the ack floor.
const floorScan = 4096

// isFloorDue reports whether the consumer sequence of the ack floor is computed now, which visits
// all pending messages. A consumer with options for jobs may have a million, and then does that
// only for some deltas.
func (c *Consumer) isFloorDue() bool {
	if c.Options.HasJobs() {
		return c.Ticket%uint64(1+c.pending.n/floorScan) == 0
	}
	return c.order != nil && c.order.finished
}

// raiseFloorByKey moves the ack floor of a consumer with keys to just below all messages that are
// pending or were passed over. Deliveries are not in stream order, so the floor's two sequences
// move independently. While messages are pending, the consumer sequence moves only if scan is true.
func (a *opApplier) raiseFloorByKey(scan bool) {
	if a.order == nil {
		return
	}
	floor := Pair{a.AckFloor.Consumer, a.Delivered.Stream}
	if p := a.pending.first(); p != nil {
		floor.Stream = min(floor.Stream, p.Seq-1)
	}
	if first := a.order.lowest(); first != math.MaxUint64 {
		floor.Stream = min(floor.Stream, first-1)
	}
	switch {
	case a.pending.n == 0:
		floor.Consumer = a.Delivered.Consumer
	case scan:
		floor.Consumer = math.MaxUint64
		a.pending.ascend(0, func(p Pending) bool {
			floor.Consumer = min(floor.Consumer, p.ConsumerSeq-1)
			return true
		})
	}
	a.order.finished = false
	a.AckFloor = Pair{max(a.AckFloor.Consumer, floor.Consumer), max(a.AckFloor.Stream, floor.Stream)}
}

// blocksKey reports whether a pending message stays pending when it leaves the stream. With an
// order by key, no other client may get the next message of a key while one still works on this
// one.
func (c *Consumer) blocksKey(p *Pending) bool {
	_, dead := c.DeadOf(p.Seq)
	return c.InOrder() && !dead && !p.Resting
}

// BlockingJobs returns the jobs from first to last that would stay pending if they left the stream,
// because a worker may still have them. It is empty unless the consumer has an order and retries.
func (c *Consumer) BlockingJobs(first, last uint64) (jobs []Pending) {
	if !c.InOrder() || !c.Options.Retries() {
		return nil
	}
	c.pending.ascend(first, func(p Pending) bool {
		if p.Seq <= last && c.blocksKey(&p) {
			jobs = append(jobs, p)
		}
		return p.Seq < last
	})
	return jobs
}

// LostByPurge lists the pending messages that a purge of all messages below first will end, and
// that the runner does not find by the stream's first sequence.
func (c *Consumer) LostByPurge(first uint64) (lost []uint64) {
	if c.order == nil {
		return slices.DeleteFunc(c.Dead(), func(seq uint64) bool { return seq >= first || c.HasCopy(seq) })
	}
	c.pending.ascend(0, func(p Pending) bool {
		if p.Seq < first && !c.blocksKey(&p) && !c.HasCopy(p.Seq) {
			lost = append(lost, p.Seq)
		}
		return p.Seq < first
	})
	return lost
}

// purgedByKey handles a purge of the messages below first.
func (a *opApplier) purgedByKey(first uint64) {
	c := (*Consumer)(a)
	a.Delivered.Stream = max(a.Delivered.Stream, first-1)
	for _, seq := range c.LostByPurge(first) {
		a.drop(seq)
	}
	if a.order.lowest() < first {
		a.order.cutAt(first, c.Position())
	}
	a.raiseFloorByKey(c.isFloorDue())
}
