package jsroute

import (
	"slices"
	"sync"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
)

// Relay serves the clients of a server without JetStream, in a cluster that has JetStream. It sends
// their requests to the nodes that answer them, as Dispatcher does on other servers. It stores
// nothing and knows no stream. So it sends a request to any node with JetStream, which answers it
// or sends it back with the name of the answering node.
//
// While no node with JetStream is linked, the relay has no subscriptions, so that clients get "no
// responders" at once.
type Relay struct {
	cfg     Config
	hints   hints
	sent    sentRequests
	watched watched

	mu   sync.Mutex
	edge edge // has the domain of the first peer
	// peers are the linked nodes with JetStream: first those of this cluster, then those of other
	// clusters, each in the order in which they were linked.
	peers []base.NodeID
	near  int // how many of them are of this cluster

	accounts   map[*account.Account]bool // the accounts whose clients may use JetStream
	intercepts intercepts
}

// NewRelay makes the Relay of a node. It has no peers yet.
func NewRelay(node base.NodeID, cfg Config) *Relay {
	return &Relay{cfg: cfg, edge: newEdge(node, &cfg), accounts: make(map[*account.Account]bool)}
}

// Intercept takes the JetStream requests of the account's clients, until Release.
func (r *Relay) Intercept(acc *account.Account) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.accounts[acc] = true
	if len(r.peers) == 0 {
		return nil
	}
	return r.interceptLocked(acc)
}

func (r *Relay) interceptLocked(acc *account.Account) error {
	return r.intercepts.add(r.cfg.Router, acc, &r.edge, r.intercepted)
}

// Release stops taking the account's requests.
func (r *Relay) Release(acc *account.Account) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.accounts, acc)
	r.intercepts.remove(r.cfg.Router, acc)
}

// PeerUp adds a linked node with JetStream. far means that it belongs to another cluster. Such a
// node gets requests only if no node of this cluster takes them, or if a redirect names it.
func (r *Relay) PeerUp(node base.NodeID, domain string, far bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if far {
		r.peers = append(r.peers, node)
	} else {
		r.peers = slices.Insert(r.peers, r.near, node)
		r.near++
	}
	if len(r.peers) > 1 {
		return
	}
	r.edge.domain = domain
	for acc := range r.accounts {
		if err := r.interceptLocked(acc); err != nil {
			r.cfg.Logger.Errorf("JetStream cannot receive requests of account %s: %v", acc.Name(), err)
		}
	}
}

// RequestsLost is like Dispatcher.RequestsLost.
func (r *Relay) RequestsLost(node base.NodeID) {
	r.sent.lost(&r.cfg, node, r.cfg.Clock.Now(), func(q *Request) { r.send(q, 0) }, r.giveUp)
}

// giveUp answers a request that may or may not have been carried out.
func (r *Relay) giveUp(q *Request) {
	if acc := r.cfg.Accounts.Account(q.Account); acc != nil && isChange(&r.cfg, q) {
		answer := base.JSON(api.Response{Error: apierr.JSClusterNotAvailErr})
		r.cfg.Router.Publish(acc, router.Internal, &router.Msg{Subject: []byte(q.Reply), Payload: answer})
	}
}

// PeerDown is called when the link to a node was lost. Requests then go to other nodes.
func (r *Relay) PeerDown(node base.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.Index(r.peers, node); i >= 0 {
		r.peers = slices.Delete(r.peers, i, i+1)
		if i < r.near {
			r.near--
		}
	}
	if len(r.peers) > 0 {
		return
	}
	for acc := range r.accounts {
		r.intercepts.remove(r.cfg.Router, acc)
	}
}

func (r *Relay) intercepted(sub *router.Sub, from router.Source, m *router.Msg) {
	r.mu.Lock()
	e := r.edge
	r.mu.Unlock()
	// The relay does not know which of several accounts has a stream, so it sends the request for
	// each. The nodes with JetStream know, and do not answer for the other accounts.
	if q := e.read(sub, from, m, string(m.Subject), func(string, string) bool { return true }); q != nil && !q.Everywhere {
		r.sent.pulls.fit(&r.cfg, q)
		r.send(q, r.hints.find(consumerOf(q)))
	}
}

// HandleFrame handles a request that a node has sent back with a redirect, or a node's wish to
// watch a connection.
func (r *Relay) HandleFrame(from base.NodeID, kind byte, frame []byte) {
	if kind == frameRequest && len(frame) > 0 && frame[0] == watchVersion {
		r.watched.add(&r.cfg, from, frame, r.sendNews)
	}
	if kind != frameRedirect {
		return
	}
	if to, q := decodeRedirect(frame, r.edge.node); q != nil {
		r.sent.unsent(&r.cfg, q, from)
		r.hints.learn(consumerOf(q), to)
		r.send(q, to)
	}
}

// send sends a request to the node to, or to any other node if there is no link to it.
func (r *Relay) send(q *Request, to base.NodeID) {
	r.mu.Lock()
	peers := slices.Clone(r.peers)
	r.mu.Unlock()
	if slices.Contains(peers, to) {
		peers = slices.Insert(peers, 0, to)
	}
	frame := q.encode(nil)
	for _, p := range peers {
		r.sent.note(&r.cfg, q, p, r.cfg.Clock.Now()) // always true, because requests never wait in a relay
		err := r.cfg.Links.SendRequest(p, frameRequest, frame)
		if err == nil {
			return
		}
		r.sent.unsent(&r.cfg, q, p)
		r.cfg.Logger.Debugf("Send %s to node %s: %v", q.Subject, p, err)
	}
}
