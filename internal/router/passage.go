package router

import (
	"slices"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
)

// passage lists the accounts that the answer to a pull has passed, from the last to the first. Its
// ack may skip any of them. So the list leaves out those from which no ack can return.
type passage struct {
	border api.Stamp // of the account
	stamp  api.Stamp // that the delivery has there
	before *passage
}

// enter returns the stamp that the delivery has in the next account, where there are the claims c,
// and the passage with that account. The delivery counts as coming from the earliest account whose
// acks are imported, or else from the first.
func (p *passage) enter(acc *account.Account, c claims) (api.Stamp, *passage) {
	var from *passage
	for passed := p; passed != nil; passed = passed.before {
		if c.beyond[passed.border] || from == nil && passed.before == nil {
			from = passed
		}
	}
	stamp := from.stamp
	if stamp == api.NoStamp && c.besides(from.border) {
		stamp = from.border
	}
	if !c.beyond[from.border] {
		return stamp, p
	}
	return stamp, &passage{stampOf(acc), stamp, p}
}

// stampAnswer is stampDelivery for an answer that takes a route. It changes the reply subject of m,
// and returns the passage with that route. p is nil for the first route.
func (r *Router) stampAnswer(e *replyRoute, p *passage, m *Msg) *passage {
	plain, had := api.CutStamp(base.View(Unmarked(m.Reply)))
	if p == nil {
		p = &passage{border: stampOf(e.in), stamp: had}
	}
	stamp, p := p.enter(e.to, r.claimsOf(r.subsOf(e.to), plain))
	switch stamp {
	case had:
	case api.NoStamp:
		m.Reply = withMarksOf(m.Reply, plain)
	default:
		m.Reply = withMarksOf(m.Reply, stamp.Put(plain))
	}
	return p
}

// stampOfPull returns the stamp that stampAnswer will give to the answers to a request that takes
// the service import of s.
func (r *Router) stampOfPull(s *Sub, m *Msg) (stamp api.Stamp) {
	var importers []*account.Account
	request, _ := s.service.Mapping.Apply(string(m.Route()))
	acc := s.acc
	for im, there := s.service, request; im != nil && len(importers) < maxCrossings; im, there = importOf(acc, there) {
		importers, acc, request = append(importers, acc), im.From, there
	}
	ack, isPull := ackOfPull(request)
	if !isPull {
		return api.NoStamp
	}
	p := &passage{border: stampOf(acc)}
	for _, next := range slices.Backward(importers) {
		stamp, p = p.enter(next, r.claimsOf(r.subsOf(next), ack))
	}
	return stamp
}
