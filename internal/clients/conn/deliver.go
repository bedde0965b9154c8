package conn

import (
	"bytes"

	"weir/internal/base"
	"weir/internal/jetstream/pulls"
	"weir/internal/protocol/api"
	"weir/internal/router"
)

// The router delivers to a Session.
var _ router.Client = (*Session)(nil)

// Describe returns the known facts about the client.
func (s *Session) Describe() *router.ClientInfo { return s.info.Load() }

// WantsNoResponders reports whether the client wants a status message when its request has no
// responders.
func (s *Session) WantsNoResponders() bool { return s.wantsNoResponders.Load() }

// Flush starts writing the queued data.
func (s *Session) Flush() <-chan struct{} { return s.out.Flush() }

// Receive queues a message for the client.
func (s *Session) Receive(sub *router.Sub, b *router.Batch, m *router.Msg) bool {
	if r := api.RepetitionOf(base.View(m.Reply)); r != api.NoRepetition && !pulls.NeedsLastAgain(s.Describe().Lang, r) {
		return false
	}
	return s.pulls.Intercept(sub, m) || s.receive(sub, b, m)
}

// Pulls implements pulls.Connection.
func (s *Session) Pulls() *pulls.Client { return &s.pulls }

// SendStatus implements pulls.Connection.
func (s *Session) SendStatus(sub *router.Sub, reply string, status []byte) {
	s.receive(sub, nil, &router.Msg{Subject: []byte(reply), Header: status})
	s.Flush()
}

func (s *Session) receive(sub *router.Sub, b *router.Batch, m *router.Msg) bool {
	if (sub.Filtered || s.refilter.Load()) && s.present.Load().Permissions.DeniesDelivery(m.Route(), sub.Queue) {
		return false
	}
	if !s.hasWork.Load() && (len(m.Reply) > 0 || !bytes.HasPrefix(m.Subject, []byte("_INBOX"))) {
		s.hasWork.Store(true)
	}
	if len(m.Reply) > 0 && s.replies.Any() {
		s.replies.Allow(m.Reply, s.server.clock.Now())
	}
	if s.server.cfg().Log.Traces() {
		s.Logger().Tracef("->> [%s]", messageLine("MSG", m, m.Subject, sub.WireSID(), m.Reply))
	}
	length := framing + len(sub.WireSID()) + len(m.Subject) + len(m.Reply) + len(m.Header) + len(m.Payload)
	encode := func(dst []byte) ([]byte, int) { return s.protocol.AppendMsg(dst, sub, m) }
	if s.listener.Protocol == nil {
		return s.enqueue(b, length, encode) // encoding a NATS MSG cannot panic
	}
	queued := false
	s.Contain(func() { queued = s.enqueue(b, length, encode) }) // a panic must not end the publisher's connection
	return queued
}

// framing is an upper bound for the bytes that a protocol adds to the parts of a message. For NATS
// these are the verb, spaces, sizes and line ends.
const framing = 32

// enqueue queues a message. encode appends the message and returns the size of its payload. enqueue
// reports false if encode appended nothing or the connection is ending.
func (s *Session) enqueue(b *router.Batch, length int, encode func(dst []byte) ([]byte, int)) bool {
	queued, fits := s.tryEnqueue(b, length, encode)
	if !fits {
		s.overflow()
	}
	return queued && fits
}

func (s *Session) tryEnqueue(b *router.Batch, length int, encode func(dst []byte) ([]byte, int)) (queued, fits bool) {
	s.out.Lock()
	defer s.out.Unlock()
	if !s.out.OpenLocked() {
		return false, true
	}
	tail := s.out.RoomLocked(length)
	text, size := encode(tail)
	if len(text) == len(tail) {
		return false, true
	}
	if b != nil {
		b.Touch(&s.mark, s)
	}
	s.out.CountLocked(size)
	return true, s.out.PutLocked(text)
}
