package cluster

import (
	"errors"
	"slices"
	"time"
)

// # Learned addresses
//
// Linked nodes tell each other whom they are linked to, so that one route to any of them is enough
// for a mesh. But the server at an address that is dialed gets this node's password. So a node
// that left, or that was shut out by a new password, must not be dialed:
//
//   - A learned address is in use only while a peer reports it.
//   - Only peers that know the present password count, and they report only such peers.
//   - A learned address is dialed with the password that was in force when it was reported.
//
// A link that falls silent is a network that failed, rather than a node that left. Its address
// stays in use for silentTime, as no peer may be left to report it.

const silentTime = 10 * time.Minute

// silentPeer is a node whose link fell silent.
type silentPeer struct {
	address
	until time.Time
}

// isCurrentLocked reports whether the peer of a link is known to have the password of cfg.
func (m *Mesh) isCurrentLocked(l *link, cfg *Config) bool {
	if !l.dialed {
		return l.admitted.Load() == cfg
	}
	return l.user == cfg.User && l.password == cfg.Password ||
		slices.ContainsFunc(m.routes, func(r *route) bool { return r.user != "" && r.user == l.user && r.password == l.password })
}

// reviseLearnedLocked starts dialing the nodes that peers report, and drops the learned addresses
// that are no longer reported.
func (m *Mesh) reviseLearnedLocked() {
	if m.cfg.Far || m.away {
		return
	}
	cfg := m.present.Load()
	reported := m.reportedLocked(cfg)
	for _, t := range m.targets {
		if _, stays := reported[t.addr]; !t.route && (!stays || t.user != cfg.User || t.password != cfg.Password) {
			m.dropLocked(t)
		}
	}
	for _, a := range reported {
		hasRoute := false
		for _, t := range m.targets {
			hasRoute = hasRoute || t.route && t.node == a.Node
		}
		if !hasRoute {
			m.addTargetLocked(&target{addr: a.Addr, label: a.Addr, node: a.Node, name: a.Name, user: cfg.User, password: cfg.Password})
		}
	}
}

// reportedLocked returns the nodes that peers report, by address. For a linked node, only the
// address that the node itself reports counts.
func (m *Mesh) reportedLocked(cfg *Config) map[string]address {
	reported := make(map[string]address)
	names := map[string]bool{m.cfg.Name: true} // reports of nodes with these names are ignored
	for _, p := range m.peers {
		names[p.info.Name] = true
	}
	add := func(a address) {
		if a.Addr != "" && a.Node != m.node() && !names[a.Name] {
			reported[a.Addr] = a
		}
	}
	for _, p := range m.peers {
		for _, l := range p.links() {
			if !m.isCurrentLocked(l, cfg) {
				continue
			}
			reported[p.info.Addr] = address{Node: p.info.Node, Name: p.info.Name, Addr: p.info.Addr}
			for _, a := range l.knows {
				add(a)
			}
		}
	}
	for node, s := range m.silent {
		// If one link to a peer falls silent, the peer may still have closed the other link on
		// purpose.
		p := m.peers[node]
		if p != nil && p.data != nil && p.raft != nil || !m.cfg.Clock.Now().Before(s.until) {
			delete(m.silent, node)
		} else if p == nil {
			add(s.address)
		}
	}
	return reported
}

// noteSilentLocked records the peer as silent if its link left because no data arrived.
func (m *Mesh) noteSilentLocked(l *link, p *peer, why error) {
	if (errors.Is(why, errSilent) || errors.Is(why, errUnheard)) && m.isCurrentLocked(l, m.present.Load()) {
		m.silent[p.info.Node] = silentPeer{address{Node: p.info.Node, Name: p.info.Name, Addr: p.info.Addr}, m.cfg.Clock.Now().Add(silentTime)}
	}
}
