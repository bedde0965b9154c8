package consumer

import (
	"errors"
	"fmt"

	"weir/internal/base"
)

var errOps = errors.New("consumer operations cannot be read")

// opVisitor receives decoded operations.
type opVisitor interface {
	deliver(time int64, consumerSeq, seq uint64)
	redeliver(time int64, consumerSeq, seq uint64, deliveries uint32)
	ack(seq uint64)
	term(seq uint64)
	finishedLate(seq uint64)
	ackAll(seq uint64)
	touch(seq uint64, time int64)
	skip(seq uint64)
	exceeded(seq uint64)
	pin(time int64, group, id string)
	deliverByKey(time int64, consumerSeq, seq uint64, key Key)
	keyWaits(w WaitingKey)
	hold(seq uint64, by Holder)
	giveUp(seq uint64, d Dead)
	reserve(seq uint64)
	rest(seq uint64, until int64)
	failed(seq uint64, a Attempt)
	putOff(seq, latest uint64, uncounted bool)
}

// decodeOps calls v for each operation in buf. It does not validate buf first, so call CheckOps
// before.
func decodeOps(buf []byte, v opVisitor) error {
	r := base.Decoder{Rest: buf}
	for len(r.Rest) > 0 && !r.Bad {
		switch op := r.Byte(); op {
		case opDeliver:
			time, consumerSeq := r.Varint(), r.Uvarint()
			decodeSeqs(&r, func(seq uint64) {
				v.deliver(time, consumerSeq, seq)
				consumerSeq++
			})
		case opRedeliver:
			time, consumerSeq := r.Varint(), r.Uvarint()
			for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
				seq, deliveries := r.Uvarint(), r.Uvarint()
				if !r.Bad {
					v.redeliver(time, consumerSeq, seq, uint32(deliveries))
				}
				consumerSeq++
			}
		case opFinishedLate:
			decodeSeqs(&r, v.finishedLate)
		case opTerm:
			decodeSeqs(&r, v.term)
		case opAck:
			decodeSeqs(&r, v.ack)
		case opExceeded:
			decodeSeqs(&r, v.exceeded)
		case opAckAll:
			seq := r.Uvarint()
			if !r.Bad {
				v.ackAll(seq)
			}
		case opTouch:
			seq, time := r.Uvarint(), r.Varint()
			if !r.Bad {
				v.touch(seq, time)
			}
		case opSkip:
			seq := r.Uvarint()
			if !r.Bad {
				v.skip(seq)
			}
		case opPin:
			time, group, id := r.Varint(), r.Block(), r.Block()
			if !r.Bad {
				v.pin(time, string(group), string(id))
			}
		default:
			if !decodeOptionOp(op, &r, v) {
				return fmt.Errorf("%w: unknown operation %d", errOps, op)
			}
		}
	}
	if r.Bad {
		return errOps
	}
	return nil
}

// decodeOptionOp decodes one of the operations that came with Weir's options. It returns false if
// op is unknown.
func decodeOptionOp(op byte, r *base.Decoder, v opVisitor) bool {
	switch op {
	case opDeliverInOrder:
		decodeKeyed(r, narrowKeys, v)
	case opDeliverWide:
		decodeKeyed(r, wideKeys, v)
	case opKeyWaits:
		w := decodeWaitingKey(narrowKeys.decode(r), r)
		if !r.Bad {
			v.keyWaits(w)
		}
	case opWideKeyWaits:
		w := decodeWaitingKey(wideKeys.decode(r), r)
		if !r.Bad {
			v.keyWaits(w)
		}
	case opHold:
		seq, by := r.Uvarint(), DecodeHolder(r)
		if !r.Bad {
			v.hold(seq, by)
		}
	case opGiveUp:
		seq, d := r.Uvarint(), decodeDead(r)
		if !r.Bad {
			v.giveUp(seq, d)
		}
	case opReserve:
		seq := r.Uvarint()
		if !r.Bad {
			v.reserve(seq)
		}
	case opRest:
		seq, until := r.Uvarint(), r.Varint()
		if !r.Bad {
			v.rest(seq, until)
		}
	case opFailed:
		seq, a := r.Uvarint(), decodeAttempt(r)
		if !r.Bad {
			v.failed(seq, a)
		}
	case opPutOff:
		seq, latest, uncounted := r.Uvarint(), r.Uvarint(), r.Byte() == 1
		if !r.Bad {
			v.putOff(seq, latest, uncounted)
		}
	default:
		return false
	}
	return true
}

func decodeKeyed(r *base.Decoder, keys keySize, v opVisitor) {
	time, consumerSeq, seq := r.Varint(), r.Uvarint(), uint64(0)
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		seq += uint64(r.Varint())
		key := keys.decode(r)
		if !r.Bad {
			v.deliverByKey(time, consumerSeq, seq, key)
		}
		consumerSeq++
	}
}

// decodeSeqs reads what appendSeqs wrote. It accepts any sequence, because clients may acknowledge
// even the highest uint64. A run that passes that value wraps around to zero.
func decodeSeqs(r *base.Decoder, visit func(uint64)) {
	next, total := uint64(0), uint64(0)
	for runs := r.Uvarint(); runs > 0 && !r.Bad; runs-- {
		first := next + uint64(r.Varint())
		n := r.Uvarint()
		total += n
		if n > maxRun || total > maxRun {
			r.Fail()
		}
		if r.Bad {
			return
		}
		for i := range n {
			visit(first + i)
		}
		next = first + n
	}
}

// CheckOps returns an error unless all operations in buf can be decoded. It applies none of them.
func CheckOps(buf []byte) error { return decodeOps(buf, nopVisitor{}) }

// AcksIn calls visit for each message that buf acknowledges or terminates. It fails as CheckOps
// does.
func AcksIn(buf []byte, visit func(seq uint64)) error {
	return decodeOps(buf, ackVisitor{visit: visit})
}

type ackVisitor struct {
	nopVisitor
	visit func(seq uint64)
}

func (v ackVisitor) ack(seq uint64)    { v.visit(seq) }
func (v ackVisitor) term(seq uint64)   { v.visit(seq) }
func (v ackVisitor) ackAll(seq uint64) { v.visit(seq) }

// HasRecentOps reports whether buf, which must have passed CheckOps, has an operation that release
// 0.3.0 does not know and that needs no option for jobs.
func HasRecentOps(buf []byte) bool {
	var v recentVisitor
	return decodeOps(buf, &v) == nil && v.found
}

type recentVisitor struct {
	nopVisitor
	found bool
}

func (v *recentVisitor) reserve(uint64)         { v.found = true }
func (v *recentVisitor) failed(uint64, Attempt) { v.found = true }

type nopVisitor struct{}

func (nopVisitor) deliver(int64, uint64, uint64)           {}
func (nopVisitor) redeliver(int64, uint64, uint64, uint32) {}
func (nopVisitor) ack(uint64)                              {}
func (nopVisitor) finishedLate(uint64)                     {}
func (nopVisitor) term(uint64)                             {}
func (nopVisitor) ackAll(uint64)                           {}
func (nopVisitor) touch(uint64, int64)                     {}
func (nopVisitor) skip(uint64)                             {}
func (nopVisitor) exceeded(uint64)                         {}
func (nopVisitor) pin(int64, string, string)               {}
func (nopVisitor) deliverByKey(int64, uint64, uint64, Key) {}
func (nopVisitor) keyWaits(WaitingKey)                     {}
func (nopVisitor) hold(uint64, Holder)                     {}
func (nopVisitor) giveUp(uint64, Dead)                     {}
func (nopVisitor) reserve(uint64)                          {}
func (nopVisitor) rest(uint64, int64)                      {}
func (nopVisitor) failed(uint64, Attempt)                  {}
func (nopVisitor) putOff(uint64, uint64, bool)             {}
