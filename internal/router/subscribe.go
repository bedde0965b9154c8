package router

import (
	"fmt"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/subject"
)

// Subscribe adds an internal subscription. The queue may be empty.
func (r *Router) Subscribe(acc *account.Account, subj, queue string, h Handler, opts SubOptions) (*Sub, error) {
	base.Assert(h != nil, "internal subscription to %q without a handler", subj)
	s := &Sub{Subject: subj, Queue: queue, handler: h, local: opts.Local, traces: opts.Traces, stores: opts.Stores}
	s.rank.Store(opts.Rank)
	return s, r.insert(acc, s)
}

// Attract adds a member to a queue group of the named account that drops its messages. It only
// makes other servers send them to this cluster. Attract returns nil for an invalid subject.
func (r *Router) Attract(account, subj, queue string) *Sub {
	if !subject.Valid(subj) {
		return nil
	}
	s := &Sub{Subject: subj, Queue: queue, handler: func(*Sub, Source, *Msg) {}, subs: r.named(account)}
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	s.subs.local.Insert(s.Subject, s.Queue, s)
	r.changeInterestLocked(s, s.weight())
	return s
}

// ClientSub is what a client asks for with SUB.
type ClientSub struct {
	Subject, Queue, SID string
	Filtered            bool // see Sub
	Tag                 any  // see Sub
	Leaving             bool // the subscription begins as after Router.Leave
}

// SubscribeClient adds a client's subscription. The caller has checked the
// client's permissions.
func (r *Router) SubscribeClient(acc *account.Account, c Client, cs ClientSub) (*Sub, error) {
	if strings.HasPrefix(cs.Queue, LeaderGroup) || cs.Queue == FactGroup {
		return nil, fmt.Errorf("subscribe in account %s: queue group %q is the server's own", acc.Name(), cs.Queue)
	}
	if strings.ContainsFunc(cs.Queue, func(r rune) bool { return r <= ' ' }) { // the name must fit into a protocol line
		return nil, fmt.Errorf("subscribe in account %s: invalid queue group %q", acc.Name(), cs.Queue)
	}
	s := &Sub{
		Subject: cs.Subject, Queue: cs.Queue, SID: cs.SID, Filtered: cs.Filtered, Tag: cs.Tag,
		sid: []byte(cs.SID), client: c,
	}
	if cs.Leaving {
		r.anyLeaves.Store(true)
		s.leaving.Store(true)
	}
	return s, r.insert(acc, s)
}

func (r *Router) insert(acc *account.Account, s *Sub) error {
	if !subject.Valid(s.Subject) {
		return fmt.Errorf("subscribe in account %s: invalid subject %q", acc.Name(), s.Subject)
	}
	s.acc = acc
	s.subs = r.subsOf(acc)
	if s.local {
		s.subs.local.Insert(s.Subject, s.Queue, s)
		return nil
	}
	defer r.deliverLate(s.subs, s.Subject) // without the lock
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	s.subs.local.Insert(s.Subject, s.Queue, s)
	r.changeInterestLocked(s, s.weight())
	r.addShadowsLocked(s)
	return nil
}

// SetRank atomically changes the rank of a subscription that has one.
func (r *Router) SetRank(s *Sub, rank int32) {
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	before := s.weight()
	if !s.closed.Load() {
		s.rank.Store(rank)
		r.changeInterestLocked(s, s.weight()-before)
	}
}

// Unsubscribe removes a subscription. Removing it twice does nothing.
func (r *Router) Unsubscribe(s *Sub) {
	if s.closed.Swap(true) {
		return
	}
	if s.local {
		s.subs.local.Remove(s.Subject, s.Queue, s)
		return
	}
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	s.subs.local.Remove(s.Subject, s.Queue, s)
	r.changeInterestLocked(s, -s.weight())
	for _, shadow := range s.shadows {
		r.removeShadowLocked(shadow)
	}
}

// SetLimit makes the subscription end once it has received max messages in total. If it already
// has, SetLimit removes it and returns true.
func (r *Router) SetLimit(s *Sub, max int64) (ended bool) {
	s.limit.Store(max)
	if max > 0 && s.delivered.Load() >= max {
		r.Unsubscribe(s)
		return true
	}
	return false
}
