package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/router"
)

// LinkStats describes one link for monitoring.
type LinkStats struct {
	Peer       PeerInfo
	Kind       string // "data" or "raft"
	Remote     string // address of the connection's other end
	Dialed     bool   // by this node
	Configured bool   // as a route of the configuration
	Start      time.Time
	LastRead   time.Time
	RTT        time.Duration // 0: not measured yet
	// Compression is the level in which this node writes. The counts are of uncompressed bytes.
	Compression string

	PendingBytes            int
	InFrames, OutFrames     int64
	InBytes, OutBytes       int64
	InMessages, OutMessages int64
	NumSubs                 int // the subscriptions that the peer announced on this link
}

// Stats describes every link, sorted by node and kind. The link for large Raft frames is counted as
// part of the Raft link.
func (m *Mesh) Stats() []LinkStats {
	if m == nil {
		return nil
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	var all []LinkStats
	for _, p := range m.peers {
		for _, l := range p.links() {
			if l.kind == linkLarge {
				continue
			}
			s := l.describe()
			s.Peer, s.NumSubs = p.info, m.router.NumPeerSubs(l)
			if l.kind == linkRaft && p.large != nil {
				s.add(p.large.describe())
			}
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b LinkStats) int {
		return cmp.Or(cmp.Compare(a.Peer.Node, b.Peer.Node), cmp.Compare(a.Kind, b.Kind))
	})
	return all
}

// RTT is the last round-trip time to a node; 0: not measured yet.
func (m *Mesh) RTT(node base.NodeID) time.Duration {
	if l := m.link(node, linkData); l != nil {
		return time.Duration(l.stats.rtt.Load())
	}
	return 0
}

// RemoteSubs lists the interest of a node, in any order.
func (m *Mesh) RemoteSubs(node base.NodeID) []router.Interest {
	if l := m.link(node, linkData); l != nil {
		return m.router.InterestOf(l)
	}
	return nil
}

func (l *link) describe() LinkStats {
	c, sent := &l.stats, l.out.Counts()
	return LinkStats{
		Kind: l.kind.String(), Remote: l.conn.RemoteAddr().String(), Dialed: l.dialed, Configured: l.route,
		Start: l.start, LastRead: base.TimeOf(l.mesh.cfg.Clock, time.Duration(c.lastRead.Load())), RTT: time.Duration(c.rtt.Load()),
		PendingBytes: int(sent.Pending), Compression: l.compressor.state.Load().level,
		InFrames: c.inFrames.Load(), OutFrames: c.outFrames.Load(),
		InBytes: c.inBytes.Load(), OutBytes: sent.Written,
		InMessages: c.inMessages.Load(), OutMessages: sent.Messages,
	}
}

// add adds the counters of another link to s.
func (s *LinkStats) add(o LinkStats) {
	s.PendingBytes += o.PendingBytes
	s.InFrames, s.OutFrames = s.InFrames+o.InFrames, s.OutFrames+o.OutFrames
	s.InBytes, s.OutBytes = s.InBytes+o.InBytes, s.OutBytes+o.OutBytes
}

// refusedFor is how long a refused node is reported as a problem after its last attempt. Nodes
// retry more often than this.
const refusedFor = time.Minute

// Problem describes a node that is not linked, and why.
type Problem struct {
	Name string // empty: unknown
	Text string
	// Unreached means that no server answers at the address. Otherwise a server answers, and one of
	// the two refuses the other.
	Unreached bool
}

// Problems lists the nodes that this node cannot reach and the nodes that it refuses, each with the
// reason.
func (m *Mesh) Problems() (list []Problem) {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.targets {
		if p := m.peers[t.node]; t.failure == "" || p != nil && p.up {
			continue
		}
		name := t.label
		if t.name != "" {
			name = fmt.Sprintf("%q at %s", t.name, t.label)
		}
		list = append(list, Problem{t.name, fmt.Sprintf("no route to server %s: %s", name, t.failure), t.unreached})
	}
	for text, last := range m.refusedNodes {
		if now.Sub(last) > refusedFor {
			delete(m.refusedNodes, text)
			continue
		}
		list = append(list, Problem{Text: text})
	}
	slices.SortFunc(list, func(a, b Problem) int { return cmp.Compare(a.Text, b.Text) })
	return list
}

// noteFailure records why a target was not reached. A nil error or a quiet refusal clears the
// record.
func (m *Mesh) noteFailure(t *target, err error) {
	var r *refusal
	m.mu.Lock()
	defer m.mu.Unlock()
	isStarting := m.cfg.Clock.Now().Sub(m.began) < startupTime
	t.waiting = isUnlisted(err) && (t.waiting || isStarting)
	m.noteRefuserLocked(t, err)
	switch {
	case err == nil || errors.As(err, &r) && r.Quiet:
		t.failure = ""
	default:
		t.failure, t.unreached = err.Error(), errors.Is(err, errUnreached)
	}
}

// noteRefused remembers a node that was refused.
func (m *Mesh) noteRefused(host string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.refusedNodes == nil || len(m.refusedNodes) >= maxRefusedNodes {
		m.refusedNodes = make(map[string]time.Time)
	}
	m.refusedNodes[refusedText(host, err)] = m.cfg.Clock.Now()
}

func refusedText(host string, err error) string {
	return fmt.Sprintf("refused a server at %s: %v", host, err)
}

const maxRefusedNodes = 64

// noteIfTooOld remembers a node that verify refuses for its release.
func (m *Mesh) noteIfTooOld(info *PeerInfo) {
	if !m.refusesRelease(info) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.tooOld) >= maxRefusedNodes {
		clear(m.tooOld)
	}
	base.Put(&m.tooOld, info.Name, m.cfg.Clock.Now())
}

// IsTooOld reports whether a node of that name was lately refused for its release. m may be nil.
func (m *Mesh) IsTooOld(name string) bool {
	if m == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	last, ok := m.tooOld[name]
	return ok && m.cfg.Clock.Now().Sub(last) <= refusedFor
}
