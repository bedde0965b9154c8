package consumer

import (
	"encoding/binary"
	"slices"

	"weir/internal/base"
)

// Cause says how a message went away before a consumer had finished it. Purges, deletes, rollups
// and replaced values are no losses: a client has asked for them.
type Cause int

// The causes of losses. Their numbers are stored.
const (
	ByLimit    Cause = iota // deleted by a limit of messages or bytes before its delivery
	ByAge                   // expired before its delivery
	Unacked                 // deleted in one of these ways after its delivery, and not acknowledged since
	Exceeded                // reached max_deliver, without a dead letter
	Terminated              // terminated by a client, without a dead letter
	numCauses
)

// Tally counts lost messages. None of them has a sequence above Seq, or was lost after Time (Unix
// nanoseconds).
type Tally struct {
	N, Seq uint64
	Time   int64
}

// Add adds the messages of another tally.
func (t *Tally) Add(other Tally) {
	t.N, t.Seq, t.Time = t.N+other.N, max(t.Seq, other.Seq), max(t.Time, other.Time)
}

// Append encodes t.
func (t Tally) Append(dst []byte) []byte {
	return binary.AppendVarint(binary.AppendUvarint(binary.AppendUvarint(dst, t.N), t.Seq), t.Time)
}

// DecodeTally reads a tally that Append wrote.
func DecodeTally(r *base.Decoder) Tally { return Tally{r.Uvarint(), r.Uvarint(), r.Varint()} }

// Losses has a tally for each Cause.
type Losses [numCauses]Tally

// losses is a consumer's part in counting lost messages.
type losses struct {
	// settled lacks the losses that the consumer's places have gathered since settle.
	settled Losses
	places  []place // in the lines of the Ledger, in the order of the consumer's filters
	dirty   bool
}

// Losses returns the messages that the consumer has lost since it was created. The counts may
// still fall, by the deliveries and acks that are on their way to the log.
func (c *Consumer) Losses() (sum Losses) {
	if c.lost == nil {
		return sum
	}
	sum = c.lost.settled
	for i := range c.lost.places {
		c.lost.places[i].addUnsettled(&sum)
	}
	return sum
}

// Overdue counts the deleted messages before the stream's first one that still block their keys at
// now, although their ack waits are over. Losses has them only after a client has asked for them.
func (c *Consumer) Overdue(first uint64, now int64) (t Tally) {
	if c.lost == nil || !c.InOrder() {
		return t
	}
	end := min(first, c.lost.settled[Unacked].Seq+1)
	c.pending.ascend(0, func(p Pending) bool {
		if due := base.After(p.Time, c.Config.AckWait); p.Seq < end && due < now && c.blocksKey(&p) {
			t.Add(Tally{1, p.Seq, due})
		}
		return p.Seq < end
	})
	return t
}

// settle moves the losses that the consumer's places have gathered to its own tallies.
func (l *losses) settle() {
	for i := range l.places {
		p := &l.places[i]
		if seen := p.addUnsettled(&l.settled); seen != p.seen {
			p.seen, l.dirty = seen, true
		}
	}
}

// count adds lost messages.
func (c *Consumer) count(why Cause, t Tally) {
	if !c.CountsLosses {
		return
	}
	if c.lost == nil {
		c.lost = new(losses)
	}
	c.lost.settled[why].Add(t)
	c.lost.dirty = true
}

// Evicted is called before Removed if a limit has deleted the message at now. It reports whether
// the consumer has changed.
func (c *Consumer) Evicted(seq uint64, now int64) bool {
	p := c.pending.get(seq)
	if p == nil {
		return false
	}
	_, held := c.HolderOf(seq)
	switch {
	case held || c.HasCopy(seq):
		return false
	case c.blocksKey(p): // it stays pending, so EndedUnacked counts it
		c.count(Unacked, Tally{Seq: seq})
	default:
		c.count(Unacked, Tally{1, seq, now})
	}
	return true
}

// EndedUnacked is called when a delta ends the wait for the ack of a message that has left the
// stream. That is a loss if a limit may have deleted the message.
func (c *Consumer) EndedUnacked(seq uint64) {
	if c.lost != nil && seq <= c.lost.settled[Unacked].Seq {
		c.count(Unacked, Tally{1, seq, c.now})
	}
}

// noteDelivered takes back the loss of a message that was deleted while its delivery was on the way
// to the log.
func (a *opApplier) noteDelivered(seq uint64) {
	if a.lost == nil || seq <= a.LastPerSubject {
		return
	}
	var latest *Tally
	for why := range Unacked {
		if t := &a.lost.settled[why]; t.N > 0 && seq <= t.Seq && (latest == nil || t.Time > latest.Time) {
			latest = t
		}
	}
	if latest != nil && !a.stream.Has(seq) {
		latest.N--
		(*Consumer)(a).count(Unacked, Tally{Seq: seq})
	}
}

// noteLateAck takes back the loss of a deleted message that a client has finished after all.
func (a *opApplier) noteLateAck(seq uint64) {
	if a.lost == nil {
		return
	}
	if t := &a.lost.settled[Unacked]; t.N > 0 && seq <= t.Seq && !a.stream.Has(seq) {
		t.N--
		a.lost.dirty = true
	}
}

// finishedLate takes back the loss of a message that had reached max_deliver.
func (a *opApplier) finishedLate(seq uint64) {
	if a.lost == nil {
		return
	}
	if t := &a.lost.settled[Exceeded]; t.N > 0 && seq <= t.Seq {
		t.N--
		a.lost.dirty = true
	}
}

// noteAckAll is noteLateAck for all messages up to seq.
func (a *opApplier) noteAckAll(seq uint64) {
	if a.lost == nil {
		return
	}
	if t := &a.lost.settled[Unacked]; t.N > 0 && seq >= t.Seq {
		t.N, a.lost.dirty = 0, true
	}
}

const lossesFormat = 1

// encode returns nil if there is nothing to store. Places that have counted nothing are left out,
// because a replica may not have made them yet.
func (l *losses) encode() []byte {
	if l == nil {
		return nil
	}
	placed := slices.ContainsFunc(l.places, func(p place) bool { return p.share != shares{} || p.seen != counts{} })
	if !placed && l.settled == (Losses{}) {
		return nil
	}
	value := append(make([]byte, 0, 96), lossesFormat)
	for _, t := range l.settled {
		value = t.Append(value)
	}
	for i := 0; placed && i < len(l.places); i++ {
		for why, t := range l.places[i].share {
			value = binary.AppendUvarint(t.Append(value), l.places[i].seen[why])
		}
	}
	return value
}

func (c *Consumer) flushLosses(keys Keys) {
	c.lost.dirty = false
	if value := c.lost.encode(); value != nil {
		keys.Set(c.key(keyLosses), value)
	} else {
		keys.Unset(c.key(keyLosses))
	}
}

func (*loader) losses(c *Consumer, _, value []byte) error {
	r, l := base.Decoder{Rest: value}, new(losses)
	format := r.Byte()
	for why := range l.settled {
		l.settled[why] = DecodeTally(&r)
	}
	for len(r.Rest) > 0 && !r.Bad {
		var p place
		for why := range p.share {
			p.share[why], p.seen[why] = DecodeTally(&r), r.Uvarint()
		}
		l.places = append(l.places, p)
	}
	if format != lossesFormat || !r.Done() || len(l.places) > 0 && len(l.places) != len(linesOf(c.Filter)) {
		return base.Corruptf("consumer %d: losses of %d bytes", c.ID, len(value))
	}
	c.lost = l
	return nil
}
