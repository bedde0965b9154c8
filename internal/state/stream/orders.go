package stream

import (
	"bytes"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
)

// # Orders
//
// Some headers make a stream change or read messages of other subjects than the message's own. Only
// the publisher's server knows its permissions, and only the stream can answer it. So that server
// reads the headers with OrdersOf, exactly as a stream would, and marks those that it does not
// permit with Forbid. Streams of all releases, and those of nats-server, refuse such a message.

// OrderKind says what an Order does with its subject.
type OrderKind uint8

// The kinds of orders.
const (
	PurgesAll  OrderKind = iota // deletes all messages of the stream
	PurgesMany                  // deletes the messages that the message's own subject matches as a pattern
	Adds                        // adds messages
	Reads                       // copies the last message
	Ends                        // ends a schedule
)

// Order is a header that reaches beyond the subject of its message.
type Order struct {
	Kind            OrderKind
	Header, Subject string
}

// MayHaveOrders is a fast test that is false for most header blocks without orders. It looks only
// at the beginnings of lines, because a search would stop at each "Nats-".
func MayHaveOrders(header []byte) bool {
	for rest := base.View(header); ; {
		end := strings.IndexByte(rest, '\n')
		if end < 0 {
			return false
		}
		rest = rest[end+1:]
		if strings.HasPrefix(rest, headerRollup) || strings.HasPrefix(rest, schedulePrefix) {
			return true
		}
	}
}

// OrdersOf returns the orders of a message, and the only stream that would take it if a header
// names one. The results share memory with the arguments. They hold after later changes of the
// block only if that is a result of wire.WithFullLineEnds.
func OrdersOf(subj string, header []byte) (list []Order, onlyStream string) {
	var exact, loose directives // streams differ in Stream.ExactHeaders
	exact.parse(header, true)
	loose.parse(header, false)
	list = exact.orders(nil, subj)
	if loose != exact {
		return loose.orders(list, subj), ""
	}
	return list, exact.expectedStream
}

// orders leaves out the subjects that checkScheduling refuses.
func (d *directives) orders(list []Order, subj string) []Order {
	sched := &d.schedule
	add := func(kind OrderKind, header, named string) {
		if subject.ValidLiteral(named) {
			list = append(list, Order{kind, header, named})
		}
	}
	replacesSubject := d.rollup == rollupSubject || sched.pattern != ""
	switch {
	case d.rollup == rollupAll:
		list = append(list, Order{PurgesAll, headerRollup, ""})
	case replacesSubject && subject.HasWildcard(subj):
		list = append(list, Order{PurgesMany, headerRollup, subj})
	}
	switch {
	case sched.pattern != "":
		add(Adds, headerScheduleTarget, sched.target)
		add(Reads, headerScheduleSource, sched.source)
	case sched.next == nextPurge:
		add(Ends, headerScheduler, sched.scheduler)
	}
	return list
}

// forbiddenPrefix begins the value of a header that Forbid has added. It is neither a subject nor a
// kind of rollup.
const forbiddenPrefix = "no permission to publish to "

// maxForbidden is how many bytes of the subject that value has.
const maxForbidden = 256

// Forbid returns a copy of a header block that streams refuse for the Order in the header name.
// needed is the subject whose permission the publisher lacks.
func Forbid(header []byte, name, needed string) []byte {
	return withFirst(header, name, forbiddenPrefix+base.Shorten(needed, maxForbidden))
}

// OnlyFor returns a copy of a header block that all streams refuse but the one with that name.
func OnlyFor(header []byte, name string) []byte { return withFirst(header, headerExpectedStream, name) }

// withFirst gives a header a new first value, which is the one that counts.
func withFirst(header []byte, name, value string) []byte {
	status, rest, _ := bytes.Cut(header, crlf)
	return slices.Concat(status, crlf, []byte(name+": "+value), crlf, rest)
}

// WithoutOrders returns a header block with which a message that was stored before has no orders
// for the next stream. That stream stores it, unless it is a schedule.
func WithoutOrders(subj string, header []byte) []byte {
	header = wire.WithFullLineEnds(header)
	orders, _ := OrdersOf(subj, header)
	for _, o := range orders {
		header = wire.DelHeader(header, headerExpectedStream) // it may be of OnlyFor
		switch o.Kind {
		case PurgesAll, PurgesMany:
			header = wire.DelHeader(header, headerRollup)
		case Ends:
			header = wire.DelHeader(wire.DelHeader(header, headerScheduler), headerScheduleNext)
		}
	}
	orders, _ = OrdersOf(subj, header)
	for _, o := range orders {
		header = Forbid(header, o.Header, o.Subject)
	}
	return header
}

// orForbidden returns the error for a refused message: e, unless Forbid has marked a header.
func orForbidden(e *apierr.Error, header []byte) *apierr.Error {
	if !MayHaveOrders(header) {
		return e
	}
	for _, name := range []string{headerRollup, headerScheduleTarget, headerScheduleSource, headerScheduler} {
		if needed, ok := strings.CutPrefix(string(headerValue(header, name)), forbiddenPrefix); ok {
			return apierr.WeirForbidden(name, needed)
		}
	}
	return e
}
