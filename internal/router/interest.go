package router

import (
	"maps"
	"slices"
	"strings"

	"weir/internal/base"
)

// # Which interest is announced to which peer
//
// A peer forwards a message only if this side has announced interest in it. This node announces its
// own subscriptions. It also announces the subscriptions behind other peers to which it would
// forward the message, unless another node announces them:
//
//   - The nodes of the cluster are fully linked, so each announces only its own clients and leaves.
//     The interest of a leaf's hub is announced only to the leaf's own leaves, because a node of a
//     leaf cluster without its own hub cannot reach that hub.
//   - Every gateway gets the interest of the whole cluster, including its leaves, but not that of
//     other clusters, which have their own gateways.
//
// The table matches the behaviour of nats-server; testdata/links has the recording.

// announced[of][to] reports whether the interest of clients and peers of kind of is announced to
// peers of kind to.
var announced = [numKinds][numKinds]bool{
	KindClient:  {KindRoute: true, KindLeaf: true, KindHub: true, KindGateway: true},
	KindRoute:   {KindLeaf: true, KindGateway: true},
	KindLeaf:    {KindRoute: true, KindLeaf: true, KindHub: true, KindGateway: true},
	KindHub:     {KindLeaf: true},
	KindGateway: {KindLeaf: true},
}

// Interest is one server's announcement about one subject or queue group.
type Interest struct {
	Account, Subject, Queue string
	// Count is the number of members of the queue group, 1 for a plain subject, or 0 when the last
	// subscription has ended.
	Count int
	// BehindLeaf means that all subscribers are behind leaf nodes. It is announced only between the
	// nodes of one cluster. It lets them prefer members on any of the nodes, and hide the interest
	// of leaves from isolated leaves.
	BehindLeaf bool
}

// InterestListener gets each change of interest that concerns its audience. Calls are ordered and
// made under the router's interest lock: the listener must not block, nor call the router.
type InterestListener interface {
	Interest(Interest)
}

// Audience is the peer, or the peers, that an InterestListener announces interest to.
type Audience struct {
	Kind Kind // the kind of the peers
	// Peer is set if the audience is a single peer, whose own interest is then left out. It is nil
	// for routes and gateways, because the interest of such peers is never announced to peers of
	// the same kind.
	Peer Peer
	// Account limits the announcements to one account. Empty means all accounts.
	Account string
	// Isolated leaves out the interest of leaves, except for the subjects that detect loops.
	Isolated bool
}

func (a *Audience) covers(key *interestKey) bool { return a.Account == "" || a.Account == key.account }

// hears reports whether the interest behind p is announced to the audience.
func (a *Audience) hears(p *peer) bool {
	if !announced[p.kind][a.Kind] || p.Peer == a.Peer {
		return false
	}
	return a.Peer == nil || p.cluster == "" || p.cluster != a.Peer.Info().Cluster
}

// LoopPrefix is the prefix of the subjects that detect loops of leaf links. A server that receives
// an announcement of its own subject is in a loop.
const LoopPrefix = "$LDS."

// interestListener is a registered InterestListener.
type interestListener struct {
	to Audience
	InterestListener
}

// interestKey is one subject or queue group of an account.
type interestKey struct{ account, subject, queue string }

// AddInterestListener calls l for all present interest, and then for every change.
func (r *Router) AddInterestListener(to Audience, l InterestListener) {
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	r.listeners = append(r.listeners, interestListener{to, l})
	r.replayLocked(&r.listeners[len(r.listeners)-1])
}

// RemoveInterestListener unregisters l.
func (r *Router) RemoveInterestListener(l InterestListener) {
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	r.listeners = slices.DeleteFunc(r.listeners, func(known interestListener) bool { return known.InterestListener == l })
}

// ReplayInterest calls l for all current interest, in no particular order, under the same lock as
// changes. A new peer needs this before it receives further changes.
func (r *Router) ReplayInterest(to Audience, l InterestListener) {
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	r.replayLocked(&interestListener{to, l})
}

func (r *Router) replayLocked(l *interestListener) {
	for _, s := range r.interest {
		if !l.to.covers(&s.interestKey) {
			continue
		}
		if m := l.to.members(s); m.near+m.far > 0 {
			l.tell(&s.interestKey, m)
		}
	}
}

// members counts the subscribers of one key. near are in this cluster, and far are behind leaves
// and other links.
type members struct{ near, far int }

func (in *peerInterest) members() members {
	n := int(in.count.Load())
	if in.isNear() {
		return members{near: n}
	} else {
		return members{far: n}
	}
}

// isNear reports whether the members are clients of other nodes of the cluster.
func (in *peerInterest) isNear() bool { return in.peer.kind == KindRoute && !in.behindLeaf.Load() }

func (m members) plus(other members) members {
	return members{m.near + other.near, m.far + other.far}
}

// members adds up the members that are announced to the audience.
func (a *Audience) members(s *subjectInterest) members {
	if a.hearsRank(&s.interestKey) {
		highest := s.here
		for _, in := range s.peers {
			if a.hears(in.peer) {
				highest = max(highest, int(in.count.Load()))
			}
		}
		return members{near: highest}
	}
	return a.others(s, nil).plus(members{near: s.here})
}

// others adds up the members that are announced to the audience, except those behind the peer but.
// If but is nil, it leaves out this node's members instead. For a plain subject it stops at the
// first subscriber, because many leaves may have subscribed.
func (a *Audience) others(s *subjectInterest, but *peer) (sum members) {
	if but != nil {
		sum.near = s.here
	}
	if a.hearsOfEntries() {
		sum.near += s.announced
	}
	for _, in := range s.peers {
		if s.queue == "" && (sum.near > 0 || sum.far > 0 && a.Kind != KindRoute) {
			break
		}
		if in.peer != but && a.hears(in.peer) {
			sum = sum.plus(a.of(&s.interestKey, in.peer, in.members()))
		}
	}
	return sum
}

// of returns the members behind p that count for the audience.
func (a *Audience) of(key *interestKey, p *peer, m members) members {
	if a.Isolated && (p.kind == KindLeaf || p.kind == KindRoute) && !strings.HasPrefix(key.subject, LoopPrefix) {
		m.far = 0
	}
	return m
}

// hearsRank reports whether the audience is told the highest rank in a group with a leader, instead
// of the number of members. Gateways need the rank because two clusters share a stream while it
// moves.
func (a *Audience) hearsRank(key *interestKey) bool {
	return a.Kind == KindGateway && strings.HasPrefix(key.queue, LeaderGroup)
}

// told returns Interest.Count and BehindLeaf for an audience.
func (a *Audience) told(key *interestKey, m members) (count int, behindLeaf bool) {
	count = m.near + m.far
	switch {
	case key.queue == "":
		return min(count, 1), a.Kind == KindRoute && m.near == 0 && m.far > 0
	case a.hearsRank(key):
		return count, false
	case a.Kind == KindGateway: // gateways are only told whether there are members
		return min(count, 1), false
	case a.Kind != KindRoute:
		return withoutRank(count), false
	case m.near > 0:
		return m.near, false
	}
	return count, count > 0
}

func (l *interestListener) tell(key *interestKey, m members) {
	count, behindLeaf := l.to.told(key, m)
	l.Interest(Interest{Account: key.account, Subject: key.subject, Queue: key.queue, Count: count, BehindLeaf: behindLeaf})
}

// changeInterestLocked counts a subscription of this node. The caller holds interestMu.
func (r *Router) changeInterestLocked(s *Sub, delta int) {
	in := r.interest.add(interestKey{s.subs.name, s.Subject, s.Queue})
	before, after := in.here, in.here+delta
	base.Assert(after >= 0, "interest in %v fell to %d", in.interestKey, after)
	in.here = after
	if before == 0 || after == 0 {
		r.notifyWatcher(in.account, in.subject)
	}
	r.tellLocked(nil, in, members{near: before}, members{near: after})
	r.interest.settle(in)
}

// tellLocked calls the listeners after the members behind the peer of have changed. of is nil for
// members on this node.
func (r *Router) tellLocked(of *peer, s *subjectInterest, before, after members) {
	key := &s.interestKey
	r.claims.noteChange(key)
	if key.queue == "" && (before.near > 0) == (after.near > 0) && (before.far > 0) == (after.far > 0) {
		return // for a plain subject, only the first and last subscriber matter
	}
	for i := range r.listeners {
		l := &r.listeners[i]
		if !l.to.covers(key) || of != nil && !l.to.hears(of) {
			continue
		}
		if l.to.hearsRank(key) {
			l.tell(key, l.to.members(s))
			continue
		}
		after, before := after, before
		if of != nil {
			after, before = l.to.of(key, of, after), l.to.of(key, of, before)
		}
		if after == before {
			continue
		}
		others := l.to.others(s, of)
		now, was := others.plus(after), others.plus(before)
		count, behindLeaf := l.to.told(key, now)
		if c, b := l.to.told(key, was); c != count || b != behindLeaf {
			l.tell(key, now)
		}
	}
}

// SetInterestWatcher sets a function that is called when interest in a subject or pattern appears
// or disappears, here or on a peer. The call is only a hint to check with HasInterest. f must be
// quick and must not call the router. Internal Local subscriptions do not count.
func (r *Router) SetInterestWatcher(f func(account, subject string)) {
	r.watcher.Store(&f)
}

// Recheck is called when the Stamp of a peer has changed, or its result of CanAnswer.
func (r *Router) Recheck(p Peer) {
	r.claims.changes.Add(1)
	for _, i := range r.InterestOf(p) {
		if f := r.watcher.Load(); f != nil {
			(*f)(i.Account, i.Subject)
		}
	}
}

func (r *Router) notifyWatcher(account, subj string) {
	if r.importing != nil {
		r.importing.pulls.interestChangedLocked(account, subj)
	}
	if f := r.watcher.Load(); f != nil {
		(*f)(account, subj)
	}
}

// Subscriptions visits all subscriptions of this node except shadows and facts, account by account,
// until visit returns false. visit must not call the router.
func (r *Router) Subscriptions(visit func(account string, s *Sub) bool) {
	r.mu.Lock()
	accounts := slices.Collect(maps.Values(r.byName))
	r.mu.Unlock()
	for _, subs := range accounts {
		more := true
		subs.local.All(func(_, _ string, s *Sub) bool {
			if s.of == nil && s.Queue != FactGroup {
				more = visit(subs.name, s)
			}
			return more
		})
		if !more {
			return
		}
	}
}
