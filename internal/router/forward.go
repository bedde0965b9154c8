package router

import (
	"strings"
	"sync"

	"weir/internal/protocol/subject"
)

// # What is forwarded to whom
//
// A message reaches every interested server exactly once, because each kind of link has a rule for
// which messages it passes on:
//
//   - The nodes of a cluster are fully linked, so a message from one node is not passed to a third.
//     The node where a message enters the cluster, from a client or over any other link, sends it
//     to the other nodes.
//   - Clusters are fully linked by gateways, so a message from one cluster is not passed to a
//     third. Within a cluster, only the node where a message enters sends it over gateways.
//   - A leaf passes messages between its hubs and its own leaves, but not between its hub and the
//     other nodes of its own cluster. Those nodes have their own hubs, or none.
//
// No message goes back to the peer that it came from, or to another leaf of the same cluster. The
// table matches the behaviour of nats-server; testdata/links has the recording.

// mayForward[from][to] reports whether messages from clients and peers of kind from go to
// interested peers of kind to.
var mayForward = [numKinds][numKinds]bool{
	KindInternal: {KindRoute: true, KindLeaf: true, KindHub: true, KindGateway: true},
	KindClient:   {KindRoute: true, KindLeaf: true, KindHub: true, KindGateway: true},
	KindRoute:    {KindLeaf: true},
	KindLeaf:     {KindRoute: true, KindLeaf: true, KindHub: true, KindGateway: true},
	KindHub:      {KindLeaf: true, KindHub: true, KindGateway: true},
	KindGateway:  {KindRoute: true, KindLeaf: true, KindHub: true},
	KindCopy:     {KindRoute: true},
}

// reaches reports whether a message from this source may go to a peer that is interested.
func (s *Source) reaches(p *peer) bool {
	kind := s.kind
	if s.returned != KindInternal {
		kind = s.returned
	}
	return mayForward[kind][p.kind] && p.Peer != s.peer && p.Peer != s.answered && (s.cluster == "" || s.cluster != p.cluster)
}

// mayGet reports whether m from this source may go to the members of a peer's subscription.
func (s *Source) mayGet(in *peerInterest, m *Msg) bool {
	if !s.reaches(in.peer) || m.Crossed && in.peer.imports() {
		return false
	}
	if isSigned(m.Route()) && !strings.HasPrefix(in.of.subject, replyPrefix) {
		return false // older servers would give it to every subscriber
	}
	return in.peer.restricted == nil || in.peer.restricted.Admits(m.Route(), in.of.subject, in.of.queue)
}

// forwards reports whether messages from sources of a kind may go to any peer.
func (a *accountSubs) forwards(from Kind) bool {
	if from == KindRoute {
		return a.beyond.Load() > 0
	}
	return a.remote.Len() > 0 || a.stalled.Load() != nil
}

// forwarding collects the peers that a message goes to, so that each gets it once, with the
// names of the queue groups that it shall serve.
type forwarding struct {
	peers []peerShare
	// gated means that this forwarding has entered the router's gate, in the given turn. It leaves
	// the gate when the message is sent.
	gated bool
	turn  uint32
}

// peerShare is one peer that gets a message, with the queue groups that it should serve.
type peerShare struct {
	peer   *peer
	queues []string
}

var forwardings = sync.Pool{New: func() any { return new(forwarding) }}

// beginForwarding starts a forwarding with the peers that have plain subscriptions for m.
func beginForwarding(remote *subject.Result[*peerInterest], from *Source, m *Msg) *forwarding {
	f := forwardings.Get().(*forwarding)
	for _, in := range remote.Plain {
		if from.mayGet(in, m) {
			f.share(in.peer)
		}
	}
	return f
}

// share returns the entry of a peer, adding it if needed.
func (f *forwarding) share(to *peer) *peerShare {
	for i := range f.peers {
		if f.peers[i].peer == to {
			return &f.peers[i]
		}
	}
	if len(f.peers) < cap(f.peers) {
		f.peers = f.peers[:len(f.peers)+1] // keeps the entry's queues slice
	} else {
		f.peers = append(f.peers, peerShare{})
	}
	p := &f.peers[len(f.peers)-1]
	p.peer, p.queues = to, p.queues[:0]
	return p
}

// serve delivers m to a member of a queue group on this node, or adds the peer that should do so.
// here are the members on this node, and there are the peers with members.
func (f *forwarding) serve(r *Router, subs *accountSubs, name string, here []*Sub, there []*peerInterest, from *Source, m *Msg) (served, forwarded bool) {
	if from.unstored && isStream(name) {
		return false, false
	}
	leads := strings.HasPrefix(name, LeaderGroup)
	if leads {
		if !f.gated {
			f.gated, f.turn = true, r.leading.enter()
		}
		here, there = membersOf(subs.local.MatchBytes(m.Route()), name), membersOf(subs.remote.MatchBytes(m.Route()), name)
	}
	served, to := r.chooseMember(here, there, from, m)
	if to == nil {
		return served, false
	}
	if leads && !r.leaders.sent(from, subs.name, name, to, m) {
		// The leader was lost since its members were looked up.
		return f.serve(r, subs, name, nil, nil, from, m)
	}
	p := f.share(to)
	p.queues = append(p.queues, name)
	return false, true
}

// send forwards m to the peers and returns their number.
func (f *forwarding) send(subs *accountSubs, from *Source, m *Msg) int {
	n := len(f.peers)
	for i := range f.peers {
		p, out := &f.peers[i], m
		if p.peer.Peer == from.target {
			from.target = nil
		}
		if p.peer.kind == KindRoute && len(p.queues) > 0 {
			p.queues = from.nameEntry(p.queues)
		}
		if p.peer.kind != KindRoute && len(p.queues) > 0 { // no receipt comes from there
			out = withoutReceiptHeader(m)
		}
		if from.trace != nil {
			out = from.trace.forward(p.peer, out)
		}
		from.forward(p.peer, subs.name, out, p.queues)
	}
	return n
}

// forward forwards m to a peer.
func (s *Source) forward(to *peer, account string, m *Msg, queues []string) {
	if leaves, ok := to.Peer.(leafForwarder); ok && s.cluster != "" {
		leaves.DeliverFromLeaf(s.cluster, account, s.batch, m, queues)
	} else if to.stalling != nil && s.isOwn() {
		to.stalling.DeliverOwn(account, s.batch, m, queues)
	} else {
		to.Deliver(account, s.batch, m, queues)
	}
}

// end releases f. It must be deferred: if a panic skipped it, a caller that waits at the gate would
// wait forever.
func (f *forwarding) end(r *Router) {
	if f.gated {
		f.gated = false
		r.leading.leave(f.turn)
	}
	for i := range f.peers {
		f.peers[i].peer = nil
		clear(f.peers[i].queues)
	}
	f.peers = f.peers[:0]
	forwardings.Put(f)
}
