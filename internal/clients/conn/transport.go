package conn

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/links/sockets"
	"weir/internal/links/websocket"
	"weir/internal/router"
)

// transport is one connection from accept to close: its socket, its outbound queue, and the timer
// that checks on idle clients. It knows no protocol: it passes incoming data to a function, and
// outgoing data is already encoded.
//
// Two goroutines belong to a transport. The reader (serve) runs the handshake, then reads until the
// connection is closed, and cleans up. The writer, which belongs to out, starts after the
// handshake. Any goroutine may call end: the writer then writes the remaining data and closes the
// connection, and the reader notices.
//
// mu is held for a few instructions only. No other lock is taken under it.
type transport struct {
	server   *Server
	listener *Listener
	console  bool // a login of the web console
	id       uint64
	start    time.Time
	nonce    []byte // for nkeys, as sent in INFO
	// refused is the error for a client that the server has no room for, and which is disconnected
	// after INFO. It is empty for other clients.
	refused string
	socket  net.Conn // the connection as it was accepted
	out     *sockets.Sender
	mark    router.Mark                       // guarded by out
	info    atomic.Pointer[router.ClientInfo] // replaced when more is known of the client

	// The handshake sets these fields. They do not change once the writer has started.
	nc       net.Conn             // carries the protocol: the socket, or a layer over it
	tls      *tls.ConnectionState // the state of nc; nil if not encrypted
	infoSent bool                 // INFO went out during the handshake

	shown account.Credentials // credentials presented before CONNECT

	forwardedFor atomic.Pointer[string] // the client address that a proxy reported, or nil
	// mayBeProxy is true during the handshake while the remote address may still turn out to be a
	// proxy's.
	mayBeProxy bool

	leaving  atomic.Bool   // see Leaving.Withdraw
	hasWork  atomic.Bool   // it has had more than answers to its own requests
	sentAway atomic.Bool   // INFO says that the client is to connect elsewhere
	began    time.Duration // when the connection began, in Clock.Elapsed time
	lastRead atomic.Int64  // when data was last read, in Clock.Elapsed time
	// lastActivity is like lastRead, but only messages and subscriptions count. out has the time of
	// the last outgoing message.
	lastActivity atomic.Int64
	ended        atomic.Bool // reason is set

	mu      sync.Mutex
	session *Session // nil until the handshake is over
	reason  Reason   // the first reason that end was called with
	timer   base.Timer
	timers  int           // counts timers, so that a replaced timer can do nothing
	pings   int           // the number of unanswered pings
	pinged  time.Time     // when the last PING was queued
	rtt     time.Duration // 0 before a PING was answered
	// progress tracks whether the client keeps reading its queued data.
	progress sockets.Progress
}

func newTransport(s *Server, l *Listener, socket net.Conn, id uint64) *transport {
	now := s.clock.Now()
	t := &transport{
		server: s, listener: l, console: l.Entrance == account.EntranceConsole, id: id, start: now, socket: socket, nc: socket,
	}
	t.out = sockets.NewSender(socket, sockets.Options{
		Clock: s.clock, Log: t.Logger(), MaxPending: s.cfg().Limits.MaxPending, Pool: s.pending,
		Timeout: t.writeTimeout, Slow: t.noteSlowWrite, Failed: t.writeFailed,
	})
	if s.registry.NonceRequired() {
		t.nonce = account.NewNonce()
	}
	t.began = s.clock.Elapsed()
	t.lastRead.Store(int64(t.began))
	t.lastActivity.Store(int64(t.began))
	host, port := sockets.Address(socket.RemoteAddr())
	t.info.Store(&router.ClientInfo{Start: now, Host: host, Port: port, ID: id, Kind: "Client", ClientType: l.ClientType})
	return t
}

// comesFrom sets the client's remote address.
func (t *transport) comesFrom(a net.Addr) {
	info := *t.info.Load()
	info.Host, info.Port = sockets.Address(a)
	info.ClientType = t.listener.ClientType
	t.info.Store(&info)
}

// attach makes s the session of the connection. It reports false if the connection was
// ended during the handshake.
func (t *transport) attach(s *Session) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reason != "" {
		return false
	}
	t.session = s
	return true
}

// attached returns the session, or nil during the handshake.
func (t *transport) attached() *Session {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.session
}

// minReadBuffer is the initial size of the read buffer.
const minReadBuffer = 512

// read passes incoming data to handle until the connection ends or handle reports false. In the
// second case, it passes the remaining data to late.
func (t *transport) read(handle func([]byte) bool, late func([]byte)) {
	err := sockets.Read(t.nc, minReadBuffer, func(data []byte) (rest []byte, ok bool) { return nil, handle(data) })
	if _, ok := errors.AsType[*websocket.CloseError](err); ok && t.server.failures.Due(t.socket.RemoteAddr(), err, t.server.clock.Now()) {
		t.Logger().Errorf("Read error: %v", err)
	}
	switch {
	case err == nil:
		t.out.Linger(t.nc, late)
	case errors.Is(err, io.EOF):
		t.end(ReasonClientClosed, nil)
	default:
		t.end(ReasonReadError, nil)
	}
}

// writeTimeout returns how long a write may take. patient is true with write_timeout retry: a write
// may then go on for as long as the client answers pings.
func (t *transport) writeTimeout() (limit time.Duration, patient bool) {
	limits := &t.server.cfg().Limits
	return limits.WriteDeadline, limits.WriteTimeout == config.WriteTimeoutRetry
}

// noteSlowWrite counts and logs a write that took longer than write_deadline without ending the
// connection.
func (t *transport) noteSlowWrite(limit time.Duration) {
	t.server.slowConsumers.Add(1)
	t.Logger().Noticef("Slow Consumer State: WriteDeadline of %v exceeded", limit)
}

func (t *transport) writeFailed(err error) {
	reason := ReasonWriteError
	if errors.Is(err, os.ErrDeadlineExceeded) {
		reason = ReasonSlowWrite
		if !t.ending() {
			t.Logger().Noticef("Slow Consumer Detected: WriteDeadline of %v exceeded", t.server.cfg().Limits.WriteDeadline)
		}
	}
	t.end(reason, nil)
	t.out.Abort()
}

// end ends the connection; only the first reason is recorded. The client gets its queued data and
// then the text last, before the writer closes the connection. The client gets nothing more if the
// connection is broken, the client is too slow, or the handshake is still running.
func (t *transport) end(reason Reason, last []byte) {
	t.mu.Lock()
	if t.timer != nil {
		t.timer.Stop()
	}
	if t.reason != "" {
		t.mu.Unlock()
		return
	}
	t.reason = reason
	t.ended.Store(true)
	session := t.session
	t.mu.Unlock()
	if session == nil || reason.broken() {
		t.out.Abort()
		return
	}
	if len(last) == 0 {
		last = session.partingWords(reason)
	}
	t.out.Finish(last, t.parting(reason))
}

// parting is Reason.parting for this client. At a shutdown, a client that may still be reading
// messages gets more time to close its side, even if it is silent. Its next ack would otherwise
// reset the connection, and the reset would destroy the messages that it has not read. A
// client that only publishes gets no such time, as the links and their workers wait meanwhile.
func (t *transport) parting(reason Reason) sockets.Parting {
	p, c := reason.parting(), t.out.Counts()
	works := t.hasWork.Load() && t.server.clock.Now().Sub(c.LastMessage) < readingTime
	switch {
	case reason == ReasonServerShutdown && (c.Pending > 0 || works):
		p.Close, p.Quiet = shutdownTime, 0
	case reason != ReasonServerShutdown && t.console:
		p.Write = consoleTime
	}
	return p
}

// finish waits for the writer and returns why the connection ended. After the client has closed its
// side, the writer still writes the queued data, because the client may have closed only its
// sending half.
func (t *transport) finish() Reason {
	reason := t.endedFor()
	if reason != ReasonClientClosed {
		t.out.Abort()
	}
	<-t.out.Done()
	t.socket.Close()
	return reason
}

// endedFor returns why the connection was ended; empty if it was not.
func (t *transport) endedFor() Reason {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reason
}

func (t *transport) ending() bool { return t.ended.Load() }

// send queues encoded text.
func (t *transport) send(text []byte) {
	t.traceText(text)
	if !t.out.Append(text) {
		t.overflow()
	}
}

// Send queues encoded text and starts writing it. Any goroutine may call it.
func (t *transport) Send(text []byte) {
	t.send(text)
	t.out.Flush()
}

// overflow ends the connection of a client for which too much is queued.
func (t *transport) overflow() {
	if limit, waits := t.server.cfg().Limits.MaxPending, t.out.Counts().Pending; waits > limit {
		t.Logger().Noticef("Slow Consumer Detected: MaxPending of %d Exceeded", limit)
	} else {
		t.Logger().Noticef("Slow Consumer Detected: %d bytes wait for this client, and too many for all together", waits)
	}
	t.end(ReasonSlowPending, nil)
}
