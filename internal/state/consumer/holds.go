package consumer

import (
	"encoding/binary"
	"slices"

	"weir/internal/base"
)

// Holder identifies an unfinished publish that atomically acknowledges deliveries. It consists of
// the group of the stream that the publish stores to, the term of that stream's leader, and a
// number within the term. Package ackpublish describes the protocol.
type Holder struct {
	Group  base.GroupID
	Term   uint64
	Number uint64
}

// Append encodes h.
func (h Holder) Append(dst []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(dst, uint64(h.Group)), h.Term), h.Number)
}

// DecodeHolder reads what Append wrote.
func DecodeHolder(r *base.Decoder) Holder {
	return Holder{Group: base.GroupID(r.Uvarint()), Term: r.Uvarint(), Number: r.Uvarint()}
}

// holds records the pending messages that wait for the outcome of a publish. They are not
// redelivered, and only Settle releases them.
type holds struct {
	marks
	// fresh lists the groups of the holders that were added since the last call of NewHolders.
	fresh []base.GroupID
}

func (h *holds) set(seq uint64, by Holder) {
	h.marks.set(seq, by)
	if !slices.Contains(h.fresh, by.Group) {
		h.fresh = append(h.fresh, by.Group)
	}
}

// HolderOf returns the publish that holds a pending message. ok is false if there is none.
func (c *Consumer) HolderOf(seq uint64) (h Holder, ok bool) {
	h, ok = c.holds.of[seq].(Holder)
	return h, ok
}

// NumHeld counts the pending messages that a publish holds.
func (c *Consumer) NumHeld() int { return len(c.holds.of) }

// NewHolders returns the groups whose publishes have begun to hold messages since the last call.
func (c *Consumer) NewHolders() []base.GroupID {
	groups := c.holds.fresh
	c.holds.fresh = nil
	return groups
}

// Held returns the sequences of the messages that publishes hold.
func (c *Consumer) Held() []uint64 { return c.holds.seqs() }

// Settle records the outcome of the publish that holds a message, at now (Unix nanoseconds). If
// stored is true, the message is acknowledged. Otherwise its ack wait starts again or, for a dead
// message, its letter is sent again. If the publish by does not hold the message, Settle does
// nothing and returns false.
func (c *Consumer) Settle(now int64, seq uint64, by Holder, stored bool, stream Stream) bool {
	if h, ok := c.HolderOf(seq); !ok || h != by {
		return false
	}
	a := (*opApplier)(c)
	c.now, c.stream = now, stream
	c.headerDirty = true
	if stored {
		total := &c.Totals.Done
		if d, isLetter := c.DeadOf(seq); d.Left {
			total = &c.Totals.Dead
		} else if isLetter {
			total = new(uint64) // giveUp has counted it
		}
		a.dead.end(seq)
		a.finish(seq, total)
		a.raiseFloorByKey(c.isFloorDue())
		return true
	}
	a.holds.end(seq)
	a.touch(seq, now)
	_, dead := c.DeadOf(seq)
	c.dead.fresh = c.dead.fresh || dead // a dead message's letter has to be sent again
	return true
}

// hold lets a publish hold a message that is still pending. Another publish may already hold it: if
// the message left the stream while the runner's delta was in flight, its dead letter is being
// stored.
func (a *opApplier) hold(seq uint64, by Holder) {
	if _, held := a.holds.of[seq]; !held && a.pending.get(seq) != nil {
		a.holds.set(seq, by)
		p := a.pending.touch(seq)
		a.endRest(p)
		p.Uncounted = false // a worker has made the attempt after all
	}
}
