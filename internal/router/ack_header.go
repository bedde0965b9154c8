package router

import (
	"bytes"

	"weir/internal/protocol/wire"
)

// AckHeader is the header that names the reply subject of a delivery. A stream acknowledges that
// delivery when it stores the message (package ackpublish).
const AckHeader = "Weir-Ack"

// MaxAckSubject is the maximum length of the subject in AckHeader. It matches the default limit for
// subjects in a PUB.
const MaxAckSubject = 4096

var ackHeader = []byte(AckHeader)

// SenderNumber marks a connection's messages with the connection's ID, starting with its first
// message that acknowledges deliveries. A stream has to store the messages that follow such a
// message in order, so it needs to know which messages come from the same sender.
type SenderNumber struct {
	ID   uint64 // the connection's ID on this node
	acks bool
}

// Mark sets Msg.Sender.
func (s *SenderNumber) Mark(m *Msg) {
	s.acks = s.acks || len(m.Header) > 0 && bytes.Contains(m.Header, ackHeader)
	m.Sender = 0
	if s.acks {
		m.Sender = uint32(s.ID)
	}
}

// withoutRights returns the header for a message that enters another account, where its publisher
// may not acknowledge deliveries. AckHeader is kept, but with a value that every stream refuses. If
// it were removed, the message would be stored although its delivery is not acknowledged.
func withoutRights(header []byte) []byte { return WithoutAck(header, "from another account") }

// WithoutAck replaces the value of AckHeader, if there is one, by the reason why it does not count.
func WithoutAck(header []byte, reason string) []byte {
	if !bytes.Contains(header, ackHeader) {
		return header
	}
	if _, ok := wire.GetHeader(header, AckHeader); !ok {
		return header
	}
	return wire.SetHeader(header, AckHeader, reason)
}

// mapAckHeaders returns m, or a copy in which change has replaced each subject in AckHeader.
func mapAckHeaders(m *Msg, change func(ack string) string) *Msg {
	if !bytes.Contains(m.Header, ackHeader) {
		return m
	}
	var lines []byte
	for line := range bytes.Lines(m.Header) {
		value, ok := bytes.CutPrefix(line, []byte(AckHeader+":"))
		if ack := bytes.TrimSpace(value); ok && isAck(ack) {
			line = bytes.Replace(line, ack, []byte(change(string(ack))), 1)
		}
		lines = append(lines, line...)
	}
	out := *m
	out.Header = lines
	return &out
}

// withoutOrders disarms the headers that ask for an ack or a trace, in a message that the server
// publishes on behalf of a user. Streams do so when they store a publish, but a backup or the
// origin of a mirror may bring such headers.
func withoutOrders(m *Msg) *Msg {
	dest, traced := askedDest(m.Header)
	if !bytes.Contains(m.Header, ackHeader) && (!traced || dest == traceDisabled) {
		return m
	}
	out := *m
	out.Header = withoutRights(WithoutTrace(m.Header))
	return &out
}
