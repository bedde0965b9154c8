package router

import (
	"slices"
	"strings"
	"sync"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
)

// # Deliveries to a service of another account
//
// Clients read a message's metadata from its ack subject, so a delivery keeps that subject when it
// passes a service import. Unless the worker's account imports the acks, this node subscribes to
// them there and brings them back.

const (
	// returnGroup is the prefix of the queue group of such subscriptions. The hash of the
	// consumer's account follows.
	returnGroup = "_RETURN_."
	// maxAckReturns bounds the subscriptions in one generation of ackReturns.
	maxAckReturns = 16 << 10
)

// ackReturns holds those subscriptions. The router does not see when a consumer is deleted, so it
// ends the ones that were used longest ago.
type ackReturns struct {
	mu            sync.Mutex
	recent, older map[ackReturn]*Sub
}

type ackReturn struct {
	consumers, workers *account.Account
	prefix             string // see api.ConsumerPrefix
}

// keepsAckSubject reports whether m is a delivery whose ack subject can be used in the workers'
// account. It cannot if an answer there would reach another consumer of the same name.
func (r *Router) keepsAckSubject(consumers, workers *account.Account, m *Msg) bool {
	if len(m.To) == 0 || !strings.HasPrefix(api.ConsumerPrefix(base.View(m.Reply)), api.AckPrefix) {
		return false
	}
	ack, subs := string(m.Reply), r.subsOf(workers)
	if api.IsForeignAck(ack) {
		return false
	}
	// A peer that names the stream has a namesake. One with all of $JS.ACK.> only listens or
	// imports.
	takesAcks := func(in *peerInterest) bool {
		return strings.HasPrefix(in.of.subject, api.AckPrefix) && strings.Count(in.of.subject, ".") > 2
	}
	if r.isOwnAck(subs, ack) || slices.ContainsFunc(subs.remote.Match(ack).Plain, takesAcks) || workers.Maps(m.Reply) {
		return false
	}
	imported := false
	for _, im := range workers.ServiceImports() {
		there, ok := im.Mapping.Apply(ack)
		if ok && (im.From.Name() != consumers.Name() || there != ack) {
			return false
		}
		imported = imported || ok
	}
	return imported || r.returnAcks(ackReturn{consumers, workers, api.ConsumerPrefix(ack)}) == nil
}

func (r *Router) returnAcks(key ackReturn) (err error) {
	a := &r.importing.acks
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.recent[key] != nil {
		return nil
	}
	sub := a.older[key]
	delete(a.older, key)
	if sub == nil {
		back := func(_ *Sub, from Source, m *Msg) { r.returnAck(key, from, *m) }
		if sub, err = r.Subscribe(key.workers, key.prefix+">", returnGroup+key.consumers.Hash(), back, SubOptions{}); err != nil {
			return err
		}
	}
	if len(a.recent) >= maxAckReturns {
		for _, unused := range a.older {
			r.Unsubscribe(unused)
		}
		a.recent, a.older = nil, a.recent
	}
	base.Put(&a.recent, key, sub)
	return nil
}

// returnAck brings an ack back while the consumer's account imports from that of the workers. As a
// stray ack, it counts only for a message that the worker has seen.
func (r *Router) returnAck(key ackReturn, from Source, m Msg) {
	fromWorkers := func(im *account.ServiceImport) bool { return im.From.Name() == key.workers.Name() }
	if from.crossings < maxCrossings && slices.ContainsFunc(key.consumers.ServiceImports(), fromWorkers) {
		m.Header = wire.SetHeader(nil, api.StrayHeader, "1")
		r.answerAlong(&replyRoute{in: key.workers, to: key.consumers, subject: string(m.Route()), threshold: config.DefaultThreshold}, from, &m)
	}
}

// PassesAckOn reports whether an ack reaches a peer, or is brought back to another account.
func (r *Router) PassesAckOn(acc *account.Account, subj string) bool {
	for _, g := range r.subsOf(acc).local.Match(subj).Queues {
		if strings.HasPrefix(g.Name, returnGroup) {
			return true
		}
	}
	return r.HasPeerInterest(acc, subj)
}
