package leaf

import (
	"cmp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// This file has a link's part in the way of an ack, which docs/developers/acks.md describes.

// acks is a link's state for acks.
type acks struct {
	stamp     atomic.Uint32
	delivered *deliveries
	// leadsOn means that the peer may know the stamps of other links; see Router.ToBorder.
	leadsOn atomic.Bool
	// told has the ack interest that was sent to the peer. The router's lock guards it.
	told      map[toldAcks]bool
	uncounted router.UncountedStamps
}

// toldAcks is a pattern of router.AckInterest, for a stream of this JetStream or of another one.
type toldAcks struct {
	pattern string
	own     bool
}

// deliveries has the consumers that have delivered to a peer. It outlasts the peer's link, but not
// the permissions of its user.
type deliveries struct {
	permissions *account.Permissions
	mu          sync.Mutex
	consumers   base.Recent[consumerKey, time.Time] // when the entry was set
}

// consumerKey is a result of api.ConsumerPrefix, with the stamp that keeps namesakes apart.
type consumerKey struct {
	prefix string
	stamp  api.Stamp
}

func consumerOf(ack string) consumerKey {
	_, stamp := api.CutStamp(ack)
	return consumerKey{api.ConsumerPrefix(ack), stamp}
}

// peerKey identifies a peer across its links.
type peerKey struct{ account, user, name string }

const (
	// A server keeps the deliveries of at least maxPeers peers, for at least keepPeers.
	maxPeers  = 4 << 10
	keepPeers = time.Hour
	// A peer's deliveries have at least its last maxConsumers consumers, or maxPermitted if a right
	// depends on them. An entry lasts for keepConsumers, and is renewed once in renewConsumer.
	maxConsumers  = 4 << 10
	maxPermitted  = 64 << 10
	keepConsumers = 30 * 24 * time.Hour
	renewConsumer = time.Second
)

// Stamp implements router.Border.
func (l *link) Stamp() api.Stamp { return api.Stamp(l.acks.stamp.Load()) }

// peerKey has no name for a server without server_name, which has another one after each start.
func (l *link) peerKey() peerKey {
	peer := l.peer.Load()
	key := peerKey{account: l.account.Name(), name: cmp.Or(peer.Cluster, peer.Name)}
	if key.name == peer.ServerID || l.user == nil && peer.Domain != "" { // a hub may be several clusters
		key.name = ""
	}
	key.name += " " + peer.Domain
	if l.user != nil {
		key.user = l.user.Name
	}
	return key
}

// initAcks finds the deliveries over the peer's last link, which may not have ended yet.
func (l *link) initAcks() {
	s, key := l.server, l.peerKey()
	fresh := &deliveries{consumers: base.Recent[consumerKey, time.Time]{Keep: keepConsumers, Max: maxConsumers}}
	if l.rights != nil {
		fresh.permissions, fresh.consumers.Max = l.user.Permissions, maxPermitted
	}
	l.chooseStamp()
	s.mu.Lock()
	last, found := s.delivered.Get(key, s.cfg.Clock.Now())
	s.mu.Unlock()
	l.acks.delivered = fresh
	if found && last.permissions.Same(fresh.permissions) {
		l.acks.delivered = last
	}
	l.keepDeliveries()
}

// chooseStamp sets a stamp that the peer's next link gets, too. It is called again when a hub has
// named its account, because two remotes may be accounts of one hub.
func (l *link) chooseStamp() {
	peer, settings := l.peer.Load(), l.server.cfg.Settings()
	stamp := api.StampOf(l.peerKey().name + " " + peer.Account + " " + l.account.Name())
	hubs, all := 0, 0
	for _, c := range settings.Remotes {
		if c.LocalAccount() == l.account.Name() {
			hubs++
		}
		if acc := l.server.cfg.Accounts.Account(c.LocalAccount()); acc == nil || !acc.IsSystem() {
			all++
		}
	}
	if l.remote != nil && hubs == 1 {
		// Other stamps come from this hub, or are those of own leaf nodes, which an older hub would
		// not tell from its own acks.
		l.acks.leadsOn.Store(!settings.Enabled() || peer.KeepsAcks)
		if !settings.Enabled() && all == 1 {
			stamp = api.ShortStamp
		}
	}
	l.acks.stamp.Store(uint32(stamp))
}

// keepDeliveries keeps the link's deliveries for the peer's next link.
func (l *link) keepDeliveries() {
	s := l.server
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delivered.Set(l.peerKey(), l.acks.delivered, s.cfg.Clock.Now())
}

// note records a delivery with a reply subject.
func (d *deliveries) note(reply string, now time.Time) {
	key := consumerOf(reply)
	d.mu.Lock()
	defer d.mu.Unlock()
	if set, known := d.consumers.Get(key, now); key.prefix != "" && (!known || now.Sub(set) >= renewConsumer) {
		d.consumers.Set(consumerKey{strings.Clone(key.prefix), key.stamp}, now, now)
	}
}

// has reports whether the consumer of an ack has delivered to the peer.
func (d *deliveries) has(ack string, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, found := d.consumers.Get(consumerOf(ack), now)
	return found
}

// askForOpenAcks announces interest in the acks of deliveries over earlier links.
func (l *link) askForOpenAcks() {
	d := l.acks.delivered
	d.mu.Lock()
	consumers := d.consumers.Keys()
	d.mu.Unlock()
	for _, c := range consumers {
		l.askForAnswers([]byte(c.prefix+"1.1.1.1.1"), true)
	}
}

// tellFact announces interest in the acks of a stream, if the peer may send them or pull from that
// stream. Other peers do not learn the stream's name.
func (l *link) tellFact(i router.Interest) {
	pattern, stream := router.AckInterest(i.Subject)
	in, pull := l.in.Load(), pullRequest+stream+".*"
	if pattern != "" && (in.overlaps(pattern, "") || in.overlaps(api.Prefix+pull, "") || in.overlaps(api.DomainPrefix("*")+pull, "")) {
		l.tellAcks(toldAcks{pattern, true}, i.Count > 0)
	}
}

// tellAcks announces a pattern as long as an own stream or one behind another link needs it.
func (l *link) tellAcks(key toldAcks, needs bool) {
	if l.acks.told[key] == needs {
		return
	}
	count := 0
	delete(l.acks.told, key)
	if needs {
		base.Put(&l.acks.told, key, true)
		count = 1
	}
	if !l.acks.told[toldAcks{key.pattern, !key.own}] {
		l.Send(wire.Leaf.AppendInterest(nil, "", key.pattern, "", count))
	}
}

// fromBorder applies the rules for the ack subjects that a message from the peer names.
func (r *receiver) fromBorder(m *wire.Msg) *wire.Msg {
	l, reply := r.link, base.View(router.Unmarked(m.Reply))
	switch {
	case !api.IsStamped(reply):
	case l.rights != nil && (!l.rights.permissions.CanPublish(reply) || l.in.Load().denies(reply)):
		m = router.VoidStamp(m)
	default:
		l.acks.leadsOn.Store(true)
	}
	if l.user == nil { // for a user, Router.Authorize refuses the message
		m.Header = l.in.Load().withoutDeniedAcks(m.Header)
	}
	m.NeedsNoAck = r.needsNoAck(base.View(m.Reply))
	return r.inbound.FromBorder(r.account, l.Stamp(), m)
}

// needsNoAck reports whether a reply subject is known to be that of a delivery without acks. Weir
// asks for the ack before it sends any other delivery.
func (r *receiver) needsNoAck(reply string) bool {
	l := r.link
	return strings.HasPrefix(reply, api.AckPrefix) && l.peer.Load().KeepsAcks && !api.IsStamped(reply) &&
		!r.inbound.IsClaimedBy(r.account, l.Stamp(), reply)
}

// takeAck decides how far an ack from the peer goes. It returns true if the ack needs no more.
//
// nats-server also sends the acks of its own consumers. So its ack reaches another link only if
// the delivery has gone to that server, and nothing at all if it may be for one of that server's
// streams. A refusal is not logged, because such acks are no fault of the user.
func (r *receiver) takeAck(ack string, m *wire.Msg) (done bool) {
	l := r.link
	switch {
	case l.in.Load().denies(ack) || l.rights != nil && api.ConsumerPrefix(ack) != "" && !l.rights.MayAcknowledge(ack):
		return true
	case !r.isUncertain(ack):
		return false
	case !r.inbound.IsClaimedBy(r.account, l.Stamp(), ack) && r.authorize(m):
		r.inbound.DeliverAck(r.account, m)
	}
	return true
}

func (r *receiver) isUncertain(ack string) bool {
	l := r.link
	return !l.peer.Load().KeepsAcks && api.ConsumerPrefix(ack) != "" && !api.IsStamped(ack) && !l.acks.delivered.has(ack, l.server.cfg.Clock.Now())
}
