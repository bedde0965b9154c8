package consumer

import (
	"encoding/binary"

	"weir/internal/base"
)

// Dead records why a consumer has given up a message whose dead letter is not stored yet. Until the
// letter is stored, the message stays pending but is not redelivered, and acks for it are too late.
// Settle finishes the message once the letter is stored.
type Dead struct {
	Time   int64 // Unix nanoseconds
	Reason string
	// Copied means that the message has left the stream, and the consumer keeps a copy for the
	// letter.
	Copied bool
	// Left means that the message was given up because it left the stream. The runner may have
	// recorded an ack before it knew that, so an ack still counts until a publish takes the letter.
	Left bool
	// To is the subject of the letter if an update has since removed the consumer's dead letter
	// option.
	To string
}

// Append encodes d.
func (d Dead) Append(dst []byte) []byte {
	flags := byte(0)
	if d.Copied {
		flags |= deadCopied
	}
	if d.Left {
		flags |= deadLeft
	}
	dst = base.AppendBlock(binary.AppendVarint(dst, d.Time), d.Reason)
	if d.To == "" {
		return append(dst, flags)
	}
	return base.AppendBlock(append(dst, flags|deadTo), d.To)
}

const (
	deadCopied = 1 << iota
	deadLeft
	deadTo // the subject follows; requires groupstate.LettersLevel
)

func decodeDead(r *base.Decoder) Dead {
	d := Dead{Time: r.Varint(), Reason: string(r.Block())}
	flags := r.Byte()
	d.Copied, d.Left = flags&deadCopied != 0, flags&deadLeft != 0
	if flags&deadTo != 0 {
		d.To = string(r.Block())
	}
	return d
}

// dead holds the messages that wait for their dead letters to be stored.
type dead struct {
	marks
	fresh bool // messages were added since the last call of HasNewDead
}

// SendsLetters reports whether the consumer stores the messages that it gives up as dead letters.
func (c *Consumer) SendsLetters() bool { return c.Options != nil && c.Options.DeadLetter != "" }

// HasLetters reports whether the consumer sends dead letters, or still has letters to send after
// its option was removed.
func (c *Consumer) HasLetters() bool { return c.SendsLetters() || c.NumDead() > 0 }

// LetterSubject returns the subject of the dead letter of a message that was given up.
func (c *Consumer) LetterSubject(d Dead) string {
	if c.SendsLetters() {
		return c.Options.DeadLetter
	}
	return d.To
}

// KeepDead records the subject for the dead letters that are still waiting, so that they are stored
// although the consumer no longer has the option.
func (c *Consumer) KeepDead(to string) {
	for _, seq := range c.Dead() {
		d, _ := c.DeadOf(seq)
		d.To = to
		c.dead.set(seq, d)
	}
}

// DeadOf returns why a message was given up. ok is false unless the message is waiting for its dead
// letter.
func (c *Consumer) DeadOf(seq uint64) (d Dead, ok bool) {
	d, ok = c.dead.of[seq].(Dead)
	return d, ok
}

// Dead returns the sequences of the messages that wait for their dead letters, in order.
func (c *Consumer) Dead() []uint64 { return c.dead.seqs() }

// NumDead returns the number of messages that wait for their dead letters.
func (c *Consumer) NumDead() int { return len(c.dead.of) }

// HasNewDead reports whether any message has begun to wait for its dead letter since the last call.
func (c *Consumer) HasNewDead() bool {
	fresh := c.dead.fresh
	c.dead.fresh = false
	return fresh
}

// KeepsCopy reports whether the consumer needs a copy of a message that a limit is about to remove
// from the stream.
func (c *Consumer) KeepsCopy(seq uint64) bool {
	if c.pending.get(seq) == nil {
		return false
	}
	d, dead := c.DeadOf(seq)
	return dead && !d.Copied || !dead && c.SendsLetters() && c.Options.DeadLetterExpired
}

// Leave stores a copy of a message that is about to leave the stream, and gives the message up
// unless it is already given up.
func (c *Consumer) Leave(seq uint64, d Dead, message []byte, keys Keys) {
	was, dead := c.DeadOf(seq)
	if dead {
		d = was
	}
	d.Copied, d.Left = true, !dead
	(*opApplier)(c).endRest(c.pending.touch(seq))
	c.dead.set(seq, d)
	c.dead.fresh = true
	keys.Set(c.CopyKey(seq), message)
}

// CopyKey returns the store key of a copy that Leave has stored.
func (c *Consumer) CopyKey(seq uint64) []byte { return markKey(c.key(keyCopy), seq) }

// HasCopy reports whether a message has left the stream but still waits for its dead letter.
func (c *Consumer) HasCopy(seq uint64) bool {
	d, _ := c.DeadOf(seq)
	return d.Copied
}

// Take lets the publish by hold a message that waits for its dead letter. It returns false if
// another publish holds the message.
func (c *Consumer) Take(seq uint64, by Holder) bool {
	if h, held := c.HolderOf(seq); held {
		return h == by
	}
	(*opApplier)(c).hold(seq, by)
	return true
}

// GiveUpDead drops the waiting dead letters of a consumer that no longer sends any, and tells
// stream of each message. Only log entries of 0.3.0 and earlier need it.
func (c *Consumer) GiveUpDead(stream Stream) {
	a := (*opApplier)(c)
	c.stream, c.now = stream, 0
	for _, seq := range c.Dead() {
		c.headerDirty = true
		c.dead.end(seq)
		a.exceeded(seq)
	}
	a.raiseFloorByKey(c.isFloorDue())
}

// giveUp makes a message wait for its dead letter, if the message is still in the stream.
func (a *opApplier) giveUp(seq uint64, d Dead) {
	c := (*Consumer)(a)
	if _, dead := c.DeadOf(seq); dead || a.pending.get(seq) == nil {
		return
	}
	if !c.SendsLetters() || !a.stream.Has(seq) {
		a.exceeded(seq)
		a.stream.Lost(seq)
		return
	}
	a.endRest(a.pending.touch(seq))
	a.dead.set(seq, d)
	a.dead.fresh = true
	a.addTo(&a.Totals.Dead)
}

// flushDead writes the changed marks, and deletes the copies of messages that no longer wait.
func (c *Consumer) flushDead(keys Keys) {
	for seq := range c.dead.dirty {
		if _, waits := c.dead.of[seq]; !waits {
			keys.Unset(c.CopyKey(seq))
		}
	}
	c.dead.flush(c.key(keyDead), keys)
}

func (c *Consumer) eraseDead(keys Keys) {
	for _, seq := range c.Dead() {
		c.dead.end(seq)
	}
	c.flushDead(keys)
}
