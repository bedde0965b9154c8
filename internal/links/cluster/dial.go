package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"weir/internal/base"
	"weir/internal/config/tlsconf"
	"weir/internal/links/sockets"
)

// defaultPort is the port of a route whose URL has no port.
const defaultPort = "6222"

// selfRetry is the pause before an address is dialed again that led to this node itself. It
// may be a name that stands for all nodes.
const selfRetry = 30 * time.Second

var errUnreached = errors.New("cannot connect")

// startupTime is how long a failure to reach an address is normal: nodes that start together
// find each other one by one.
const startupTime = 10 * time.Second

// target is an address that is dialed whenever a link to its node is missing.
type target struct {
	addr           string
	label          string        // the name of the target in log lines
	route          bool          // configured as a route, not learned from a peer
	user, password string        // if user is empty, a route is dialed with this node's login
	former         bool          // the next attempt uses this node's previous login
	wake           chan struct{} // signalled when a link has ended
	gone           chan struct{} // closed when the address is given up

	// node and name identify the node at the address, as reported by that node or by a peer. It may
	// be this node itself. host is the IP address that was reached. Guarded by Mesh.mu.
	node base.NodeID
	name string
	host string
	// failure is why the last attempt failed; guarded by Mesh.mu, too.
	failure string
	// unreached means that the last attempt did not even get a connection.
	unreached bool
	// waiting means that every attempt since this node's start was refused as unlisted.
	waiting bool
	logged  loggedError
	began   time.Time

	// tlsName is the name that the node's certificate must contain. Only the dialing goroutine uses
	// it.
	tlsName string
}

// loggedError is the last logged error of an operation that is retried. It is kept so that each
// error is logged once.
type loggedError struct {
	text   string
	warned bool
}

func (m *Mesh) addTargetLocked(t *target) {
	if m.closed || m.targets[t.addr] != nil {
		return
	}
	if t.tlsName == "" {
		t.tlsName, _, _ = net.SplitHostPort(t.addr)
	}
	t.wake = make(chan struct{}, 1)
	t.gone = make(chan struct{})
	t.began = m.cfg.Clock.Now()
	m.targets[t.addr] = t
	m.group.Go(func() { m.dialLoop(t) })
}

func (m *Mesh) dropLocked(t *target) {
	if m.targets[t.addr] == t {
		delete(m.targets, t.addr)
		close(t.gone)
	}
}

func (m *Mesh) wakeTargets() {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, t := range m.targets {
		base.Wake(t.wake)
	}
}

// dialLoop dials a target until the mesh ends or the target is dropped.
func (m *Mesh) dialLoop(t *target) {
	backoff := backoffMin
	for !base.IsClosed(t.gone) {
		missing, any := m.missingLink(t)
		if !any {
			select {
			case <-t.wake:
				m.letPeerDialFirst(t)
				continue
			case <-t.gone:
				return
			case <-m.ctx.Done():
				return
			}
		}
		err := m.dial(t, missing)
		m.noteFailure(t, err)
		m.stopAsCopy(err)
		if err == nil {
			backoff = backoffMin
			continue
		}
		if m.triesFormer(t, err) {
			continue
		}
		m.logRouteError(&t.logged, t.label, err, m.isStarting(t))
		wait := m.jitter(backoff)
		if errors.Is(err, refuseSelf) {
			m.markSelf(t)
			wait = selfRetry
		}
		if !m.sleep(wait) {
			return
		}
		m.mu.Lock()
		m.reviseLearnedLocked() // silent peers are forgotten after a while
		m.mu.Unlock()
		backoff = min(2*backoff, cmp.Or(m.present.Load().MaxBackoff, backoffMax))
	}
}

// letPeerDialFirst waits a moment after a link has ended if the other node is the decider, so that
// both nodes do not dial at once. It always waits for a learned address, to give other peers time
// to report that the node has left.
func (m *Mesh) letPeerDialFirst(t *target) {
	m.mu.RLock()
	node := t.node
	m.mu.RUnlock()
	if !t.route || !m.decides(node) {
		m.sleep(m.jitter(2 * backoffMin))
	}
}

// missingLink returns the kind of the next link that has to be dialed.
func (m *Mesh) missingLink(t *target) (kind linkKind, any bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	p := m.peers[t.node]
	switch {
	case m.away:
		return 0, false
	case (p == nil || p.data == nil) && m.stalled[t.node] == nil:
		return linkData, true
	case p == nil || p.raft == nil:
		return linkRaft, true
	case p.large == nil:
		return linkLarge, true
	}
	return 0, false
}

// dial makes one attempt to connect a link. It returns nil if there is a link in the end, even if
// the peer dialed it.
func (m *Mesh) dial(t *target, kind linkKind) error {
	conn, err := m.connect(t)
	if err != nil {
		return err
	}
	l, err := m.dialHandshake(conn, t, kind)
	if err != nil {
		conn.Close()
		err = tlsconf.Blame(err, m.cfg.TLS.Server(), nil)
		if _, any := m.missingLink(t); !any && errors.Is(err, refuseDuplicate) {
			return nil
		}
		return err
	}
	m.group.Go(l.run)
	return nil
}

func (m *Mesh) dialer() sockets.Dialer {
	d := sockets.Dialer{Clock: m.cfg.Clock, Resolve: m.cfg.Resolve, Connect: m.cfg.Dial}
	if !m.cfg.Far { // far links are dialed by the gateways, within their limits
		d.Timeout = dialTimeout
	}
	return d
}

func (m *Mesh) dialTarget(t *target) (net.Conn, error) {
	conn, err := m.dialer().Dial(m.ctx, t.addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnreached, cause(err))
	}
	m.mu.Lock()
	t.host = hostOf(conn.RemoteAddr())
	m.mu.Unlock()
	return conn, nil
}

// dialHandshake is the dialing side of the handshake.
func (m *Mesh) dialHandshake(conn net.Conn, t *target, kind linkKind) (*link, error) {
	defer context.AfterFunc(m.ctx, func() { conn.Close() })()
	if err := conn.SetDeadline(m.cfg.Clock.Now().Add(handshakeTimeout)); err != nil {
		return nil, fmt.Errorf("set a deadline: %w", err)
	}
	if err := writePreamble(conn); err != nil {
		return nil, fmt.Errorf("send a hello: %w", err)
	}
	mine := m.hello(kind)
	mine.User, mine.Password = m.login(t)
	if err := writeDocument(conn, frameHello, mine); err != nil {
		return nil, err
	}
	if err := readPreamble(conn); err != nil {
		return nil, err
	}
	h, err := readHello(conn)
	if err != nil {
		return nil, err
	}
	if r := m.verify(h); r != nil {
		m.noteIfTooOld(&h.Info)
		return nil, refuse(conn, r)
	}
	m.mu.Lock()
	t.node, t.name = h.Info.Node, h.Info.Name
	m.mu.Unlock()
	return m.finishHandshake(m.newLink(conn, mine, h, kind, t), h)
}

// logRouteError logs why a route cannot be used, unless last is the same error. While nodes start
// it is a notice, later a warning.
func (m *Mesh) logRouteError(last *loggedError, label string, err error, early bool) {
	text := err.Error()
	var r *refusal
	if m.ctx.Err() != nil || text == last.text && (early || last.warned) || (errors.As(err, &r) && r.Quiet) {
		return
	}
	needsOperator := r != nil && !isUnlisted(err)
	last.text, last.warned = text, !early || needsOperator
	if !m.refusals.DueFor(fmt.Sprint(label, last.warned), err, m.cfg.Clock.Now()) {
		return // several errors alternate, and this error was logged recently
	}
	switch {
	case needsOperator:
		m.cfg.Log.Errorf("Cluster route %s refused: %v", label, err)
	case early:
		m.cfg.Log.Noticef("Route to %s: %v. Retrying", label, err)
	default:
		m.cfg.Log.Warnf("Route to %s: %v. Retrying", label, err)
	}
}

// isStarting reports whether the node at an address may not have started yet.
func (m *Mesh) isStarting(t *target) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return t.node == 0 && m.cfg.Clock.Now().Sub(t.began) < startupTime
}
