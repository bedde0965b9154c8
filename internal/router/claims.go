package router

import (
	"hash/maphash"
	"strings"
	"sync/atomic"

	"weir/internal/protocol/api"
)

// claims says where there are streams of the name in a plain ack subject. It is immutable.
type claims struct {
	own bool
	// beyond has the borders with such a stream. api.NoStamp stands for the leaf nodes of other
	// servers, which this one cannot tell apart.
	beyond map[api.Stamp]bool

	subs    *accountSubs
	prefix  string // see api.ConsumerPrefix
	changes uint64 // claimsCache.changes before the claims were collected
}

// claimsCache saves each delivery and ack at a border five searches of the indexes, which took a
// fifth of an edge's processor time.
//
// The invariant: changes grows after each change of what Router.collectClaims reads. That is
// interest in acks and facts (noteChange), imports, and the stamps of gateways (Router.Recheck).
type claimsCache struct {
	changes atomic.Uint64
	slots   [1024]atomic.Pointer[claims]
}

var claimsSeed = maphash.MakeSeed()

func (c *claimsCache) noteChange(key *interestKey) {
	if key.queue == FactGroup || strings.HasPrefix(key.subject, api.AckPrefix) {
		c.changes.Add(1)
	}
}

// claimsOf returns the claims to the stream of an ack.
func (r *Router) claimsOf(subs *accountSubs, ack string) *claims {
	prefix, changes := api.ConsumerPrefix(ack), r.claims.changes.Load()
	slot := &r.claims.slots[maphash.String(claimsSeed, prefix)%uint64(len(r.claims.slots))]
	c := slot.Load()
	if c == nil || c.changes != changes || c.subs != subs || c.prefix != prefix {
		c = &claims{subs: subs, prefix: strings.Clone(prefix), changes: changes, beyond: make(map[api.Stamp]bool)}
		r.collectClaims(c)
		slot.Store(c)
	}
	return c
}

// isOwnAck reports whether a subject is that of a plain ack for a stream of this JetStream.
func (r *Router) isOwnAck(subs *accountSubs, subj string) bool {
	return strings.HasPrefix(subj, api.AckPrefix) && !api.IsStamped(subj) && r.claimsOf(subs, subj).own
}

func (r *Router) collectClaims(c *claims) {
	names, ok := strings.CutPrefix(c.prefix, api.AckPrefix)
	if !ok {
		return
	}
	// Consumers take both versions of the subject, whichever they send.
	scoped := names[:strings.LastIndexByte(names[:len(names)-1], '.')]
	stream := scoped[strings.LastIndexByte(scoped, '.')+1:]
	if stream == scoped && r.streams != nil {
		scoped = r.streams.AckScope(c.subs.name) + stream
	}
	c.own = c.subs.knows(TakesAcks(stream)) || c.subs.knows(TakesAcks(scoped))
	ack := c.prefix + "1.1.1.1.1"
	for _, in := range c.subs.remote.Match(ack).Plain {
		// A pattern that names no stream is that of a listener.
		named, ok := strings.CutPrefix(in.of.subject, api.AckPrefix)
		if ok && named[0] != '>' && named[0] != '*' && !in.isNear() {
			c.beyond[in.peer.stamp()] = true
		}
	}
	for _, s := range c.subs.local.Match(ack).Plain {
		if s.service != nil {
			c.beyond[stampOf(s.service.From)] = true
		}
	}
}

// besides reports whether there is a claim other than those of the given borders.
func (c *claims) besides(borders ...api.Stamp) bool {
	others := len(c.beyond)
	for _, border := range borders {
		if c.beyond[border] {
			others--
		}
	}
	return c.own || others > 0
}
