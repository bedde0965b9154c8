package router

import (
	"slices"

	"weir/internal/auth/account"
	"weir/internal/protocol/subject"
)

// routeByInterest delivers m to the subscriptions of this node, to one member of each queue group
// and to the interested peers. Messages from peers go through Inbound.Deliver instead.
func (r *Router) routeByInterest(subs *accountSubs, from *Source, m *Msg) (delivered int) {
	local := subs.local.MatchBytes(m.Route())
	for _, s := range local.Plain {
		if r.deliver(s, from, m) {
			delivered++
		}
	}
	forwards := subs.forwards(from.kind)
	if forwards && from.kind == KindClient {
		r.introduceResponder(from, m.Route())
	}
	// AwaitSent has to know of every publisher that sends to a leader, even to a leader on this
	// node.
	if forwards || from.kind != KindRoute && slices.ContainsFunc(local.Queues, hasLeaderName) {
		return delivered + r.routeWithPeers(subs, local, from, m)
	}
	if from.answered != nil {
		return delivered
	}
	for i := range local.Queues {
		if r.deliverToOne(local.Queues[i].Members, from, m) {
			delivered++
		}
	}
	return delivered
}

// deliver hands m to one subscription. It returns false if the subscription does not take the
// message.
func (r *Router) deliver(s *Sub, from *Source, m *Msg) bool {
	if s.closed.Load() || !s.answers && isSigned(m.Route()) {
		return false
	}
	if IsMarked(m.Reply) {
		m = withoutMark(m)
	}
	if s.client == nil {
		return r.deliverInternal(s, from, m)
	}
	if from.noEcho && s.client == from.client {
		return false
	}
	if from.trace != nil {
		return r.deliverTraced(s, from, m)
	}
	return r.deliverToClient(s, from, m)
}

// deliverTraced is deliverToClient for a traced message.
func (r *Router) deliverTraced(s *Sub, from *Source, m *Msg) bool {
	taken, failure := from.trace.only || r.deliverToClient(s, from, m), ""
	if !taken {
		failure = "the client did not take it"
	}
	from.trace.delivered(s, failure)
	return taken
}

func (r *Router) deliverToClient(s *Sub, from *Source, m *Msg) bool {
	n := s.delivered.Add(1)
	limit := s.limit.Load()
	if limit > 0 && n > limit {
		s.delivered.Add(-1)
		return false
	}
	if from.link != nil && isAck(m.Reply) && s.link.Load() != from.link {
		s.link.Store(from.link)
	}
	if !s.client.Receive(s, from.batch, m) {
		s.delivered.Add(-1)
		return false
	}
	r.flush(from, s.client)
	if limit > 0 && n == limit {
		r.Unsubscribe(s)
		s.client.Ended(s)
	}
	return true
}

// deliverInternal hands m to a subscription that does not belong to a client.
func (r *Router) deliverInternal(s *Sub, from *Source, m *Msg) bool {
	switch {
	case s.local && (from.kind == KindCopy || from.kind == KindRoute || from.kind == KindGateway):
		return false
	case s.stores && from.passesStreams(m):
		return false
	case s.of != nil:
		return r.deliverShadow(s, from, m)
	case s.service != nil:
		return r.requestService(s, from, m)
	case from.trace.Only() && !s.traces:
		return true
	}
	s.delivered.Add(1)
	s.handler(s, *from, m)
	return true
}

// DeliverTo hands m to one matching subscription of the client c and to no other subscriber. It is
// for answers that only that client may see. A subscription to the exact subject is preferred to
// one with wildcards, because a client that also listens to all its inboxes expects the answer on
// the exact subscription.
func (r *Router) DeliverTo(acc *account.Account, c Client, b *Batch, m *Msg) bool {
	from := Source{batch: b}
	local := r.subsOf(acc).local.MatchBytes(m.Route())
	for _, exact := range []bool{true, false} {
		takes := func(s *Sub) bool {
			return s.client == c && exact == (s.Subject == string(m.Subject)) && r.deliver(s, &from, m)
		}
		if slices.ContainsFunc(local.Plain, takes) {
			return true
		}
		for i := range local.Queues {
			if slices.ContainsFunc(local.Queues[i].Members, takes) {
				return true
			}
		}
	}
	return false
}

// flush flushes a receiver at once if there is no batch, and the batch if it is full.
func (r *Router) flush(from *Source, f Flusher) {
	if from.batch == nil {
		f.Flush()
	} else if from.batch.Full() {
		from.batch.Flush()
	}
}

// routeWithPeers serves queue groups and peers.
func (r *Router) routeWithPeers(subs *accountSubs, local *subject.Result[*Sub], from *Source, m *Msg) (delivered int) {
	remote := r.matchPeers(subs, local, from, m)
	f := beginForwarding(remote, from, m)
	defer f.end(r)
	if from.answered != nil {
		return f.send(subs, from, m)
	}
	for i := range local.Queues {
		g := &local.Queues[i]
		if served, _ := f.serve(r, subs, g.Name, g.Members, membersOf(remote, g.Name), from, m); served {
			delivered++
		}
	}
	for i := range remote.Queues {
		if g := &remote.Queues[i]; !hasGroup(local, g.Name) {
			if served, _ := f.serve(r, subs, g.Name, nil, g.Members, from, m); served {
				delivered++
			}
		}
	}
	return delivered + f.send(subs, from, m)
}
