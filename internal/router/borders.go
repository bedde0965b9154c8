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
// same name, or the name of an own stream. The name is then contested, and three rules apply.
//
//  1. A delivery that comes in with a contested name gets the api.Stamp of its border.
//  2. An ack with that stamp leaves by that border alone, and loses the stamp there.
//  3. A plain ack with a contested name does not leave.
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

// stampDelivery applies the first rule. It returns m or a copy.
func (r *Router) stampDelivery(subs *accountSubs, border api.Stamp, m *Msg) *Msg {
	reply := Unmarked(m.Reply)
	if !isAck(reply) || api.IsStamped(base.View(reply)) || !r.claimsOf(subs, base.View(reply)).needsStamp(border, !m.NeedsNoAck) {
		return m
	}
	out := *m
	out.Reply = withMarksOf(m.Reply, api.StampLayout.Put(border, base.View(reply)))
	return &out
}

// VoidStamp returns a message whose reply subject has api.VoidStamp in place of its stamp. That is
// for peers that may not send the ack themselves, and must not have a service send it.
func VoidStamp(m *Msg) *Msg {
	out := *m
	plain, _ := api.CutStamp(base.View(Unmarked(m.Reply)))
	out.Reply = withMarksOf(m.Reply, api.StampLayout.Put(api.VoidStamp, plain))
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

// ackAcross applies the rules for acks. It returns the subject that an ack has beyond a border, or
// "" if it stays. A stamp of another border crosses only if that border is not here, and this one
// may lead there.
func (r *Router) ackAcross(subs *accountSubs, border api.Stamp, leadsOn bool, ack string) string {
	plain, stamp := api.CutStamp(ack)
	if stamp == border {
		return plain
	}
	switch c := r.claimsOf(subs, ack); {
	case stamp == api.NoStamp && c.letsOut(border):
		return ack
	case stamp != api.NoStamp && leadsOn && !c.beyond[stamp]:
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
	return in.router.claimsOf(in.subsOf(account), ack).beyond[border]
}

// ToBorder prepares a message for a link to another JetStream. It returns m, a copy, or nil for an
// ack that stays. leadsOn says whether deliveries with a stamp may have come over the link.
func (r *Router) ToBorder(account string, border api.Stamp, leadsOn bool, m *Msg) *Msg {
	ackStays := false
	m = mapAckHeaders(m, func(ack string) string {
		if across := r.ackAcross(r.named(account), border, leadsOn, ack); across != "" {
			return across
		}
		ackStays = true
		return "from another JetStream"
	})
	subj := Unmarked(m.Route())
	if ackStays && r.isAnsweredHere(account, base.View(subj)) {
		m.Reply = nil // m is a copy. A stream beyond could only refuse it, and might answer first
	}
	if isAck(subj) {
		return withAck(m, r.ackAcross(r.named(account), border, leadsOn, base.View(subj)))
	}
	return r.announceStamp(account, m, func(ack string) api.Stamp {
		if r.claimsOf(r.named(account), ack).besides(border) {
			return border
		}
		return api.NoStamp
	})
}

// isAnsweredHere reports whether a stream of this JetStream answers a publish to a subject.
func (r *Router) isAnsweredHere(account, subj string) bool {
	if r.streams == nil {
		return false
	}
	cfg, _ := r.streams.Storing(account, subj)
	return cfg != nil && !cfg.NoAck
}

// withAck returns an ack with the subject that ackAcross has returned, or nil if it stays.
func withAck(m *Msg, across string) *Msg {
	switch across {
	case "":
		return nil
	case base.View(m.Route()):
		return m
	}
	return announceOwnStamp(m, rerouted(m, withMarksOf(m.Route(), across)))
}

// toAccount applies ackAcross to the service import of s. It returns m, a copy, or nil.
func (r *Router) toAccount(s *Sub, m *Msg) *Msg {
	if isAck(m.Route()) {
		return withAck(m, r.ackAcross(s.subs, stampOf(s.service.From), true, base.View(m.Route())))
	}
	return m
}

// ackSubjectFor returns the reply subject for a delivery to a service of the workers' account.
// Clients read metadata from the ack subject. So it stays if no ack has to return, or if that
// account imports it. An earlier stamp may lead elsewhere, unless no other stream has a claim.
func (r *Router) ackSubjectFor(workers, consumers *account.Account, m *Msg) []byte {
	ack, subs, border := string(m.Reply), r.subsOf(workers), stampOf(consumers)
	returns := func(im *account.ServiceImport) bool {
		there, ok := im.Mapping.Apply(ack)
		return ok && there == ack && im.From.Name() == consumers.Name()
	}
	isImported := func() bool {
		return len(m.To) > 0 && slices.ContainsFunc(workers.ServiceImports(), returns) && !workers.Maps(m.Reply)
	}
	if isAck(m.Reply) && (m.NeedsNoAck || isImported() && !(api.IsStamped(ack) && r.claimsOf(subs, ack).besides(border))) {
		return r.stampDelivery(subs, border, m).Reply
	}
	return r.importing.signed(r.importing.replies.prefix, workers.Name(), consumers.Name(), ack)
}
