package router

import (
	"slices"

	"weir/internal/auth/account"
	"weir/internal/protocol/subject"
)

// Paced is a peer that can tell whether the receivers behind it keep up.
type Paced interface {
	// Lags reports whether further messages on a subject should wait. See Router.Congested for sent
	// and wake.
	Lags(account string, literal []byte, sent int, wake func()) bool
}

// Congested reports whether a message on the literal subject should wait. That is the case if the
// link to any peer that it may go to is congested, or if all its receivers are. A slow client that
// listens in must not delay the messages of a quick one.
//
// sent is how many bytes the caller has published on the subject since it last asked. wake must not
// block. It may be called when the wait is over, but the caller must also ask again by itself.
func (r *Router) Congested(acc *account.Account, literal []byte, sent int, wake func()) bool {
	subs := r.subsOf(acc)
	peers := subs.peersOf(literal)
	allLag := true
	for _, p := range peers {
		paced, ok := p.Peer.(Paced)
		allLag = ok && paced.Lags(subs.name, literal, sent, wake) && allLag
	}
	local := subs.local.MatchBytes(literal)
	return slices.ContainsFunc(peers, (*peer).isCongested) ||
		allLag && len(peers)+len(local.Plain)+len(local.Queues) > 0 && !anyKeepsUp(local)
}

// Congested answers for Paced on the other node of the cluster. It reports whether all clients and
// leaf nodes are congested that would get a message from there.
func (in *Inbound) Congested(account, literal []byte) bool {
	subs := in.subsOf(account)
	local := subs.local.MatchBytes(literal)
	receivers := len(local.Plain) + len(local.Queues)
	for _, p := range subs.peersOf(literal) {
		switch {
		case p.kind != KindLeaf && p.kind != KindHub:
		case p.isCongested():
			receivers++
		default:
			return false
		}
	}
	return receivers > 0 && !anyKeepsUp(local)
}

func (p *peer) isCongested() bool { return p.Flush() != nil }

// peersOf lists the peers that have interest in a subject, each once.
func (subs *accountSubs) peersOf(literal []byte) (peers []*peer) {
	add := func(list []*peerInterest) {
		for _, in := range list {
			if !slices.Contains(peers, in.peer) {
				peers = append(peers, in.peer)
			}
		}
	}
	remote := subs.remote.MatchBytes(literal)
	add(remote.Plain)
	for _, g := range remote.Queues {
		add(g.Members)
	}
	return peers
}

// anyKeepsUp reports whether one of the subscribers is not a congested client.
func anyKeepsUp(local *subject.Result[*Sub]) bool {
	keepsUp := func(s *Sub) bool { return s.client == nil || s.client.Flush() == nil }
	return slices.ContainsFunc(local.Plain, keepsUp) ||
		slices.ContainsFunc(local.Queues, func(g subject.QueueGroup[*Sub]) bool { return slices.ContainsFunc(g.Members, keepsUp) })
}
