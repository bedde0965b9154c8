package conn

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"net"
	"time"

	"weir/internal/auth/account"
	"weir/internal/config"
	"weir/internal/protocol/wire"
)

// inProcess is the Listener for connections within the process. It has no socket.
var inProcess = &Listener{Entrance: account.EntranceInProcess, ClientType: clientTypeNATS}

// InProcessConn returns the client's end of a connection within the process.
func (s *Server) InProcessConn() (net.Conn, error) {
	l := *inProcess
	if block, accepting := s.cfg().TLS.Accepting(); block != nil {
		l.Handshake = func(h *Handshake) error { return h.offerTLS(block, accepting) }
		l.Info = func(info *wire.Info, _ net.Addr) { info.TLSAvailable = true }
	}
	return s.connectWithin(&l, nil)
}

// tlsFirstWait is how long an in-process client may take to begin TLS when handshake_first is set.
// After that time the client gets INFO unencrypted.
const tlsFirstWait = 50 * time.Millisecond

// offerTLS lets an in-process client choose whether to use TLS. Such a client needs no TLS, but
// programs give it the same options as their other clients.
func (h *Handshake) offerTLS(block *config.TLS, accepting *tls.Config) error {
	h.Limit(block.Timeout + h.transport.server.cfg().Limits.WriteDeadline)
	var first byte
	if block.HandshakeFirst {
		first, _, _ = h.firstByte(cmp.Or(block.HandshakeFallback, tlsFirstWait))
	}
	if first != recordTypeHandshake {
		if err := h.SendInfo(); err != nil {
			return err
		}
		// A client that sends nothing, or closes the connection, may be a client without TLS.
		if first, _, _ = h.firstByte(block.Timeout); first != recordTypeHandshake {
			return nil
		}
	}
	queued := &queuedWrites{Conn: h.Conn, queuing: true, written: make(chan struct{})}
	close(queued.written)
	h.Conn = queued
	err := h.Upgrade(accepting)
	queued.queuing = false
	if err != nil {
		<-queued.written // wait for the alert that tells the client the reason
	}
	return err
}

// queuedWrites keeps a TLS handshake from waiting for its writes. A pipe has no buffer, and in some
// handshakes both sides write at once. The goroutine of a write ends with the connection.
type queuedWrites struct {
	net.Conn
	queuing bool          // true during the handshake
	written chan struct{} // closed when the last queued write is done
}

func (q *queuedWrites) Write(b []byte) (int, error) {
	earlier := q.written
	if !q.queuing {
		<-earlier
		return q.Conn.Write(b)
	}
	b, done := bytes.Clone(b), make(chan struct{})
	q.written = done
	go func() {
		defer close(done)
		<-earlier
		_, _ = q.Conn.Write(b) // the next read or write fails, too
	}()
	return len(b), nil
}

// NetConn returns the underlying connection, as tls.Conn does.
func (q *queuedWrites) NetConn() net.Conn { return q.Conn }

// ConsoleConn is InProcessConn for a user of the web console. from is the browser's address, and
// state is the TLS state of its connection, or nil without TLS.
func (s *Server) ConsoleConn(from net.Addr, state *tls.ConnectionState) (net.Conn, error) {
	present := func(h *Handshake) error {
		h.Presented.TLS = state
		return nil
	}
	return s.connectWithin(&Listener{
		Entrance: account.EntranceConsole, ClientType: clientTypeNATS, Handshake: present, AuthTimeout: consoleTime,
	}, from)
}

// connectWithin makes an in-process connection. If from is not nil, it is reported as the remote
// address.
func (s *Server) connectWithin(l *Listener, from net.Addr) (net.Conn, error) {
	ours, theirs := net.Pipe()
	if !s.admit(l, pipe{ours, cmp.Or(from, ours.RemoteAddr())}) {
		return nil, ErrServerClosed
	}
	return theirs, nil
}

// pipe is an end of a connection within the process.
type pipe struct {
	net.Conn
	from net.Addr
}

func (p pipe) RemoteAddr() net.Addr { return p.from }
