package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/links/sockets"
	"weir/internal/router"
)

// accept serves a connection that a peer dialed.
func (m *Mesh) accept(conn net.Conn) {
	h := m.handshakes.begin(conn, m.isUnknownHost(hostOf(conn.RemoteAddr())))
	m.group.Go(func() {
		l, err := m.acceptHandshake(conn)
		open := m.handshakes.end(h)
		if err != nil {
			if !open {
				err = errMadeRoom
			}
			conn.Close()
			m.logRefusal(conn, err)
			return
		}
		l.run()
	})
}

// logRefusal logs why an accepted connection was closed, but not again for each retry of the
// peer.
func (m *Mesh) logRefusal(conn net.Conn, err error) {
	var r *refusal
	if m.ctx.Err() != nil || errors.Is(err, errNoHandshake) || (errors.As(err, &r) && r.Quiet) {
		return
	}
	// A peer that has given up waiting, as after this server was suspended, was not refused.
	if !base.IsErrno(err, syscall.EPIPE) && !base.IsErrno(err, syscall.ECONNRESET) {
		m.noteRefused(hostOf(conn.RemoteAddr()), err)
	}
	if m.refusals.Due(conn.RemoteAddr(), err, m.cfg.Clock.Now()) {
		log := m.cfg.Log.Errorf
		if isUnlisted(err) {
			log = m.cfg.Log.Warnf
		}
		log("Cluster connection from %s closed: %v", conn.RemoteAddr(), err)
	}
}

// acceptHandshake is the accepting side of the handshake. The link that it returns is
// registered, so the caller must call run.
func (m *Mesh) acceptHandshake(accepted net.Conn) (*link, error) {
	defer context.AfterFunc(m.ctx, func() { accepted.Close() })()
	if err := accepted.SetDeadline(m.cfg.Clock.Now().Add(handshakeTimeout)); err != nil {
		return nil, fmt.Errorf("set a deadline: %w", err)
	}
	conn, err := m.secureAccepted(accepted)
	if err != nil {
		return nil, err
	}
	if err := conn.SetDeadline(m.cfg.Clock.Now().Add(handshakeTimeout)); err != nil {
		return nil, fmt.Errorf("set a deadline: %w", err)
	}
	if err := readPreamble(conn); err != nil {
		if errors.Is(err, errForeign) {
			_, writeErr := conn.Write([]byte(foreignAnswer))
			err = errors.Join(err, writeErr)
		}
		return nil, err
	}
	h, err := readHello(conn)
	if err != nil {
		return nil, err
	}
	if err := writePreamble(conn); err != nil {
		return nil, fmt.Errorf("send a hello: %w", err)
	}
	r := m.verify(h)
	var denied error
	if r != refuseSelf {
		denied = m.authorize(conn, h.User, h.Password)
	}
	switch { // a peer that is not authorized does not learn the result of verify, either
	case errors.Is(denied, account.ErrUnlisted):
		r = m.refuseUnlisted()
	case denied != nil:
		r = refusef("%s by server %q: the user or password of its route is wrong. Set the same cluster.authorization on all servers", violation, h.Info.Name)
	default:
		m.noteIfTooOld(&h.Info)
	}
	if r != nil {
		return nil, refuse(conn, r)
	}
	if h.Link < linkData || h.Link > linkLarge {
		return nil, refuse(conn, refusef("a link of unknown kind %d", h.Link))
	}
	mine := m.hello(0)
	if err := writeDocument(conn, frameHello, mine); err != nil {
		return nil, err
	}
	return m.finishHandshake(m.newLink(conn, mine, h, h.Link, nil), h)
}

// finishHandshake is the end of the handshake on both sides. The decider registers the link and
// sends frameStart; the other side registers it when that arrives.
func (m *Mesh) finishHandshake(l *link, h *hello) (*link, error) {
	if !m.decides(l.info.Node) {
		if _, err := readHandshakeFrame(l.conn, frameStart); err != nil {
			return nil, err
		}
	}
	if r := m.register(l, h); r != nil {
		return nil, refuse(l.conn, r)
	}
	err := l.conn.SetDeadline(time.Time{})
	if err == nil && m.decides(l.info.Node) {
		_, err = l.conn.Write(appendFrame(nil, frameStart, nil))
	}
	if err != nil {
		l.fail(fmt.Errorf("start the link: %w", err))
	}
	l.recheck() // the configuration may have changed meanwhile
	return l, nil
}

// newLink creates a link to the node that sent the hello h and received the hello mine. t is the
// target that this node dialed, or nil if the peer dialed.
func (m *Mesh) newLink(conn net.Conn, mine, h *hello, kind linkKind, t *target) *link {
	l := &link{
		mesh: m, as: mine.Info.Node, kind: kind, info: router.PeerInfo{Kind: router.KindRoute, Name: h.Info.Name, Node: h.Info.Node}, incarnation: h.Incarnation, conn: conn,
		dialed: t != nil, route: t != nil && t.route, user: h.User, password: h.Password,
		start: m.cfg.Clock.Now(), ended: make(chan struct{}), withheld: make(map[interestKey]router.Interest),
	}
	l.out = sockets.NewSender(conn, sockets.Options{
		Clock: m.cfg.Clock, Log: m.cfg.Log, MaxPending: int64(m.present.Load().MaxPendingData),
		Timeout: func() (time.Duration, bool) { return m.present.Load().WriteTimeout, false },
		Failed:  func(err error) { l.fail(fmt.Errorf("writing: %w", err)) },
		Packer:  &l.compressor,
	})
	l.compressor.carriesRaft = kind != linkData
	if t != nil {
		l.user, l.password = mine.User, mine.Password
	}
	l.stalling.possible = kind == linkData && !m.cfg.Far
	l.permissions.Store(m.present.Load().Permissions)
	return l
}

// maxHandshakes bounds accepted connections that are not links yet.
const maxHandshakes = 64

// errMadeRoom is the error of a slow handshake that was ended to make room for a new connection.
var errMadeRoom = errors.New("closed during its handshake to make room for other connections")

// handshakes holds the accepted connections that are not links yet, oldest first. A new connection
// is always admitted. If that exceeds maxHandshakes, one connection is closed: preferably a
// connection from a host without a known node, then from the host with the most connections, then
// the oldest. A real peer finishes within two round trips, so it can connect even while another
// host keeps silent connections open.
type handshakes struct {
	mu      sync.Mutex
	pending []*handshake
}

type handshake struct {
	conn        net.Conn
	host        string
	unknownHost bool
	closed      bool // the connection was closed to make room
}

func hostOf(a net.Addr) string {
	host, _, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	return host
}

func (s *handshakes) begin(conn net.Conn, stranger bool) *handshake {
	h := &handshake{conn: conn, host: hostOf(conn.RemoteAddr()), unknownHost: stranger}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending = append(s.pending, h)
	if len(s.pending) > maxHandshakes {
		s.closeOneLocked()
	}
	return h
}

func (s *handshakes) closeOneLocked() {
	hosts := make(map[string]int)
	for _, h := range s.pending {
		hosts[h.host]++
	}
	victim := 0
	for i, h := range s.pending {
		v := s.pending[victim]
		if h.unknownHost && !v.unknownHost || h.unknownHost == v.unknownHost && hosts[h.host] > hosts[v.host] {
			victim = i
		}
	}
	h := s.pending[victim]
	h.closed = true
	h.conn.Close()
	s.pending = slices.Delete(s.pending, victim, victim+1)
}

// end removes a finished handshake and reports whether its connection is still open.
func (s *handshakes) end(h *handshake) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.pending, h); i >= 0 {
		s.pending = slices.Delete(s.pending, i, i+1)
	}
	return !h.closed
}

// isUnknownHost reports whether no node is known on the host.
func (m *Mesh) isUnknownHost(host string) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, t := range m.targets {
		if at, _, err := net.SplitHostPort(t.addr); t.host == host || err == nil && at == host {
			return false
		}
	}
	return true
}
