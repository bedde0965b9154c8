package leaf

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// # Acks that outlive the link of their delivery
//
// A new link inherits what this server knows of the deliveries over the peer's last link. That does
// not help after a restart, or on another server. So every link also has the standing interest of
// router.StandingAcks.

// peerKey identifies a peer across its links.
type peerKey struct{ account, user, name string }

// legacy is what a link leaves to the next link of its peer.
type legacy struct {
	answers    *answers
	delivering *delivering // nil if the user may do everything
}

// A server keeps the legacies of at least maxLegacies peers, for at least keepLegacies.
const (
	maxLegacies  = 4 << 10
	keepLegacies = time.Hour
)

func (l *link) peerKey() peerKey {
	peer := l.peer.Load()
	key := peerKey{account: l.account.Name(), name: cmp.Or(peer.Cluster, peer.Name)}
	if l.user != nil {
		key.user = l.user.Name
	}
	return key
}

// inherit takes over the legacy of the peer's last link, which may not have ended yet. It is called
// before the link carries messages.
func (l *link) inherit() {
	s := l.server
	s.mu.Lock()
	last, found := s.legacies.Get(l.peerKey(), s.cfg.Clock.Now())
	s.mu.Unlock()
	if found {
		if l.rights != nil && last.delivering != nil {
			l.rights.delivering = last.delivering
		}
		patterns := last.answers.all()
		l.answers.ask(nil, func(string) []string { return patterns }, l.tellPattern)
	}
	l.bequeath()
}

func (l *link) bequeath() {
	s, own := l.server, legacy{answers: l.answers}
	if l.rights != nil {
		own.delivering = l.rights.delivering
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.legacies.Set(l.peerKey(), own, s.cfg.Clock.Now())
}

func (a *answers) all() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(a.older)), maps.Keys(a.recent))
}

// tellFact announces the standing interest in the acks of a stream, if the peer may send them or
// pull from that stream. Other peers do not learn the stream's name.
func (l *link) tellFact(i router.Interest) {
	pattern, stream := router.StandingAcks(i.Subject)
	if pattern == "" {
		return
	}
	in, pull := l.in.Load(), pullRequest+stream+".*"
	if in.overlaps(pattern, "") || in.overlaps(api.Prefix+pull, "") || in.overlaps(api.DomainPrefix("*")+pull, "") {
		l.tellStanding(pattern, true, i.Count > 0)
	}
}

// tellStanding announces a pattern as long as a stream of this JetStream (own) or one behind
// another link needs it.
func (l *link) tellStanding(pattern string, own, needs bool) {
	key := standingKey{pattern, own}
	if l.standing[key] == needs {
		return
	}
	count := 0
	delete(l.standing, key)
	if needs {
		base.Put(&l.standing, key, true)
		count = 1
	}
	if !l.standing[standingKey{pattern, !own}] {
		l.Send(wire.Leaf.AppendInterest(nil, "", pattern, "", count))
	}
}

type standingKey struct {
	pattern string
	own     bool
}

// markStray marks an ack from the peer, unless its stream is known to have delivered there.
func (r *receiver) markStray(m *wire.Msg) {
	subj, l := m.Route(), r.link
	if !bytes.HasPrefix(subj, []byte(api.AckPrefix)) || sameConsumer(r.lastAck, subj) {
		return
	}
	if slices.ContainsFunc(l.server.cfg.Answers(string(subj)), l.answers.wants) {
		r.lastAck = append(r.lastAck[:0], subj...)
	} else {
		m.Header = wire.SetHeader(m.Header, api.StrayHeader, "1")
	}
}
