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

// passBy finishes the next undelivered message without sending it. It is recorded as delivered and
// acknowledged, so that a stream with interest retention releases it. It takes no consumer
// sequence, because clients would take the gap for a lost message.
func (r *Runner) passBy(m *msg.Message) {
	r.advance(m)
	now, cseq := r.now.UnixNano(), r.state.Delivered.Consumer
	if r.keys != nil {
		r.keys.rule.change(m.Seq, notPending)
	}
	r.deltas.recordAs(shared, func(o *consumer.Ops) {
		if r.keys != nil {
			o.DeliverByKey(now, cseq, []consumer.Keyed{{Seq: m.Seq, Key: r.keys.nextKey}})
		} else {
			o.Deliver(now, cseq, []uint64{m.Seq})
		}
		o.Ack(m.Seq)
	})
}

// Returned reports that the stream may have messages for other consumers up to a sequence. The
// runner passes them by even while no client pulls, so that they do not look like a backlog.
func (r *Runner) Returned(upTo uint64) {
	r.post(func(r *Runner) { r.returnedUpTo = upTo })
}

// passReturned passes by the next messages while they are for other consumers. It reports whether
// it stopped only because the turn's budget was used up.
func (r *Runner) passReturned() (more bool) {
	m := &r.scratch.m
	for range turnBudget {
		if r.deltas.isFull() || !r.peek(m) || !r.isForAnother(m) {
			return false
		}
		r.passBy(m)
	}
	return true
}

// peek reads the next undelivered message, for passBy, if it is not after returnedUpTo.
func (r *Runner) peek(m *msg.Message) bool {
	if s := r.sharing; s != nil {
		return len(s.fresh) > 0 && len(s.fresh[0].q.seqs) > 0 && s.fresh[0].q.seqs[0] <= r.returnedUpTo && r.loadWaiting(s.fresh[0].q, m) == ready
	}
	if r.order != nil { // a message that is not sent needs no place in the order
		r.order.next, r.order.nextKey = nil, consumer.NoKey
	}
	return r.next <= r.returnedUpTo && r.reserved.inherited == 0 && r.readNew(m) == ready
}
