package cluster

import (
	"errors"
	"fmt"
	"strings"
)

// # Servers without a password
//
// Where clients need a login and routes have none, Config.Authorize admits a peer by its address.
// Hosts has the addresses that count. A peer from any other address is unlisted. That is often so
// for a moment only, until a name leads to a new pod or a reload adds a route, so the peer retries.

// unlisted begins the refusal of an unlisted peer. Peers know it by this text.
const unlisted = "unlisted address"

func (m *Mesh) refuseUnlisted() *refusal {
	block, list := "cluster", "routes"
	if m.cfg.Far {
		block, list = "gateway", "gateways"
	}
	r := refusef("%s: clients need a login, so a server without a password must be listed. "+
		"Add it to %[2]s.%[3]s, or set %[2]s.authorization or %[2]s.trusted_network on all servers", unlisted, block, list)
	r.Node = m.node()
	return r
}

func isUnlisted(err error) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && strings.HasPrefix(r.Reason, unlisted)
}

// noteRefuserLocked notes which node is at a target that has refused this node, if that node has
// dialed this one. The target then needs no further attempt.
func (m *Mesh) noteRefuserLocked(t *target, err error) {
	r, ok := errors.AsType[*refusal](err)
	if !ok {
		return
	}
	if p := m.peers[r.Node]; p != nil && p.up {
		t.node, t.name = r.Node, p.info.Name
	}
}

// Hosts returns the names and addresses at which this node expects peers: those of its routes and
// of its peers' routes, of the nodes that peers report, and of its links. m may be nil.
func (m *Mesh) Hosts() (hosts []string) {
	if m == nil {
		return nil
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, r := range m.routes {
		hosts = append(hosts, r.host)
		hosts = append(hosts, r.addresses...) // for a name server that is slow or down
	}
	for _, t := range m.targets {
		if !t.route {
			hosts = append(hosts, t.addr)
		}
	}
	for _, p := range m.peers {
		hosts = append(hosts, p.info.RouteHosts...)
	}
	for _, l := range m.linksLocked() {
		hosts = append(hosts, l.conn.RemoteAddr().String())
		for _, a := range l.knows { // no target has these while a route still leads to an old address
			hosts = append(hosts, a.Addr)
		}
	}
	return hosts
}

// Waiting returns an error while a server of this node's routes has refused it as unlisted ever
// since this node started, and has not dialed this node either. Clients of this node would miss the
// messages of that server. m may be nil.
func (m *Mesh) Waiting() error {
	if m == nil {
		return nil
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, t := range m.targets {
		if t.route && t.waiting && !m.isReachedLocked(t.addr) {
			return fmt.Errorf("no route to server %s: %s", t.label, t.failure)
		}
	}
	return nil
}
