// Package peers tracks what a node knows about the other nodes: which of them are linked, which
// protocol each speaks, the status that each reports, and how their clocks compare with this one.
package peers

import (
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/links/rpc"
)

// Peer is another node that this node is linked to.
type Peer struct {
	Node      base.NodeID
	Name      string
	JetStream bool
	// Protocol is the peer's base.Protocol.
	Protocol int
	// Cluster is the name of the peer's cluster, or empty if the peer is in this node's cluster.
	Cluster string
	Tags    []string
}

// Config gives a Table access to its node.
type Config struct {
	*base.Tasks
	Self  base.NodeID
	Life  uint64 // see Status
	Calls *rpc.Endpoint
	// News is called when another node's status has changed.
	News func()
}

// Table holds the other nodes. A node without a link has no Peer and no Status.
type Table struct {
	cfg       Config
	telling   base.Coalescer               // sends this node's status to the others
	resending base.Coalescers[base.NodeID] // see Confirm
	lastLoss  atomic.Pointer[time.Time]    // atomic because runners read it in each turn
	hasFull   atomic.Bool                  // see HasFull; atomic because each publish reads it
	changing  sync.Mutex                   // see Change; taken before mu
	distances distances

	mu        sync.RWMutex
	linked    map[base.NodeID]Peer
	left      map[base.NodeID]time.Time // when each unlinked node lost its link
	protocols map[base.NodeID]int       // the last Peer.Protocol of each node
	strange   map[base.NodeID]error     // see NoteForeign
	confirmed map[base.NodeID]uint64    // the last version of own that each linked node has confirmed
	own       Status
	statuses  map[base.NodeID]*Status
}

// New returns the table of a node without links.
func New(cfg Config) *Table {
	t := &Table{
		cfg: cfg, own: Status{Life: cfg.Life}, statuses: make(map[base.NodeID]*Status), strange: make(map[base.NodeID]error),
		linked: make(map[base.NodeID]Peer), left: make(map[base.NodeID]time.Time), protocols: make(map[base.NodeID]int),
	}
	t.distances.byNode.Store(new(map[base.NodeID]time.Duration))
	methodStatus.Handle(cfg.Calls, t.handleStatus)
	return t
}

// Add notes a link to a node.
func (t *Table) Add(p Peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.linked[p.Node], t.protocols[p.Node] = p, p.Protocol
	delete(t.left, p.Node)
	t.distances.linkedAt = t.cfg.Clock.Elapsed()
	t.noteFullLocked()
}

// Remove notes that the link to a node was lost.
func (t *Table) Remove(node base.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.left[node] = t.cfg.Clock.Now()
	if s := t.statuses[node]; s == nil || !s.Draining {
		t.lastLoss.Store(new(t.left[node]))
	}
	delete(t.linked, node)
	delete(t.strange, node)
	delete(t.statuses, node)
	delete(t.confirmed, node)
	t.noteFullLocked()
}

// LastLoss returns when a link to a node was last lost without an announced shutdown, or the zero
// time if that has never happened.
func (t *Table) LastLoss() time.Time {
	if at := t.lastLoss.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// Linked reports whether node is this node or is linked to it.
func (t *Table) Linked(node base.NodeID) bool { return node == t.cfg.Self || t.Peer(node).Node != 0 }

// Peer returns a linked node, or the zero Peer if there is no link.
func (t *Table) Peer(node base.NodeID) Peer {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.linked[node]
}

// Away returns how long ago the link to a node was lost. It returns 0 if the node is linked, or has
// not been linked since this node started.
func (t *Table) Away(node base.NodeID) time.Duration {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if at, ok := t.left[node]; ok {
		return t.cfg.Clock.Now().Sub(at)
	}
	return 0
}

// Protocol returns the base.Protocol of a node, or -1 if it has not been linked since this node
// started.
func (t *Table) Protocol(node base.NodeID) int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if protocol, seen := t.protocols[node]; seen {
		return protocol
	}
	return -1
}

// Near returns the linked JetStream nodes in this cluster.
func (t *Table) Near() []base.NodeID {
	return t.Which(func(p *Peer) bool { return p.JetStream && p.Cluster == "" })
}

// Far returns the linked JetStream nodes in other clusters, which may have their own meta group.
func (t *Table) Far() []base.NodeID {
	return t.Which(func(p *Peer) bool { return p.JetStream && p.Cluster != "" })
}

// Which returns the linked nodes for which wanted is true.
func (t *Table) Which(wanted func(*Peer) bool) (list []base.NodeID) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for id, p := range t.linked {
		if wanted(&p) {
			list = append(list, id)
		}
	}
	return list
}

// NoteForeign records an error about another node that makes this node unhealthy until the link
// between them is lost. It does nothing if the link is already lost.
func (t *Table) NoteForeign(node base.NodeID, why error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, linked := t.linked[node]; linked {
		t.strange[node] = why
	}
}

// Foreign returns one of the errors that NoteForeign has recorded, or nil if there are none.
func (t *Table) Foreign() error {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, why := range t.strange {
		return why
	}
	return nil
}
