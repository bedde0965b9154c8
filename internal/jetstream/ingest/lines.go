package ingest

import (
	"weir/internal/base"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/router"
)

// A stream stores the messages of one connection in the order in which they were sent. A message
// that acknowledges deliveries must wait until these are held, so later messages of its connection
// must wait, too. They wait in a line for that connection, so that other connections are not
// delayed. The deliveries of all messages in a line are held concurrently.

// publisher identifies a connection by its node, and by its router.Msg.Sender on that node.
type publisher struct {
	node   base.NodeID
	number uint64
}

// unnumbered is the start of the numbers that are made up for publishers without a number, such
// as the server itself. Each of their messages that acknowledges deliveries gets a line to itself.
const unnumbered = 1 << 32

// line holds the messages of one publisher, starting with a result whose deliveries are not held
// yet.
type line struct {
	queue
	// before is the ingest's command that was being filled when the line began. It may have earlier
	// messages of the publisher.
	before *batch
	// acks are the deliveries that results in the line acknowledge.
	acks deliveries
	// behind counts the results that have not begun to hold, because an earlier one names a message
	// of theirs.
	behind int
}

// deliveries counts, for each message, the results that acknowledge it. A result must not hold a
// message that an earlier result of its line needs, not even by a later delivery: each would wait
// for the other.
type deliveries map[ackpublish.Message]int

// add adds the deliveries of a batch, or removes them if sign is -1. It reports whether any of them
// was in the set before.
func (d deliveries) add(b *batch, sign int) (known bool) {
	if b.result == nil {
		return false
	}
	for _, ack := range b.result.publish.Acks {
		known = known || d[ackpublish.MessageOf(ack)] > 0
	}
	for _, ack := range b.result.publish.Acks {
		m := ackpublish.MessageOf(ack)
		d[m] += sign
		if d[m] == 0 {
			delete(d, m)
		}
	}
	return known
}

// maxLineBytes bounds the bytes in one line. All lines together have the same limit as the ingest's
// queue.
const maxLineBytes = 16 << 20

// queueOfLocked returns the queue for a publisher's next message: its line if it has one, or else
// the ingest's queue.
func (in *Ingest) queueOfLocked(node base.NodeID, m *router.Msg) *queue {
	if m.Sender != 0 && len(in.lines) > 0 {
		if l := in.lines[publisher{node, uint64(m.Sender)}]; l != nil {
			return &l.queue
		}
	}
	return &in.queue
}

// beginLineLocked returns the line of a publisher, and creates it if necessary.
func (in *Ingest) beginLineLocked(node base.NodeID, m *router.Msg) (publisher, *line) {
	from := publisher{node, uint64(m.Sender)}
	if m.Sender == 0 {
		in.unnumbered++
		from.number = unnumbered + in.unnumbered
	}
	l := in.lines[from]
	if l == nil {
		l = &line{before: in.open, acks: make(deliveries)}
		base.Put(&in.lines, from, l)
	}
	return from, l
}

// advanceLocked moves the commands at the front of a line to the ingest's queue, up to the first
// that still waits for its deliveries.
func (in *Ingest) advanceLocked(from publisher) {
	l := in.lines[from]
	if l == nil {
		return
	}
	if len(l.full) > 0 && l.full[0].waits() {
		return
	}
	if l.before != nil && l.before == in.open {
		in.closeOpen()
	}
	for len(l.full) > 0 && !l.full[0].waits() || len(l.full) == 0 && l.open != nil {
		b := l.next()
		l.acks.add(b, -1)
		in.lineBytes -= b.size
		b.urgent = true
		in.insert(b)
	}
	if len(l.full) == 0 {
		delete(in.lines, from)
		return
	}
	in.holdFreedLocked(from, l)
}

// holdFreedLocked starts the holds of all results whose messages no earlier result of the line
// names any more. A client that has missed its answers repeats hundreds of results. If each began
// only at the front, they would take a round trip each, and the new results behind them would be
// repeated in turn.
func (in *Ingest) holdFreedLocked(from publisher, l *line) {
	if l.behind == 0 {
		return
	}
	before := make(deliveries)
	for _, b := range l.full {
		if !before.add(b, 1) && b.waits() && !b.result.holding {
			l.behind--
			in.holdLocked(from, b, holdTime)
		}
	}
}

// endLinesLocked appends all lines to the ingest's queue. That is needed when the leader changes,
// because forwarded messages do not name their publishers.
func (in *Ingest) endLinesLocked() {
	if len(in.lines) == 0 {
		return
	}
	in.closeOpen()
	for _, l := range in.lines {
		for b := l.next(); b != nil; b = l.next() {
			if b.waits() {
				b.drop() // its hold is tried again, with a shorter timeout
			}
			in.insert(b)
		}
	}
	in.lines, in.lineBytes = nil, 0
}
