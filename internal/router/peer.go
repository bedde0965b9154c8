package router

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weir/internal/base"
)

// Peer is the other end of a link to another server. Implementations are comparable
// (pointers); a new link is a new Peer. A peer of KindRoute implements Route, one of
// KindGateway implements Gateway.
type Peer interface {
	Flusher
	// Info describes the peer. It never changes.
	Info() *PeerInfo
	// Deliver forwards a message, and is called once per peer. queues names the queue groups for
	// which the sender picked a member behind that peer. The peer serves those groups and its plain
	// subscriptions. Deliver must not block, must copy whatever it keeps of m and queues, and must
	// make sure that the message is sent soon. If b is not nil, it registers the peer there, so
	// that the publisher learns when the peer falls behind.
	Deliver(account string, b *Batch, m *Msg, queues []string)
}

// PeerInfo describes a peer.
type PeerInfo struct {
	Kind Kind   // KindRoute, KindLeaf, KindHub or KindGateway
	Name string // server name
	// Node identifies a node of this cluster. It is 0 for other kinds of peers.
	Node base.NodeID
	// ID is the connection's number in monitoring. It is 0 for nodes of this cluster, which have
	// two connections.
	ID uint64
	// Cluster is the name of a leaf's or hub's cluster, and may be empty. The servers of one
	// cluster pass messages to each other, so a message from one of them is not sent to another.
	Cluster string
}

// leafForwarder is a peer behind which there may be other leaf nodes of the sender's cluster.
type leafForwarder interface {
	Peer
	// DeliverFromLeaf is like Deliver, for a message from a leaf node of the named cluster. The
	// other nodes of that cluster already get the message from that leaf node.
	DeliverFromLeaf(cluster, account string, b *Batch, m *Msg, queues []string)
}

// Route is another node of the cluster. Its queue group members count as equally near as this
// node's own. It returns a message for which it no longer has a member. See groups.go.
type Route interface {
	leafForwarder
	// DeliverToGroups forwards a message to one member of each queue group and no other
	// subscriber, after another peer returned it. attempt counts how often it was forwarded.
	DeliverToGroups(account string, b *Batch, m *Msg, queues []string, attempt int)
	// Return sends a message back to the peer that forwarded it, for queue groups that have no
	// member here. The message may be dropped if the link has no room.
	Return(account string, m *Msg, queues []string, attempt int)
}

// Gateway is a node of another cluster.
type Gateway interface {
	leafForwarder
	// RTT returns the round-trip time. The nearest cluster with a member serves a queue group.
	RTT() time.Duration
	// CanAnswer is false while the other cluster may still lack its connection to this one.
	CanAnswer() bool
}

// Restricted is a peer that is not allowed to receive everything that its side subscribes to. The
// router checks this in advance, so that it picks a queue group member that may receive the
// message, and answers a request at once if no peer may receive it.
type Restricted interface {
	// Admits reports whether a message may be sent to the peer, for a member of a queue group or,
	// if queue is empty, for plain subscriptions. wanted is the pattern of the subscription.
	Admits(subject []byte, wanted, queue string) bool
}

// peer is the router's state for a Peer.
type peer struct {
	Peer
	restricted Restricted // the Peer, if it implements Restricted
	stalling   Stalling   // the same for Stalling
	kind       Kind
	cluster    string
	interest   []*peerInterest // in any order; guarded by the router's interestMu
	gone       atomic.Bool     // set once the peer's interest is removed
	imported   []*peer         // its importedPeers; guarded by interestMu
	// kept is its interest from before a stall; guarded by interestMu.
	kept map[interestKey]*peerInterest
}

// peerInterest is a peer's interest in one subject or queue group.
type peerInterest struct {
	peer       *peer
	of         *subjectInterest
	at         int          // index in peer.interest
	count      atomic.Int64 // Interest.Count; positive
	behindLeaf atomic.Bool
}

func (in *peerInterest) set(i *Interest) {
	in.count.Store(int64(i.Count))
	in.behindLeaf.Store(i.BehindLeaf)
}

// drop removes the interest from the lists of its peer and its subject.
func (in *peerInterest) drop() {
	list := in.peer.interest
	last := len(list) - 1
	list[in.at], list[last].at = list[last], in.at
	list[last] = nil
	in.peer.interest = list[:last]
	in.of.peers = slices.DeleteFunc(in.of.peers, func(other *peerInterest) bool { return other == in })
}

// PeerInterest records interest that a peer has announced. The count replaces the former one.
func (r *Router) PeerInterest(from Peer, i Interest) {
	if i.Queue == "" {
		i.Count = min(i.Count, 1)
	}
	i.Count = max(i.Count, 0)
	subs := r.named(i.Account)
	switch {
	case !strings.HasPrefix(i.Queue, LeaderGroup):
	case i.Count == 0:
		defer r.leaders.left(from, i.Queue) // without the lock
	default:
		r.leaders.came(from, &i)
	}
	if i.Count > 0 {
		defer r.deliverLate(subs, i.Subject) // without the lock
	}
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	p := r.peers[from]
	if p == nil {
		if i.Count == 0 {
			return
		}
		p = r.addPeerLocked(from)
	}
	r.changePeerInterestLocked(p, subs, i)
	r.importForPeerLocked(p, i)
}

func (r *Router) addPeerLocked(from Peer) *peer {
	p := r.stalled[from] // both indexes must name the same peer, or it would get messages twice
	if p == nil {
		p = &peer{Peer: from, kind: from.Info().Kind, cluster: from.Info().Cluster}
		p.restricted, _ = from.(Restricted)
		p.stalling, _ = from.(Stalling)
	}
	p.gone.Store(false)
	r.peers[from] = p
	r.peerList = append(r.peerList, p)
	return p
}

func (r *Router) changePeerInterestLocked(p *peer, subs *accountSubs, i Interest) {
	key := interestKey{i.Account, i.Subject, i.Queue}
	if i.Count == 0 && r.interest[key] == nil {
		return
	}
	s := r.interest.add(key)
	in := s.behind(p)
	var before, after members
	switch {
	case in == nil && i.Count == 0:
		return
	case in == nil:
		r.nameClaimantLocked(p, subs, key, +1)
		in = &peerInterest{peer: p, of: s, at: len(p.interest)}
		in.set(&i)
		p.interest, s.peers = append(p.interest, in), append(s.peers, in)
		subs.insertRemote(key, in)
		r.notifyWatcher(key.account, key.subject)
		after = in.members()
	case i.Count == 0:
		defer r.nameClaimantLocked(p, subs, key, -1)
		before = in.members()
		in.drop()
		subs.removeRemote(key, in)
		r.notifyWatcher(key.account, key.subject)
	default:
		before = in.members()
		in.set(&i)
		after = in.members()
	}
	r.tellLocked(p, s, before, after)
	r.interest.settle(s)
}

// PeerGone forgets all interest of a peer.
func (r *Router) PeerGone(gone Peer) {
	r.forget(gone, func(*peer) {})
	r.PeerResumed(gone) // drops the interest from before a stall
}

// forget removes the interest of a peer. If it has any, first is called before, under interestMu.
func (r *Router) forget(gone Peer, first func(*peer)) {
	if r.peerLost != nil {
		r.peerLost(gone)
	}
	defer r.noteLost(gone)() // runs last, without the lock
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	p := r.peers[gone]
	if p == nil {
		return
	}
	first(p)
	for _, imported := range p.imported {
		r.removePeerLocked(imported)
	}
	r.removePeerLocked(p)
}

func (r *Router) removePeerLocked(p *peer) {
	for len(p.interest) > 0 {
		key := p.interest[len(p.interest)-1].of
		r.changePeerInterestLocked(p, r.named(key.account), Interest{Account: key.account, Subject: key.subject, Queue: key.queue})
	}
	p.gone.Store(true)
	delete(r.peers, p.Peer)
	r.peerList = slices.DeleteFunc(r.peerList, func(other *peer) bool { return other == p })
}

// InterestOf lists the present interest of a peer, in any order.
func (r *Router) InterestOf(p Peer) []Interest {
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	known := r.peers[p]
	if known == nil {
		return nil
	}
	list := make([]Interest, 0, len(known.interest))
	for _, in := range known.interest {
		key := in.of
		list = append(list, Interest{
			Account: key.account, Subject: key.subject, Queue: key.queue, Count: int(in.count.Load()), BehindLeaf: in.behindLeaf.Load(),
		})
	}
	return list
}

// PeersWith lists the peers that have an interest.
func (r *Router) PeersWith(account, subject, queue string) (list []Peer) {
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	if s := r.interest[interestKey{account, subject, queue}]; s != nil {
		for _, in := range s.peers {
			list = append(list, in.peer.Peer)
		}
	}
	return list
}

// NumPeerSubs counts the present interest of a peer.
func (r *Router) NumPeerSubs(of Peer) int {
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	if p := r.peers[of]; p != nil {
		return len(p.interest)
	}
	return 0
}
