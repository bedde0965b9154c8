package ingest

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

const (
	// maxAcks bounds the deliveries that one publish acknowledges.
	maxAcks = 1000
	// holdTime is how long the runners may take to hold the deliveries of a publish. Clients wait
	// for five seconds by default.
	holdTime = 4 * time.Second
	// forwardedHoldTime replaces holdTime for a result that a former leader has forwarded. It is
	// shorter because all messages of the stream wait behind that result.
	forwardedHoldTime = 500 * time.Millisecond
	// maxUrgent bounds the urgent commands in flight, which come from lines. Each has only one or a
	// few messages.
	maxUrgent = 512
)

// result is the extra state of a batch that acknowledges deliveries, which is a single message or
// an atomic batch. Its command is proposed once the deliveries are held.
type result struct {
	publish *ackpublish.Publish
	hold    Hold // nil until the deliveries are held
	// attempt numbers the attempts to hold the deliveries. The outcome of any but the latest
	// attempt is discarded.
	attempt int
	holding bool // the last attempt is under way
	refused bool // the hold failed, so the batch is not stored
}

// Hold is an *ackpublish.Hold.
type Hold interface {
	Term() uint64
	Command(now int64) *groupstate.StoreAndAck
	End()
	Release()
}

// waits reports whether b waits for deliveries to be held.
func (b *batch) waits() bool { return b.result != nil && b.result.hold == nil && !b.result.refused }

// whole returns b if the result is an atomic batch, and nil if it is a single message.
func (b *batch) whole() *batch {
	if b.id == "" {
		return nil
	}
	return b
}

// newResult returns the batch for messages whose headers name deliveries to acknowledge. id is
// empty unless the messages are an atomic batch.
func newResult(body []byte, reply, id string, count int) (*batch, *apierr.Error) {
	acks, rest, e := cutAcks(body)
	if e != nil {
		return nil, e
	}
	p := &ackpublish.Publish{Acks: acks, Body: rest}
	if id != "" {
		p.Manner = groupstate.Batch
	}
	return &batch{
		kind: groupstate.KindStoreAndAck, cmd: body, replies: []string{reply}, size: len(body), id: id, count: count, urgent: true,
		result: &result{publish: p},
	}, nil
}

func (in *Ingest) takeAcking(node base.NodeID, m *router.Msg, trace *tracedMessage) {
	reply := string(m.Reply)
	b, e := newResult(groupstate.AppendMessage(nil, m.Subject, m.Header, m.Payload), reply, "", 1)
	in.mu.Lock()
	takes, noAck := in.role.takes(), in.rules.NoAck
	if takes && e == nil {
		if e = in.checkSizeLocked(m); e == nil {
			e = in.addResultLocked(node, m, b)
		}
	}
	in.mu.Unlock()
	switch {
	case !takes:
		in.refuseAll([]string{reply})
		trace.failed(errNotLed)
	case e != nil:
		in.answerRefused(reply, e, noAck)
		trace.failed(e)
	default:
		trace.stored(true)
	}
}

// addResultLocked adds a result to the line of its publisher. m is the result's last message.
func (in *Ingest) addResultLocked(node base.NodeID, m *router.Msg, b *batch) *apierr.Error {
	from, q := publisher{}, &in.queue // no line while relaying: the next leader holds the deliveries
	var l *line
	if in.role == leading {
		from, l = in.beginLineLocked(node, m)
		q = &l.queue
		defer in.advanceLocked(from) // also removes the line if it is still empty
	}
	if !in.hasRoomLocked(q, b.count, b.size) {
		return apierr.JSStreamTooManyRequests
	}
	if e := in.replica.CheckStorage(0, nil, b.size); e != nil {
		return e
	}
	in.reserve(b.size)
	q.push(b)
	if l != nil {
		in.lineBytes += b.size
		if l.acks.add(b, 1) {
			l.behind++
		} else {
			in.holdLocked(from, b, holdTime)
		}
	}
	return nil
}

// holdLocked starts to hold the deliveries of a result. from is the publisher in whose line the
// result waits.
func (in *Ingest) holdLocked(from publisher, b *batch, within time.Duration) {
	r := b.result
	r.attempt++
	r.holding = true
	attempt := r.attempt
	in.replica.Hold(r.publish, within, func(h Hold, refused stream.Published) {
		in.mu.Lock()
		current := r.attempt == attempt
		if current {
			r.hold, r.holding, r.refused = h, false, h == nil
			in.advanceLocked(from)
			in.proposeSoonLocked()
		}
		in.mu.Unlock()
		switch {
		case current && h == nil:
			in.ack(b.replies[0], b.whole(), &groupstate.Published{Published: refused}, nil)
		case !current && h != nil:
			h.Release()
		}
	})
}

// awaitsHoldLocked reports whether the next command in the ingest's queue waits for its deliveries
// to be held, and starts the holds if so. Only results from a former leader or an earlier term wait
// there.
func (in *Ingest) awaitsHoldLocked() bool {
	if len(in.full) == 0 || in.full[0].result == nil {
		return false
	}
	if r := in.full[0].result; r.hold != nil && r.hold.Term() != in.term {
		in.full[0].drop()
	}
	if !in.full[0].waits() {
		return false
	}
	before := make(deliveries)
	for _, b := range in.full {
		if !before.add(b, 1) && b.waits() && !b.result.holding {
			in.holdLocked(publisher{}, b, forwardedHoldTime)
		}
	}
	return true
}

// drop releases the deliveries of a result that will not be proposed with its current hold.
func (b *batch) drop() {
	r := b.result
	if r == nil {
		return
	}
	r.attempt++
	if r.hold != nil {
		r.hold.Release()
	}
	r.hold, r.holding = nil, false
}

// AnswerResult answers the publisher of a result. It returns false if r is the reply to another
// kind of command.
func (in *Ingest) AnswerResult(r *groupstate.Reply) bool {
	if r.Published == nil && !r.Late {
		return false
	}
	b := in.applied(r.Request)
	if b == nil {
		return false
	}
	p := groupstate.Published{Published: stream.Published{Err: apierr.WeirAckTimeout}} // the answer if the hold's term is over
	if r.Published != nil {
		p.Published = *r.Published
	}
	if p.Err != nil {
		b.result.hold.Release()
	} else {
		b.result.hold.End()
	}
	in.ack(b.replies[0], b.whole(), &p, nil)
	in.More()
	return true
}

// cutAcks removes the Weir-Ack headers from the messages in body, and returns their values.
func cutAcks(body []byte) (acks []string, rest []byte, e *apierr.Error) {
	rest = groupstate.MapHeaders(body, func(header []byte) []byte {
		if specialHeaders(header)&acking == 0 {
			return header
		}
		wire.VisitHeaders(header, func(key, value []byte) bool {
			if string(key) == router.AckHeader {
				acks = append(acks, string(value))
			}
			return true
		})
		return wire.DelHeader(header, router.AckHeader)
	})
	for _, ack := range acks {
		if len(ack) > router.MaxAckSubject {
			return nil, nil, apierr.WeirAckInvalid(fmt.Sprintf("more than %d bytes", router.MaxAckSubject))
		}
		if !strings.HasPrefix(ack, api.AckPrefix) {
			return nil, nil, apierr.WeirAckInvalid("want the reply subject of a delivery in the stream's account")
		}
	}
	if len(acks) > maxAcks {
		return nil, nil, apierr.WeirAckInvalid(fmt.Sprintf("more than %d deliveries", maxAcks))
	}
	return acks, rest, nil
}

func hasAcks(body []byte) (found bool) {
	if bytes.Contains(body, ackHeader) { // the match may be in a payload
		groupstate.MapHeaders(body, func(header []byte) []byte {
			found = found || specialHeaders(header)&acking != 0
			return header
		})
	}
	return found
}
