package router

import (
	"bytes"
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
)

// # Acks at borders
//
// A border is a link to another JetStream, or an import. Streams beyond two borders may have the
// same name, or the name of an own stream. The name is then contested, and two rules apply.
//
//  1. A delivery that comes in with a contested name gets the api.Stamp of its border.
//  2. An ack with that stamp leaves by that border alone, and loses the stamp there. A plain ack
//     with a contested name does not leave.
//
// The rules keep no state, so they hold after a restart. docs/developers/acks.md has the reasons.

// Border is a peer that may lead to another JetStream.
type Border interface {
	Peer
	// Stamp identifies that JetStream. It is api.NoStamp while the peer has this server's.
	Stamp() api.Stamp
}

func (p *peer) stamp() api.Stamp {
	if b, ok := p.Peer.(Border); ok {
		return b.Stamp()
	}
	return api.NoStamp
}

func stampOf(acc *account.Account) api.Stamp { return api.StampOf(acc.Name()) }

func isAck(subj []byte) bool { return bytes.HasPrefix(subj, []byte(api.AckPrefix)) }

// isOwnAck reports whether a subject is that of a plain ack for a stream of this JetStream.
// Consumers take both versions of the subject, whichever they send.
func (r *Router) isOwnAck(subs *accountSubs, subj string) bool {
	names, ok := strings.CutPrefix(api.ConsumerPrefix(subj), api.AckPrefix)
	if !ok || api.IsStamped(subj) {
		return false
	}
	scoped := names[:strings.LastIndexByte(names[:len(names)-1], '.')]
	stream := scoped[strings.LastIndexByte(scoped, '.')+1:]
	if stream == scoped && r.streams != nil {
		scoped = r.streams.AckScope(subs.name) + stream
	}
	return subs.knows(TakesAcks(stream)) || subs.knows(TakesAcks(scoped))
}

// isClaimed reports whether the stream of an ack may be beyond a border for which counts is true.
// counts gets api.NoStamp for the leaf nodes of other servers, which this one cannot tell apart.
func (subs *accountSubs) isClaimed(ack string, counts func(api.Stamp) bool) bool {
	ack = api.ConsumerPrefix(ack) + "1.1.1.1.1" // one subject for each consumer suits the indexes' caches
	// A pattern that names no stream is that of a listener.
	claims := func(in *peerInterest) bool {
		named, _ := strings.CutPrefix(in.of.subject, api.AckPrefix)
		return named != in.of.subject && named[0] != '>' && named[0] != '*' && !in.isNear() && counts(in.peer.stamp())
	}
	imports := func(s *Sub) bool { return s.service != nil && counts(stampOf(s.service.From)) }
	return slices.ContainsFunc(subs.remote.Match(ack).Plain, claims) ||
		subs.aliased.Load() != nil && slices.ContainsFunc(subs.local.Match(ack).Plain, imports)
}

// isContested reports whether a delivery that comes in by a border needs its stamp.
func (r *Router) isContested(subs *accountSubs, border api.Stamp, ack string) bool {
	return r.isOwnAck(subs, ack) || subs.isClaimed(ack, func(other api.Stamp) bool { return other != border })
}

// stampDelivery applies the first rule. It returns m or a copy.
func (r *Router) stampDelivery(subs *accountSubs, border api.Stamp, m *Msg) *Msg {
	reply := Unmarked(m.Reply)
	if !isAck(reply) || api.IsStamped(base.View(reply)) || !r.isContested(subs, border, base.View(reply)) {
		return m
	}
	out := *m
	out.Reply = withMarksOf(m.Reply, border.Put(base.View(reply)))
	return &out
}

// withMarksOf returns subj with the gateways' marks of the subject like, or nil if subj is empty.
func withMarksOf(like []byte, subj string) []byte {
	if subj == "" {
		return nil
	}
	marks := len(like) - len(Unmarked(like))
	return append(like[:marks:marks], subj...)
}

// ackAcross applies the second rule. It returns the subject that an ack has beyond a border, or ""
// if it stays. A stamp of another border crosses only if this one may lead there.
func (r *Router) ackAcross(subs *accountSubs, border api.Stamp, leadsOn bool, ack string) string {
	plain, stamp := api.CutStamp(ack)
	isRival := func(other api.Stamp) bool { return other != border && other != api.NoStamp }
	switch {
	case stamp == border:
		return plain
	case stamp != api.NoStamp && leadsOn, stamp == api.NoStamp && !r.isOwnAck(subs, ack) && !subs.isClaimed(ack, isRival):
		return ack
	}
	return ""
}

// NamesAcks is false for the messages that FromBorder leaves as they are.
func NamesAcks(m *Msg) bool { return isAck(Unmarked(m.Reply)) || bytes.Contains(m.Header, ackHeader) }

// FromBorder prepares a message that a link has brought. It returns m or a copy.
func (in *Inbound) FromBorder(account []byte, border api.Stamp, m *Msg) *Msg {
	if border == api.NoStamp {
		return m
	}
	m = mapAckHeaders(m, func(ack string) string { return strings.TrimSuffix(ack, api.RemoteAckSuffix) + api.RemoteAckSuffix })
	return in.router.stampDelivery(in.subsOf(account), border, m)
}

// IsClaimedBy reports whether the JetStream beyond a link has a stream of the name in an ack.
func (in *Inbound) IsClaimedBy(account []byte, border api.Stamp, ack string) bool {
	return in.subsOf(account).isClaimed(ack, func(other api.Stamp) bool { return other == border })
}

// ToBorder prepares a message for a link to another JetStream. It returns m, a copy, or nil for an
// ack that stays. leadsOn says whether deliveries with a stamp may have come over the link.
func (r *Router) ToBorder(account string, border api.Stamp, leadsOn bool, m *Msg) *Msg {
	m = mapAckHeaders(m, func(ack string) string {
		if across := r.ackAcross(r.named(account), border, leadsOn, ack); across != "" {
			return across
		}
		return "from another JetStream"
	})
	subj := Unmarked(m.Route())
	if !isAck(subj) {
		return m
	}
	if across := r.ackAcross(r.named(account), border, leadsOn, base.View(subj)); across != "" {
		return rerouted(m, withMarksOf(m.Route(), across))
	}
	return nil
}

// ackForAccount is ToBorder for the service import of s. The exporter may lead to any border but
// the importer's other ones.
func (r *Router) ackForAccount(s *Sub, m *Msg) *Msg {
	if !isAck(m.Route()) {
		return m
	}
	ack := base.View(m.Route())
	_, stamp := api.CutStamp(ack)
	leadsOn := stamp != api.NoStamp && !s.subs.isClaimed(ack, func(other api.Stamp) bool { return other == stamp })
	if across := r.ackAcross(s.subs, stampOf(s.service.From), leadsOn, ack); across != "" {
		return rerouted(m, []byte(across))
	}
	return nil
}

// ackSubjectFor returns the reply subject for a delivery to a service of the workers' account.
// Clients read metadata from the ack subject. So it stays if no ack has to return, or if that
// account imports it and no other stream contests it there.
func (r *Router) ackSubjectFor(workers, consumers *account.Account, m *Msg) []byte {
	if m.NeedsNoAck {
		return r.stampDelivery(r.subsOf(workers), stampOf(consumers), m).Reply
	}
	ack := string(m.Reply)
	returns := func(im *account.ServiceImport) bool {
		there, ok := im.Mapping.Apply(ack)
		return ok && there == ack && im.From.Name() == consumers.Name()
	}
	if len(m.To) > 0 && slices.ContainsFunc(workers.ServiceImports(), returns) && !workers.Maps(m.Reply) && !r.isContested(r.subsOf(workers), stampOf(consumers), ack) {
		return m.Reply
	}
	return r.importing.signed(r.importing.replies.prefix, workers.Name(), consumers.Name(), ack)
}
