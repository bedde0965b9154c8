package cluster

import (
	"time"

	"weir/internal/base"
)

// # Silent peers
//
// A link ends only after deadAfter, because its end gives every stream work. But clients that wait
// for a leader on a silent machine should not wait so long. So the mesh reports a silence earlier,
// and keeps the links.
//
// A peer is silent if none of its links has brought a byte for about a second, although it was
// pinged. A busy peer is therefore never silent, however long its queues are. The time is counted
// in checks, so that a pause of this process does not count against the peer.

const (
	checkEvery = 100 * time.Millisecond
	// A ping must stay unanswered for silentAfter, which is Raft's shortest election timeout, and
	// for silentTrips round trips. So a line of 100 ms, on which a few lost packets stall TCP for a
	// second, gets Raft's longest timeout.
	silentAfter = 900 * time.Millisecond
	silentTrips = 10
)

// hearing is the result of the checks of a peer. Guarded by mesh.mu.
type hearing struct {
	lastRead int64         // of all links, at the last check
	quiet    time.Duration // checkEvery for each check since then
	reported bool          // the peer was silent at the last check
	lapsed   bool          // the result of hasLapsed at the last check
}

// hasSpoken reports whether a link has brought data since the last check, and when.
func (p *peer) hasSpoken() (lastRead int64, spoken bool) {
	for _, l := range [...]*link{p.data, p.raft, p.large} {
		if l != nil {
			lastRead = max(lastRead, l.stats.lastRead.Load())
		}
	}
	return lastRead, lastRead > p.hearing.lastRead
}

// patience returns for how long a peer that is up may leave a ping unanswered. It uses the round
// trip of the Raft link, which has no long queues.
func (p *peer) patience() time.Duration {
	return silentAfter + (silentTrips * time.Duration(p.raft.stats.rtt.Load())).Round(checkEvery)
}

// IsSilent reports whether a node is up and silent. It is true one check before PeerSilent is
// called, so that this node agrees with a node whose checks come a moment earlier.
func (m *Mesh) IsSilent(node base.NodeID) bool {
	if m == nil {
		return false
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	p := m.peers[node]
	if p == nil || !p.up {
		return false
	}
	_, spoken := p.hasSpoken()
	return !spoken && p.hearing.quiet >= p.patience()
}

// watchPeers reports silent peers and broken routes until the mesh shuts down.
func (m *Mesh) watchPeers() {
	base.Every(m.cfg.Clock, checkEvery, m.ctx.Done(), func(time.Time) {
		silent, changes := m.checkSilence()
		m.lapses.noteCheck(m.cfg.Clock.Now())
		for _, node := range silent {
			m.cfg.Watcher.PeerSilent(node)
		}
		for name, isSilent := range changes {
			if isSilent {
				m.cfg.Log.Warnf("Route to %s is silent. Its streams elect other leaders if publishers wait", name)
			}
		}
		if len(changes) > 0 {
			m.Announce() // see broken_routes.go
		}
		for _, name := range m.checkLostRoutes() {
			m.cfg.Watcher.RouteBroken(name)
		}
	})
}

// checkSilence pings the peers that have become quiet, and returns the silent ones. changes has
// the names of the peers whose silence has begun (true) or ended.
func (m *Mesh) checkSilence() (silent []base.NodeID, changes map[string]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	hasJetStream := m.present.Load().JetStream
	for _, p := range m.peers {
		hasJetStream = hasJetStream || p.info.JetStream
	}
	for node, p := range m.peers {
		h := &p.hearing
		h.quiet += checkEvery
		if lastRead, spoken := p.hasSpoken(); spoken || !hasJetStream { // only streams need the pings
			h.lastRead, h.quiet = lastRead, 0
		}
		if p.up && h.quiet == checkEvery {
			p.raft.ping()
		}
		lapsed := p.hasLapsed()
		if lapsed && !h.lapsed && p.info.JetStream {
			m.lapses.count.Add(1)
		}
		h.lapsed = lapsed
		isSilent := p.up && h.quiet > p.patience()
		if isSilent {
			silent = append(silent, node)
		}
		if isSilent != h.reported {
			base.Put(&changes, p.info.Name, isSilent)
		}
		h.reported = isSilent
	}
	return silent, changes
}
