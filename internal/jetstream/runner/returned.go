package runner

import (
	"bytes"

	"weir/internal/protocol/ascii"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// A dead letter that is sent back to one consumer is a message of the stream like any other, with a
// header that names this consumer. Every other consumer passes it by.

var returnedTo = []byte(stream.ReturnedToHeader)

// isForAnother reports whether a message was sent back to another consumer.
func (r *Runner) isForAnother(m *msg.Message) bool {
	if len(m.Header) <= len(returnedTo) || !bytes.Contains(m.Header, returnedTo) {
		return false
	}
	name, ok := ascii.GetHeader(m.Header, stream.ReturnedToHeader)
	return ok && name != r.id.Consumer
}

// mustPassBy reports whether a message is not for the consumer, although its filter matches.
func (r *Runner) mustPassBy(m *msg.Message) bool { return r.isForAnother(m) || r.isSchedule(m) }

// passBy finishes the next undelivered message without sending it. It is recorded as delivered and
// acknowledged, so that a stream with interest retention releases it. It takes no consumer
// sequence, because clients would take the gap for a lost message.
func (r *Runner) passBy(m *msg.Message) {
	r.advance(m)
	key := consumer.NoKey
	if r.keys != nil {
		key = r.keys.nextKey
		r.keys.rule.change(m.Seq, notPending)
	}
	r.recordPassed(m.Seq, key)
}

func (r *Runner) recordPassed(seq uint64, key consumer.Key) {
	now, cseq := r.wall.UnixNano(), r.state.Delivered.Consumer
	r.deltas.recordAs(shared, func(o *consumer.Ops) {
		if r.keys != nil {
			o.DeliverByKey(now, cseq, []consumer.Keyed{{Seq: seq, Key: key}})
		} else {
			o.Deliver(now, cseq, []uint64{seq})
		}
		o.Ack(seq)
	})
}

// Returned reports that the stream may have messages for other consumers up to a sequence. The
// runner passes them by even while no client pulls, so that they do not look like a backlog.
func (r *Runner) Returned(upTo uint64) {
	r.post(func(r *Runner) { r.returnedUpTo = upTo })
}

// passAhead passes by the next messages while they are not for this consumer. It reports whether it
// stopped only because the turn's budget was used up.
func (r *Runner) passAhead() (more bool) {
	m, upTo := &r.scratch.m, max(r.returnedUpTo, r.schedulesUpTo())
	if r.next <= r.lastTaken() { // reading passes them
		upTo = max(upTo, r.lastTaken())
	}
	if upTo == 0 {
		return false
	}
	for range turnBudget {
		if r.deltas.isFull() || !r.peek(m, upTo) || !r.mustPassBy(m) {
			return false
		}
		r.passBy(m)
	}
	return true
}

// peek reads the next undelivered message, for passBy, if it is not after a sequence.
func (r *Runner) peek(m *msg.Message, upTo uint64) bool {
	if s := r.sharing; s != nil {
		return len(s.fresh) > 0 && len(s.fresh[0].q.seqs) > 0 && s.fresh[0].q.seqs[0] <= upTo && r.loadWaiting(s.fresh[0].q, m) == ready
	}
	if r.order != nil { // a message that is not sent needs no place in the order
		r.order.next, r.order.nextKey = nil, consumer.NoKey
	}
	return r.next <= upTo && r.reserved.inherited == 0 && r.readNew(m) == ready
}
