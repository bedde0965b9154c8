package consumer

import (
	"encoding/binary"
	"slices"
	"strings"

	"weir/internal/base"
)

// Attempt is a delivery that has failed. A consumer keeps the last attempts of a pending message
// for operators and for its dead letter.
type Attempt struct {
	Delivery uint32 // counts the message's deliveries from 1
	Time     int64  // when it ended, in Unix nanoseconds
	Client   string // the client's name, if that is known
	Ended    string // how it ended; one line
}

// EndedByPutOff is Attempt.Ended for a delivery that was put off, which a reason may follow. Such
// an attempt stays only until the next delivery with its number has ended.
const EndedByPutOff = "put_off"

// IsPutOff reports whether a worker has put the delivery off.
func (a Attempt) IsPutOff() bool { return strings.HasPrefix(a.Ended, EndedByPutOff) }

// maxAttempts is how many attempts of a message are kept.
const maxAttempts = 5

func (a *Attempt) append(dst []byte) []byte {
	dst = binary.AppendVarint(binary.AppendUvarint(dst, uint64(a.Delivery)), a.Time)
	return base.AppendBlock(base.AppendBlock(dst, a.Client), a.Ended)
}

func decodeAttempt(r *base.Decoder) Attempt {
	return Attempt{uint32(r.Uvarint()), r.Varint(), string(r.Block()), string(r.Block())}
}

// attempts is the mark with a message's attempts, oldest first. They stay encoded, because a
// million messages may have some.
type attempts string

// Append implements mark.
func (list attempts) Append(dst []byte) []byte { return append(dst, list...) }

func decodeAttempts(r *base.Decoder) (list []Attempt) {
	for len(r.Rest) > 0 && !r.Bad {
		list = append(list, decodeAttempt(r))
	}
	return list
}

// AttemptsOf returns the last attempts of a pending message, oldest first.
func (c *Consumer) AttemptsOf(seq uint64) []Attempt {
	list, _ := c.attempts.of[seq].(attempts)
	return decodeAttempts(&base.Decoder{Rest: []byte(list)})
}

// failed adds an attempt. A runner that has taken over may report a delivery for the second time,
// and knows less about it.
func (a *opApplier) failed(seq uint64, at Attempt) {
	p, list := a.pending.get(seq), (*Consumer)(a).AttemptsOf(seq)
	if p != nil && p.Latest != 0 {
		list = slices.DeleteFunc(list, Attempt.IsPutOff)
	}
	if p == nil || (len(list) > 0 && list[len(list)-1].Delivery >= at.Delivery) {
		return
	}
	list = append(list, at)
	var encoded []byte
	for _, at := range list[max(len(list)-maxAttempts, 0):] {
		encoded = at.append(encoded)
	}
	a.attempts.set(seq, attempts(encoded))
}

// rest lets a pending message wait until a time. A message that has left the stream has no retry
// to wait for.
func (a *opApplier) rest(seq uint64, until int64) {
	_, dead := (*Consumer)(a).DeadOf(seq)
	p := a.pending.touch(seq)
	switch {
	case p == nil || dead:
	case !a.stream.Has(seq):
		a.end(seq)
		(*Consumer)(a).EndedUnacked(seq)
		a.stream.Lost(seq)
	default:
		a.endRest(p)
		p.Resting, p.Time = true, until
		a.resting++
	}
}

func (a *opApplier) putOff(seq, latest uint64, uncounted bool) {
	if p := a.pending.touch(seq); p != nil {
		p.Latest, p.Uncounted = max(latest, 1), uncounted
	}
}

// endRest is called when a message is with a client again, or is given up. p may be nil.
func (a *opApplier) endRest(p *Pending) {
	if p != nil && p.Resting {
		p.Resting = false
		a.resting--
	}
}

// NumRetries returns how many messages wait for their retries, or are due and wait for a client.
func (c *Consumer) NumRetries() int {
	if !c.Options.Retries() {
		return 0
	}
	return c.resting
}

// NextRetry returns when the next retry is due, or 0 if no message waits, and how many retries are
// due at the time now. Times are in Unix nanoseconds.
func (c *Consumer) NextRetry(now int64) (at int64, due int) {
	if c.NumRetries() == 0 {
		return 0, 0
	}
	c.pending.ascend(0, func(p Pending) bool {
		if !p.Resting {
			return true
		}
		if p.Time <= now {
			due++
		}
		if p.Time == NotSent {
			p.Time = c.LastDelivered
		}
		if at == 0 || p.Time < at {
			at = p.Time
		}
		return true
	})
	return at, due
}
