package conn

import (
	"time"

	"weir/internal/auth/account"
	"weir/internal/links/sockets"
	"weir/internal/router"
)

// This file has the functions that protocols in other packages need, and NATS clients do not.

// Closer is a Protocol that has something to do when its connection has ended. Closed runs on the
// connection's reader, before the client's subscriptions end. It may publish.
type Closer interface{ Closed(reason Reason) }

// Parter is a Protocol that tells its client why the connection ends, even in cases where NATS
// clients get no error. AppendEnd may be called on any goroutine.
type Parter interface {
	AppendEnd(dst []byte, reason Reason) []byte
}

// partingWords returns the text to send at the end of a connection if the caller of end gave none.
func (s *Session) partingWords(reason Reason) []byte {
	if p, ok := s.protocol.(Parter); ok && reason != ReasonClientClosed {
		return p.AppendEnd(nil, reason)
	}
	return nil
}

// ServeOverWebSocket lets MQTT clients connect over WebSocket, too. The address of l is ignored.
func (s *Server) ServeOverWebSocket(l Listener) { s.mqtt.Store(&l) }

// Account returns the client's account. It is nil until the client has authenticated.
func (s *Session) Account() *account.Account { return s.account }

// MayReceive reports whether the client's permissions let it have a message from a subject, in a
// queue group unless queue is empty. Any goroutine may call it.
func (s *Session) MayReceive(subj []byte, queue string) bool {
	return s.present.Load().Permissions.CanSubscribe(string(subj), queue)
}

// MaxPayload returns the size limit in bytes for a message of the client, headers included.
func (s *Session) MaxPayload() int { return s.server.maxPayload(s.user) }

// PreAuthPayload returns the size limit that applies before the client has authenticated.
func (s *Session) PreAuthPayload() int { return s.server.cfg().Limits.MaxPayload }

// Deliver queues a message that did not come through a subscription of the client. encode appends
// the message, which takes about length bytes, and must follow the rules of Protocol.AppendMsg.
// size is the size of the payload, for the statistics. If b is not nil, the message is written when
// the batch ends. Deliver reports false if the connection is ending. Any goroutine may call it.
func (s *Session) Deliver(b *router.Batch, length, size int, encode func(dst []byte) []byte) bool {
	s.hasWork.Store(true)
	queued := s.enqueue(b, length, func(dst []byte) ([]byte, int) { return encode(dst), size })
	if b == nil {
		s.out.Flush()
	}
	return queued
}

// EndWhenSilent ends the connection once the client has sent nothing for the time limit. It
// replaces the pings that NATS clients get. With a limit of 0, TCP looks for a dead client.
func (s *Session) EndWhenSilent(limit time.Duration) {
	if limit == 0 {
		s.probe(sockets.RareProbes)
		return
	}
	s.probe(sockets.NoProbes)
	s.after(limit, func() { s.checkSilence(limit, 0) })
}

const (
	// lateTimer is a delay of a timer that occurs only if the server was suspended or is very busy.
	lateTimer = 100 * time.Millisecond
	// secondLook is the extra time that a seemingly silent client gets after such a delay.
	secondLook = time.Second
)

// checkSilence ends the connection if the client has been silent for the time limit. If the check
// itself runs late, data that the client has sent meanwhile may still be unread. The client then
// gets extra time, once for each value of lastRead; looked is the last value for which it did.
func (s *Session) checkSilence(limit time.Duration, looked int64) {
	last := s.lastRead.Load()
	rest := limit - (s.server.clock.Elapsed() - time.Duration(last))
	if rest < -lateTimer && last != looked {
		rest, looked = secondLook, last
	}
	if rest > 0 {
		s.after(rest, func() { s.checkSilence(limit, looked) })
		return
	}
	s.server.staleConnections.Add(1)
	s.Logger().Debugf("Nothing was heard of the client for %v", limit)
	s.End(ReasonStale, "")
}

// HasLeft reports whether the client is known to have closed the connection, although the server is
// still handling data that the client sent earlier.
func (s *Session) HasLeft() bool { return sockets.HasClosed(s.socket) }

// Traces reports whether every operation of clients is logged.
func (s *Session) Traces() bool { return s.server.cfg().Log.Traces() }

// MayPublish reports whether the client's permissions let it publish to a subject, apart from
// answers to requests.
func (s *Session) MayPublish(subj []byte) bool { return s.publishPermitted(subj) }
