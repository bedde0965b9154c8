package router

import (
	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
)

// passage lists the accounts that the answer to a pull has been in, from the last to the first.
type passage struct {
	border api.Stamp // of the account
	stamp  api.Stamp // that the delivery has there
	// returns means that imports lead an ack from this account to the first.
	returns bool
	before  *passage
}

// enter adds the next account, where there are the claims c. An ack may skip accounts. So the
// delivery counts as coming from the nearest one that is known to be a way back, as it was there.
// Without one, it counts as coming from the nearest whose acks are imported, or else the first.
func (p *passage) enter(acc *account.Account, c claims, needsAck bool) *passage {
	next, from := &passage{border: stampOf(acc), stamp: p.stamp, before: p}, p
	for from.before != nil && !c.beyond[from.border] {
		from = from.before
	}
	for way := from; way != nil && !next.returns; way = way.before {
		if way.returns && c.beyond[way.border] {
			from, next.stamp, next.returns = way, way.stamp, true
		}
	}
	if next.stamp == api.NoStamp && c.needsStamp(from.border, needsAck) {
		next.stamp = from.border
	}
	return next
}

// stampAnswer is stampDelivery for an answer that takes a route. It changes the reply subject of m,
// and returns the passage with that route. p is nil for the first route.
func (r *Router) stampAnswer(e *replyRoute, p *passage, m *Msg) *passage {
	ack, had := api.CutStamp(base.View(Unmarked(m.Reply)))
	if p == nil {
		p = &passage{border: stampOf(e.in), stamp: had, returns: true}
	}
	p = p.enter(e.to, r.claimsOf(r.subsOf(e.to), ack), !m.NeedsNoAck)
	if p.stamp == had {
		return p
	}
	if p.stamp != api.NoStamp {
		ack = api.StampLayout.Put(p.stamp, ack)
	}
	m.Reply = withMarksOf(m.Reply, ack)
	return p
}

// stampOfAnswers returns the stamp that stampAnswer will give to the answers to the pull m. That
// has taken the import of s, and still has the importer's reply subject. Only the last import knows
// the stamp: by then every mapping has chosen its destination, and the answers' routes exist.
func (r *Router) stampOfAnswers(s *Sub, m *Msg, ack string) api.Stamp {
	if r.subsOf(s.service.From).imports(m.Route()) {
		return api.NoStamp
	}
	p := &passage{border: stampOf(s.service.From), returns: true}
	acc, reply := s.acc, string(m.Reply)
	// A service that passes on its requests' reply subjects can make a way of any length.
	for crossings := 0; acc != nil && crossings < maxCrossings; crossings++ {
		p = p.enter(acc, r.claimsOf(r.subsOf(acc), ack), true)
		acc, reply = r.importing.importer(acc.Name(), reply)
	}
	return p.stamp
}
