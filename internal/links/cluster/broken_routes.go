package cluster

import (
	"slices"
	"time"

	"weir/internal/base"
)

// # Broken routes
//
// When all links to a peer have ended, either the peer is lost or only the route to it. The other
// peers are witnesses: each announces at once when it loses a node, or finds it silent. The route
// is broken if a witness has heard the node all the time, and the node has not linked again. Only a
// pong shows that no announcement of the witness is still on its way.

const (
	// witnessTime is how long after a node's last data all witnesses have found it silent.
	witnessTime = 1500 * time.Millisecond
	// A node has relinkTime and relinkTrips round trips to link again.
	relinkTime  = 500 * time.Millisecond
	relinkTrips = 5
)

// lostRoute is a node to which this node has lost all links.
type lostRoute struct {
	name      string
	witnesses []*link       // the data links of the peers that have heard the node ever since
	due       time.Duration // the Clock.Elapsed from which their word counts
}

// hearsLocked reports whether the peer of a data link has last announced that it hears a node.
func (l *link) hearsLocked(node base.NodeID) bool {
	return slices.ContainsFunc(l.knows, func(a address) bool { return a.Node == node && !a.Silent })
}

// noteLostRouteLocked is called when the last link to a peer has ended.
func (m *Mesh) noteLostRouteLocked(lost *peer) {
	var witnesses []*link
	var roundTrip time.Duration
	for _, p := range m.peers {
		if p.up && p.data.hearsLocked(lost.info.Node) {
			witnesses = append(witnesses, p.data)
			roundTrip = max(roundTrip, time.Duration(p.raft.stats.rtt.Load()))
		}
	}
	if len(witnesses) > 0 && m.cfg.Watcher != nil {
		wait := max(witnessTime-lost.hearing.quiet, relinkTime) + relinkTrips*roundTrip
		base.Put(&m.lostRoutes, lost.info.Node, &lostRoute{lost.info.Name, witnesses, m.cfg.Clock.Elapsed() + wait})
	}
}

// checkLostRoutes returns the names of the nodes whose route has turned out to be broken.
func (m *Mesh) checkLostRoutes() (broken []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for node, r := range m.lostRoutes {
		r.witnesses = slices.DeleteFunc(r.witnesses, func(l *link) bool { return base.IsClosed(l.ended) || !l.hearsLocked(node) })
		switch {
		case m.peers[node] != nil || len(r.witnesses) == 0:
			delete(m.lostRoutes, node)
		case slices.ContainsFunc(r.witnesses, func(l *link) bool { return l.stats.answered.Load() >= int64(r.due) }):
			delete(m.lostRoutes, node)
			broken = append(broken, r.name)
		case m.cfg.Clock.Elapsed() >= r.due:
			for _, l := range r.witnesses {
				l.ping()
			}
		}
	}
	return broken
}
