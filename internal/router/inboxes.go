package router

import (
	"bytes"
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
)

// This file says where requests go, and who waits for their answers.

// ClientInbox identifies the subscription on which a client receives answers.
type ClientInbox struct {
	Account *account.Account
	Subject string
}

// InboxOf returns the inbox that a reply subject leads to, also through this node's imports. Some
// clients subscribe to _INBOX.id.* and give each request another last token. All their reply
// subjects have the same inbox.
func (r *Router) InboxOf(acc *account.Account, reply string) ClientInbox {
	for r.importing.makes(reply) {
		to, original := r.importing.requestor(acc, reply)
		if to == nil {
			break
		}
		acc, reply = to, original
	}
	if strings.Count(reply, ".") < 2 {
		return ClientInbox{acc, reply}
	}
	subs := r.subsOf(acc)
	local, remote := subs.local.Match(reply).Plain, subs.remote.Match(reply).Plain
	has := func(subj string) bool {
		return slices.ContainsFunc(local, func(s *Sub) bool { return s.Subject == subj }) ||
			slices.ContainsFunc(remote, func(in *peerInterest) bool { return in.of.subject == subj })
	}
	if pattern := reply[:strings.LastIndexByte(reply, '.')] + ".*"; !has(reply) && has(pattern) {
		return ClientInbox{acc, pattern}
	}
	return ClientInbox{acc, reply}
}

// Listeners returns this node's plain subscriptions that match a literal subject. The caller must
// not change the list.
func (r *Router) Listeners(acc *account.Account, literal []byte) []*Sub {
	return r.subsOf(acc).local.MatchBytes(literal).Plain
}

// Client returns the subscriber, or nil for an internal subscription.
func (s *Sub) Client() Client { return s.client }

// LeafLinkFor returns the hub or leaf node that a client's request depends on, following imports.
// It returns nil if this server takes the request itself, or sends it over several such links.
func (r *Router) LeafLinkFor(acc *account.Account, literal []byte) (link Peer) {
	for range maxCrossings {
		local := r.Listeners(acc, literal)
		i := slices.IndexFunc(local, func(s *Sub) bool { return s.service != nil })
		if i < 0 {
			break
		}
		out, ok := cross(local[i].service.Mapping, &Msg{Subject: literal})
		if !ok || !Map(local[i].service.From, &out) {
			return nil
		}
		acc, literal = local[i].service.From, out.Subject
	}
	subs := r.subsOf(acc)
	// JetStream listens to all acks, also to those for consumers behind a link.
	takes := func(s *Sub) bool { return s.local && !bytes.HasPrefix(literal, []byte(api.AckPrefix)) }
	if subs.beyond.Load() == 0 || slices.ContainsFunc(r.Listeners(acc, literal), takes) || r.isOwnAck(subs, base.View(literal)) {
		return nil
	}
	for _, in := range subs.remote.MatchBytes(literal).Plain {
		if in.peer.kind != KindHub && in.peer.kind != KindLeaf {
			continue
		}
		if link != nil && link != in.peer.Peer {
			return nil
		}
		link = in.peer.Peer
	}
	return link
}

// WatchPeers makes PeerGone call lost, before it forgets the peer's interest. Call it once, before
// the first link.
func (r *Router) WatchPeers(lost func(Peer)) { r.peerLost = lost }

// LeafLink returns the id of the leaf node connection over which the message came from a leaf node.
// It is 0 for any other source.
func (s Source) LeafLink() uint64 {
	if s.kind != KindLeaf {
		return 0
	}
	return s.peer.Info().ID
}
