package cluster

import (
	"maps"
	"reflect"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/router"
)

// announcement is the body of frameInfo: the sender's description, which has changed, and the
// nodes that it knows.
type announcement struct {
	Info  PeerInfo  `json:"info"`
	Peers []address `json:"peers,omitempty"`
}

// register makes l the link of its kind to its peer, or returns why not. It waits until a link
// that l replaces is down.
func (m *Mesh) register(l *link, h *hello) *refusal {
	for {
		old, r := m.tryRegister(l, h)
		if old == nil {
			return r
		}
		old.fail(errReplaced)
		if r != nil {
			return r
		}
		<-old.ended
	}
}

// tryRegister registers l unless a link of its kind already exists. It returns the existing link if
// that link must end first. The decider keeps its existing link, unless the peer has restarted. The
// other side accepts any link that the decider started.
func (m *Mesh) tryRegister(l *link, h *hello) (old *link, _ *refusal) {
	m.eventMu.Lock()
	defer m.eventMu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.closed:
		return nil, refuseShutdown
	case m.away:
		return nil, refuseAway
	case l.as != m.node():
		return nil, refuseRenamed
	}
	if old := m.replaceStalledLocked(l); old != nil {
		return old, nil
	}
	p := m.peers[l.info.Node]
	if p == nil {
		p = &peer{info: h.Info}
		m.peers[l.info.Node] = p
	}
	if old := *p.slot(l.kind); old != nil {
		switch {
		case !m.decides(l.info.Node):
			return old, nil
		case old.incarnation == l.incarnation:
			return nil, refuseDuplicate
		}
		return old, refuseRestarted
	}
	*p.slot(l.kind) = l
	delete(m.refusedNodes, refusedText(hostOf(l.conn.RemoteAddr()), m.refuseUnlisted()))
	for _, other := range p.links() {
		if other.incarnation != l.incarnation {
			other.fail(errReplaced)
			p.info.Compression = h.Info.Compression // the new run may be of another release
		}
	}
	if l.kind == linkData {
		m.setStalledLocked(l.info.Node, nil)
		p.info, l.knows, l.start = h.Info, h.Peers, m.cfg.Clock.Now()
		m.changeDataLinksLocked(func(links []*link) []*link { return append(links, l) })
	}
	m.chooseCompressionLocked(p)
	return nil, nil
}

// leave removes l from the mesh, and the peer's interest from the router. The link has ended, or
// else it is stalled.
func (m *Mesh) leave(l *link, why error, stalled bool) {
	if l.kind == linkData && !m.cfg.Far {
		m.mu.Lock()
		now := m.cfg.Clock.Now()
		maps.DeleteFunc(m.lost, func(_ base.NodeID, at time.Time) bool { return now.Sub(at) >= rejoinTime })
		m.lost[l.info.Node] = now // before the router forgets the peer
		m.mu.Unlock()
		l.interestMu.Lock()
		l.gone = !stalled
		clear(l.withheld)
		l.interestMu.Unlock()
		if stalled {
			m.router.PeerStalled(l)
		} else {
			m.router.PeerGone(l)
		}
	}
	lost := m.report(l.info.Node, func(p *peer) {
		base.Assert(*p.slot(l.kind) == l, "the %s link to %s was replaced while it lived", l.kind, l.info.Name)
		m.noteSilentLocked(l, p, why)
		*p.slot(l.kind) = nil
		if stalled {
			l.synced, l.knows, l.stalling.overtaken = false, nil, 0
			m.setStalledLocked(l.info.Node, l)
		}
		if l.kind == linkLarge && p.raft != nil {
			p.raft.fail(errOtherEnded) // so that Raft resends the lost frames
		}
		if l.kind == linkData {
			m.changeDataLinksLocked(func(links []*link) []*link {
				return slices.DeleteFunc(links, func(other *link) bool { return other == l })
			})
		}
	})
	if m.ctx.Err() == nil {
		m.cfg.Log.Debugf("Cluster %s link to %q ended: %v", l.kind, l.info.Name, why)
		if lost {
			m.cfg.Log.Warnf("%s to %s closed: %v. Reconnecting", m.routeKind(), l.info.Name, why)
		}
	}
	m.wakeTargets()
}

// routeKind is what log lines call a connection to a peer.
func (m *Mesh) routeKind() string {
	if m.cfg.Far {
		return "JetStream link"
	}
	return "Route"
}

// started reports that a registered link works.
func (m *Mesh) started(l *link) {
	m.cfg.Log.Debugf("Cluster %s link to %q (%s) established", l.kind, l.info.Name, l.conn.RemoteAddr())
	m.report(l.info.Node, func(*peer) {})
}

// report applies change to a peer while holding eventMu and mu, and calls the handler if the peer
// came up or went down as a result. It returns true if the peer went down.
func (m *Mesh) report(node base.NodeID, change func(p *peer)) (lost bool) {
	m.eventMu.Lock()
	m.mu.Lock()
	p := m.peers[node]
	linked := p.data != nil
	change(p)
	was, info, unlinked := p.up, p.info, linked && p.data == nil
	p.up = p.data != nil && p.data.synced && p.raft != nil && p.raft.incarnation == p.data.incarnation
	up := p.up
	switch {
	case len(p.links()) == 0:
		delete(m.peers, node)
		m.noteLostRouteLocked(p)
	case p.data == nil && p.raft == nil:
		p.large.fail(errOtherEnded)
	}
	m.reviseLearnedLocked()
	m.mu.Unlock()
	switch {
	case up && !was:
		m.handler.PeerUp(info)
	case !up && was:
		m.handler.PeerDown(node)
	}
	if unlinked {
		m.handler.RequestsLost(node)
	}
	m.eventMu.Unlock()
	if up != was && !m.cfg.Far && m.ctx.Err() == nil {
		m.Announce()
	}
	return was && !up
}

// handleAnnouncement updates the description of a peer and the list of the nodes that it knows.
func (m *Mesh) handleAnnouncement(l *link, a *announcement) {
	m.eventMu.Lock()
	defer m.eventMu.Unlock()
	m.mu.Lock()
	p := m.peers[l.info.Node]
	info := a.Info
	// The identity of a peer cannot change while it is linked.
	info.Node, info.ID, info.Name, info.Cluster = p.info.Node, p.info.ID, p.info.Name, p.info.Cluster
	info.Addr = reachable(info.Addr, l.conn)
	changed := !reflect.DeepEqual(info, p.info)
	p.info, l.knows = info, a.Peers
	m.chooseCompressionLocked(p)
	m.reviseLearnedLocked()
	up := p.up
	m.mu.Unlock()
	if changed && up {
		m.handler.PeerUpdated(info)
	}
}

// Announce sends every peer a new description of this node, and the addresses of the nodes that it
// knows. Before Start it does nothing.
func (m *Mesh) Announce() {
	if m.Addr() == nil {
		return
	}
	m.announceMu.Lock()
	defer m.announceMu.Unlock()
	frame := appendFrame(nil, frameInfo, base.JSON(announcement{Info: m.Info(), Peers: m.addresses()}))
	for _, l := range *m.data.Load() {
		l.sendControl(frame)
	}
}

// addresses lists the peers that are up and know the present password.
func (m *Mesh) addresses() []address {
	var list []address
	if m.cfg.Far {
		return nil
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, p := range m.peers {
		if p.up && m.isCurrentLocked(p.data, m.present.Load()) {
			list = append(list, address{Node: p.info.Node, Name: p.info.Name, Addr: p.info.Addr, Silent: p.hearing.reported})
		}
	}
	return list
}

// Unreached returns the names of the nodes that peers are linked to, and this node is not.
func (m *Mesh) Unreached() (names []string) {
	if m == nil || m.cfg.Far {
		return nil
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, p := range m.peers {
		if p.data == nil {
			continue
		}
		for _, a := range p.data.knows {
			if other := m.peers[a.Node]; a.Node != m.node() && (other == nil || !other.up) && !slices.Contains(names, a.Name) {
				names = append(names, a.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}

// Interest implements router.InterestListener: it sends a change to every peer.
func (m *Mesh) Interest(i router.Interest) {
	links := *m.data.Load()
	if len(links) == 0 {
		return
	}
	frame := appendInterest(nil, i)
	for _, l := range links {
		// The end of an interest is always announced: permissions may have changed since its start.
		if i.Count <= 0 || l.permissions.Load().imports(&i) {
			l.sendControl(frame)
		}
	}
}

// sendInterest sends all current interest to a new peer. The link already receives changes of
// interest, so no change is missed.
func (l *link) sendInterest() {
	if !l.mesh.cfg.Far {
		l.mesh.router.ReplayInterest(router.Audience{Kind: router.KindRoute}, replay{l})
	}
	l.replay(appendFrame(nil, frameInterestDone, nil))
}

// replay queues a frame of a link's initial interest. The frame does not count against the bound of
// the queue, because the peer needs all of the interest, however large it is.
func (l *link) replay(frame []byte) {
	l.out.Lock()
	defer l.out.Unlock()
	l.out.AppendExemptLocked(frame)
	l.queuedLocked()
}

// replay is the InterestListener through which sendInterest sends the current interest.
type replay struct{ link *link }

func (r replay) Interest(i router.Interest) {
	if r.link.permissions.Load().imports(&i) {
		r.link.replay(appendInterest(nil, i))
	}
}

func (m *Mesh) changeDataLinksLocked(change func([]*link) []*link) {
	links := change(slices.Clone(*m.data.Load()))
	m.data.Store(&links)
}
