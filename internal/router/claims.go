package router

import (
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
)

// claims says where there are streams of the name in a plain ack subject.
type claims struct {
	// takesAcks is what all servers know of own: that a replica has declared TakesAcks.
	own, takesAcks bool
	// beyond has the borders with such a stream. These include the leaf nodes of other servers.
	// api.NoStamp stands for those that their server has not named; see nameClaimantLocked.
	beyond map[api.Stamp]bool
	// deadEnds has the imports in beyond that do not lead to the domain and account which the
	// subject names. They contest nothing.
	deadEnds map[api.Stamp]bool
}

// claimsOf returns the claims to the stream of an ack.
func (r *Router) claimsOf(subs *accountSubs, ack string) claims {
	return r.withOwnStream(r.cachedClaimsOf(subs, ack))
}

// withOwnStream adds what the list of streams says, whose changes the cache does not see.
func (r *Router) withOwnStream(c *cachedClaims) claims {
	found := c.claims
	if r.streams != nil {
		if has, known := r.streams.Has(c.subs.name, c.scope, c.stream); known {
			found.own = has
		}
	}
	return found
}

// isOwnAck reports whether a subject is that of a plain ack which no server of this JetStream
// lets out.
func (r *Router) isOwnAck(subs *accountSubs, subj string) bool {
	if !strings.HasPrefix(subj, api.AckPrefix) || api.IsStamped(subj) {
		return false
	}
	c := r.claimsOf(subs, subj)
	return c.own && c.takesAcks
}

// collect finds the claims to the acks with a result of api.ConsumerPrefix.
func (c *cachedClaims) collect(r *Router, prefix string) {
	names := prefix[len(api.AckPrefix):]
	scoped := names[:strings.LastIndexByte(names[:len(names)-1], '.')]
	cut := strings.LastIndexByte(scoped, '.') + 1
	c.scope, c.stream = scoped[:cut], scoped[cut:]
	c.takesAcks = c.subs.knows(TakesAcks(c.stream)) || c.subs.knows(TakesAcks(scoped))
	c.own, c.beyond = c.takesAcks, make(map[api.Stamp]bool)
	ack := prefix + "1.1.1.1.1"
	c.subs.remote.Overlapping(prefix+">", func(_, _ string, in *peerInterest) bool {
		stamp := in.peer.stamp()
		base.Put(&c.interest, stamp, append(c.interest[stamp], in))
		return true
	})
	var named []*peer
	for route, stamp := range c.subs.claimants(ack) {
		c.beyond[stamp] = true
		if !slices.Contains(named, route) {
			named = append(named, route)
		}
	}
	for _, in := range c.subs.remote.Match(ack).Plain {
		if isClaim(in.of.subject) && !in.isNear() && !slices.Contains(named, in.peer) {
			c.beyond[in.peer.stamp()] = true
		}
	}
	namesDomain := c.scope != "" && !strings.HasPrefix(c.scope, "_.") && r.streams != nil
	for _, s := range c.subs.local.Match(ack).Plain {
		if s.service == nil {
			continue
		}
		border := stampOf(s.service.From)
		if !namesDomain || c.mayLeadToOwner(r, s.service, ack, map[*accountSubs]bool{c.subs: true}) {
			delete(c.deadEnds, border)
		} else if !c.beyond[border] {
			base.Put(&c.deadEnds, border, true)
		}
		c.beyond[border] = true
	}
}

// mayLeadToOwner reports whether an import may bring an ack of version 2 to the account that its
// subject names. seen has the accounts that were searched already.
func (c *cachedClaims) mayLeadToOwner(r *Router, im *account.ServiceImport, ack string, seen map[*accountSubs]bool) bool {
	subs := r.subsOf(im.From)
	if there, _ := im.Mapping.Apply(ack); there != ack || im.From.Maps([]byte(ack)) {
		return true
	}
	if seen[subs] {
		return false
	}
	seen[subs] = true
	// A server without JetStream has no domain, and knows the owner by the fact.
	leads := r.streams.Scope("", subs.name) == c.scope || subs.knows(TakesAcks(c.scope+c.stream))
	subs.remote.Overlapping(ack, func(_, _ string, in *peerInterest) bool {
		leads = leads || !in.isNear()
		return !leads
	})
	return leads || slices.ContainsFunc(subs.local.Match(ack).Plain, func(s *Sub) bool {
		return s.service != nil && c.mayLeadToOwner(r, s.service, ack, seen)
	})
}

// besides reports whether there is a claim other than those of the given borders.
func (c claims) besides(borders ...api.Stamp) bool {
	others := len(c.beyond) - len(c.deadEnds)
	for _, border := range borders {
		if c.beyond[border] && !c.deadEnds[border] {
			others--
		}
	}
	return c.own || others > 0
}

// needsStamp reports whether a delivery from a border gets a stamp. Many workers also acknowledge a
// delivery that needs no ack. So that stays plain only if no other consumer would take the ack.
func (c claims) needsStamp(border api.Stamp, needsAck bool) bool {
	if needsAck {
		return c.besides(border)
	}
	c.own = c.takesAcks
	return c.own || !c.beyond[border] && c.besides(border)
}

// letsOut reports whether a plain ack may leave by a border.
func (c claims) letsOut(border api.Stamp) bool {
	if c.deadEnds[border] && len(c.beyond) > 1 {
		return false // that account must not hear the acks of another
	}
	return !c.besides(border, api.NoStamp)
}
