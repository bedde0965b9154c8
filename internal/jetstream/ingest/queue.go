package ingest

import (
	"slices"

	"weir/internal/protocol/apierr"
	"weir/internal/router"
	"weir/internal/state/groupstate"
)

// queue has commands that are to be proposed, in order.
type queue struct {
	full     []*batch
	open     *batch // the last command, which is being filled; may be nil
	bytes    int    // in open and full
	messages int
}

// closeOpen closes the command that is being filled, so that the next message starts a new one.
func (q *queue) closeOpen() {
	if q.open != nil {
		q.full = append(q.full, q.open)
		q.open = nil
	}
}

// push adds a whole command at the end.
func (q *queue) push(b *batch) {
	q.closeOpen()
	q.insert(b)
}

// insert adds a complete command after the other complete ones, but before the command that is
// being filled.
func (q *queue) insert(b *batch) {
	q.full = append(q.full, b)
	q.count(b, 1)
}

// putBack returns commands to the front of the queue.
func (q *queue) putBack(list ...*batch) {
	q.full = slices.Concat(list, q.full)
	for _, b := range list {
		q.count(b, 1)
	}
}

func (q *queue) count(b *batch, sign int) {
	q.bytes += sign * b.size
	q.messages += sign * b.messages()
}

// next removes the first command; nil if there is none.
func (q *queue) next() *batch {
	var b *batch
	switch {
	case len(q.full) > 0:
		b = q.full[0]
		q.full[0] = nil
		q.full = q.full[1:]
	case q.open != nil:
		b, q.open = q.open, nil
	default:
		return nil
	}
	q.count(b, -1)
	return b
}

func (q *queue) all() []*batch {
	if q.open == nil {
		return q.full
	}
	return append(slices.Clone(q.full), q.open)
}

// gatherLocked adds a message to the command that is being filled in q, which is the ingest's queue
// or a line. It returns an error if there is no room. part is nil unless the message belongs to a
// fast batch, and trace is nil unless it is traced.
func (in *Ingest) gatherLocked(q *queue, m *router.Msg, part *fastPart, trace *tracedMessage) *apierr.Error {
	size := len(m.Subject) + len(m.Header) + len(m.Payload) + 8
	if !in.hasRoomLocked(q, 1, size) {
		return apierr.JSStreamTooManyRequests
	}
	if e := in.replica.CheckStorage(len(m.Subject), m.Header, len(m.Payload)); e != nil {
		return e
	}
	q.bytes += size
	q.messages++
	if len(m.Reply) > 0 {
		in.noteReturnLocked()
	}
	if q != &in.queue {
		in.lineBytes += size
	}
	in.reserve(size)
	if part != nil && q.open != nil && q.open.kind != groupstate.KindFastPublish {
		q.closeOpen()
	}
	b := q.open
	if b == nil {
		b = in.newBatch()
		q.open = b
		if part != nil {
			b.kind = groupstate.KindFastPublish
		}
	}
	b.size += size
	if b.kind == groupstate.KindFastPublish {
		if part == nil {
			part = &fastPart{}
		}
		b.cmd = groupstate.AppendPart(b.cmd, part.FastPart)
		b.parts = append(b.parts, *part)
	}
	if trace != nil {
		trace.at = len(b.replies)
		b.traced = append(b.traced, trace)
	}
	b.cmd = groupstate.AppendMessage(b.cmd, m.Subject, m.Header, m.Payload)
	b.replies = append(b.replies, string(m.Reply))
	if len(b.cmd) >= MaxCommandBytes || len(b.replies) >= MaxCommandMsgs {
		q.closeOpen()
	}
	return nil
}

// hasRoomLocked reports whether q has room for more messages and bytes. An empty queue accepts any
// size. Without room, publishers get error 10167.
func (in *Ingest) hasRoomLocked(q *queue, messages, bytes int) bool {
	limits := &in.node.limits.Load().backlog
	within := int(in.node.waiting.Load())+bytes <= limits.ofAll()
	if q != &in.queue {
		return in.lineBytes == 0 || within && in.lineBytes+bytes <= limits.bytes() && q.bytes+bytes <= maxLineBytes
	}
	return q.messages == 0 || within && q.messages+messages <= limits.messages() && q.bytes+bytes <= limits.bytes()
}

func (in *Ingest) newBatch() *batch {
	b, ok := in.node.spare.Get().(*batch)
	if !ok {
		b = new(batch)
	}
	*b = batch{
		kind: groupstate.KindPublish, begun: in.node.Clock.Now(), cmd: append(b.cmd[:0], make([]byte, headRoom)...), room: headRoom,
		replies: b.replies[:0], parts: b.parts[:0],
	}
	return b
}
