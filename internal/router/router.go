// Package router takes messages from publishers to subscribers: clients of this node, internal
// handlers, and other servers. It has no sockets and no goroutines: everything runs on the
// publisher's goroutine, and receivers only queue.
//
// A message goes to every plain subscription of this node, once to each
// interested peer, and to one member of each queue group in the cluster.
package router

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
)

// Msg is one message on its way. Slices are borrowed: they are valid only
// during the call that passes the message.
type Msg = wire.Msg

// Router knows every subscription of this node and the interest of its peers.
//
// # Who calls it
//
// The connections of clients, JetStream and the system account publish and subscribe with
// Publish, Subscribe and SubscribeClient. A link to another server records that server's interest
// with PeerInterest, delivers its messages through an Inbound, and gets this side's interest as an
// InterestListener.
//
// # Goroutines and locks
//
// A Router has no goroutine. A message is matched, handed to every receiver and queued for
// every peer on the goroutine that publishes it, so receivers must not block. All methods
// are safe for concurrent use.
//
// Publishing takes no lock of the router: the accounts are read from an atomic map, and an
// index answers repeated subjects from a cache. The locks are for changes, and are taken in
// this order:
//
//  1. interestMu orders changes of interest with what the listeners hear. It is held while
//     listeners and the interest watcher are called.
//  2. mu guards the set of accounts, for a moment.
//  3. The lock of an index; then those of receivers and links, which call nothing else.
type Router struct {
	// accounts is replaced as a whole under mu, so that publishers look up without a lock.
	// Two pointers of one account name share their subscriptions.
	accounts atomic.Pointer[map[*account.Account]*accountSubs]
	random   base.Random // chooses members of queue groups
	watcher  atomic.Pointer[func(account, subject string)]
	leaders  leaderWatch
	leading  gate // counts the publishers that are sending to leaders
	// importing is nil unless ServeImports was called.
	importing *importing
	// latency is nil unless ServeLatency was called.
	latency *LatencyEnv
	// gateways is nil unless ServeGateways was called.
	gateways *GatewayEnv
	// tracing is nil unless ServeTraces was called.
	tracing  *TraceEnv
	receipts atomic.Pointer[Receipts] // nil unless ServeReceipts was called
	streams  Streams                  // nil unless ServeStreams was called
	claims   claimsCache
	// late is nil unless KeepAnswers was called.
	late *lateAnswers
	// peerLost is nil unless WatchPeers was called.
	peerLost func(Peer)
	// See leaving.go. halted is replaced as a whole under mu.
	halted    atomic.Pointer[[]base.NodeID]
	anyLeaves atomic.Bool // a subscription has left

	interestMu sync.Mutex
	listeners  []interestListener
	interest   interestTable
	peers      map[Peer]*peer // the peers that have announced any interest
	peerList   []*peer        // the same peers, for fast iteration
	stalled    map[Peer]*peer // see stalled.go

	mu     sync.Mutex
	byName map[string]*accountSubs
	// recent holds the accounts that are not in accounts yet. Copying accounts for each new account
	// would be slow with thousands of them, so it is copied only after recent has been searched as
	// many times as accounts has entries.
	recent   map[*account.Account]*accountSubs
	searched int
}

// accountSubs holds the subscribers of one account. A message is matched against two indexes. local
// has the subscriptions of this node. remote has one entry for each subject and queue group that a
// peer is interested in, however many subscribers are behind that peer.
type accountSubs struct {
	name   string
	local  subject.Index[*Sub]
	remote subject.Index[*peerInterest]
	// stalled has the interest of stalled peers. It is replaced as a whole, and is nil only before
	// the first stall.
	stalled atomic.Pointer[subject.Index[*peerInterest]]
	// beyond counts the entries of remote that are not of this cluster's nodes. While it is
	// 0 a message from a node of the cluster goes to no other peer.
	beyond atomic.Int64
	// services are the subjects under which the account imports services.
	services atomic.Pointer[[]string]
	// aliased is the account while it has mappings or service imports, and nil otherwise.
	aliased atomic.Pointer[account.Account]
	marks   marks
}

func (a *accountSubs) insertRemote(key interestKey, in *peerInterest) {
	if in.peer.kind != KindRoute {
		a.beyond.Add(1)
	}
	a.remote.Insert(key.subject, key.queue, in)
}

func (a *accountSubs) removeRemote(key interestKey, in *peerInterest) {
	a.remote.Remove(key.subject, key.queue, in)
	if in.peer.kind != KindRoute {
		a.beyond.Add(-1)
	}
}

// New returns a router without subscriptions. The seed makes the choice of
// queue group members reproducible.
func New(seed uint64) *Router {
	r := &Router{
		byName: make(map[string]*accountSubs), interest: make(interestTable), peers: make(map[Peer]*peer),
	}
	r.random.Seed(seed)
	r.accounts.Store(&map[*account.Account]*accountSubs{})
	return r
}

func (r *Router) subsOf(acc *account.Account) *accountSubs {
	if subs := (*r.accounts.Load())[acc]; subs != nil {
		return subs
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	subs := r.recent[acc]
	if subs == nil {
		subs = r.namedLocked(acc.Name())
		base.Put(&r.recent, acc, subs)
	}
	r.searched++
	if r.searched > len(*r.accounts.Load()) {
		r.mergeRecentLocked()
	}
	return subs
}

func (r *Router) mergeRecentLocked() {
	accounts := maps.Clone(*r.accounts.Load())
	maps.Copy(accounts, r.recent)
	r.accounts.Store(&accounts)
	r.recent, r.searched = nil, 0
}

// named returns the subscriptions of an account that a peer names.
func (r *Router) named(name string) *accountSubs {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.namedLocked(name)
}

func (r *Router) namedLocked(name string) *accountSubs {
	subs := r.byName[name]
	if subs == nil {
		subs = &accountSubs{
			name: name, local: subject.NewIndex[*Sub](), remote: subject.NewIndex[*peerInterest](), marks: newMarks(),
		}
		r.byName[name] = subs
	}
	return subs
}

// Tidy releases the memory of subscriptions that have ended, and of their clients and streams. Call
// it periodically.
func (r *Router) Tidy() {
	r.mu.Lock()
	all := slices.Collect(maps.Values(r.byName))
	r.mu.Unlock()
	for _, subs := range all {
		subs.local.Tidy()
		subs.remote.Tidy()
	}
	r.claims.tidy()
}

// Publish routes m within acc and returns the number of receivers: local
// subscriptions plus peers that it was forwarded to. Without a batch in from,
// receivers are flushed before it returns. A command that the source may not give reaches no
// receiver.
func (r *Router) Publish(acc *account.Account, from Source, m *Msg) (delivered int) {
	if !from.mayPublish(m) {
		return 0
	}
	if from.may == NoCommand && len(m.Header) > 0 && from.trace == nil {
		m = r.withoutStreamOrders(acc, withoutOrders(m))
	}
	if m.UnstoredAnswers {
		m = r.GuardAnswers(acc, m)
	}
	subs := r.subsOf(acc)
	if marked := r.markOf(subs, m.Route()); marked != "" {
		return r.answer(subs, &from, m, marked)
	}
	before := r.subscriptions()
	delivered = r.routeByInterest(subs, &from, m)
	if delivered == 0 {
		r.keepAnswer(subs, &from, m, before)
		r.giveEmptyReceipt(subs, &from, m)
	}
	return delivered
}

// HasInterest reports whether a message on the literal subject would reach a
// subscription, here or on a peer. An answer that goes to another account has to reach one there.
func (r *Router) HasInterest(acc *account.Account, literal string) bool {
	for r.importing.makes(literal) {
		if acc, literal = r.importing.requestor(acc, literal); acc == nil {
			return false
		}
	}
	s := r.subsOf(acc)
	return r.hasLocalInterest(s, literal) || s.remote.HasInterest(literal) || r.markOf(s, []byte(literal)) != ""
}

// IsWatched reports whether a message from Shown on the literal subject would reach a subscription,
// here or on a peer.
func (r *Router) IsWatched(acc *account.Account, literal string) bool {
	s := r.subsOf(acc)
	watches := func(sub *Sub) bool { return !sub.local }
	local := s.local.Match(literal)
	return slices.ContainsFunc(local.Plain, watches) || s.remote.HasInterest(literal) ||
		slices.ContainsFunc(local.Queues, func(g subject.QueueGroup[*Sub]) bool { return slices.ContainsFunc(g.Members, watches) })
}

// HasPeerInterest reports whether a message on the literal subject would reach a peer.
func (r *Router) HasPeerInterest(acc *account.Account, literal string) bool {
	return r.subsOf(acc).remote.HasInterest(literal)
}

// IsSubscribed reports whether there is a subscription to exactly this subject, here or on a peer.
// Patterns that match it do not count.
func (r *Router) IsSubscribed(acc *account.Account, subj string) bool {
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	s := r.interest[interestKey{account: acc.Name(), subject: subj}]
	return s != nil && (s.here > 0 || len(s.peers) > 0)
}

// HasListener reports whether a client, here or on a peer, has subscribed to exactly this subject,
// in the group queue if that is not empty. Subscriptions to a pattern do not count, except in
// another cluster, which may announce only a pattern. Its clients count once they can acknowledge.
func (r *Router) HasListener(acc *account.Account, literal, queue string) bool {
	s := r.subsOf(acc)
	return listens(s.local.Match(literal), queue, func(sub *Sub) bool { return sub.Subject == literal && sub.stays() }) ||
		listens(s.remote.Match(literal), queue, func(in *peerInterest) bool {
			if g, ok := in.peer.Peer.(Gateway); ok && in.peer.kind == KindGateway {
				return g.CanAnswer()
			}
			return in.of.subject == literal
		})
}

// listens reports whether counts is true for any subscription in a queue group. If queue is empty,
// it checks the plain subscriptions and those of streams, which are groups only because a stream
// has several nodes.
func listens[T comparable](all *subject.Result[T], queue string, counts func(T) bool) bool {
	if queue != "" {
		return slices.ContainsFunc(membersOf(all, queue), counts)
	}
	return slices.ContainsFunc(all.Plain, counts) || slices.ContainsFunc(all.Queues, func(g subject.QueueGroup[T]) bool {
		return isStream(g.Name) && slices.ContainsFunc(g.Members, counts)
	})
}

// NumSubscriptions returns the number of subscriptions on this node, including internal ones.
func (r *Router) NumSubscriptions() int {
	n := 0
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.byName {
		n += s.local.Len()
	}
	return n
}
