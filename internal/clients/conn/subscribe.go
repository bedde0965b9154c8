package conn

import (
	"fmt"

	"weir/internal/auth/account"
	"weir/internal/protocol/subject"
	"weir/internal/router"
)

// Subscribe adds a subscription, in a queue group unless queue is empty. sid is the client's name
// for the subscription; if sid is already in use, the existing subscription stays unchanged. The
// error is a Refusal.
func (s *Session) Subscribe(subj, queue, sid string) error {
	return s.SubscribeTagged(subj, queue, sid, nil)
}

// SubscribeTagged is like Subscribe, and stores tag in the router's Sub for the protocol's use.
func (s *Session) SubscribeTagged(subj, queue, sid string, tag any) error {
	cs := router.ClientSub{Subject: subj, Queue: queue, SID: sid, Tag: tag, Leaving: s.leaving.Load()}
	if !subject.Valid(subj) {
		return Refusal(errSubject)
	}
	if err := s.checkSubscribe(&cs); err != nil {
		return err
	}
	s.subsMu.Lock()
	_, known := s.subs[sid]
	s.subsMu.Unlock()
	if known {
		return nil
	}
	cs.Filtered = s.user.Permissions.Filters(subj, queue)
	sub, err := s.router.SubscribeClient(s.account, s, cs)
	if err != nil {
		return Refusal(errSubject)
	}
	s.subscribed = true
	s.subsMu.Lock()
	s.subs[sid] = sub
	s.subsMu.Unlock()
	if s.leaving.Load() {
		s.router.Leave(sub) // a concurrent Withdraw may have missed this subscription
	}
	s.countSubs(+1)
	s.pulls.Subscribed(sub)
	if now := s.present.Load(); now != s.user {
		s.endIfForbidden(now, sub) // a concurrent recheck may have missed this subscription
	}
	return nil
}

// checkSubscribe checks permissions and limits.
func (s *Session) checkSubscribe(cs *router.ClientSub) error {
	if !s.user.Permissions.CanSubscribe(cs.Subject, cs.Queue) {
		cure := inboxCure(s.user.Permissions, cs.Subject, cs.Queue)
		if cs.Queue == "" {
			s.Logger().Errorf("Subscription Violation - Subject %q, SID %s%s", cs.Subject, cs.SID, cure)
			return Refusal(fmt.Sprintf("Permissions Violation for Subscription to %q%s", cs.Subject, cure))
		}
		s.Logger().Errorf("Subscription Violation - Subject %q, Queue: %q, SID %s%s", cs.Subject, cs.Queue, cs.SID, cure)
		return Refusal(fmt.Sprintf("Permissions Violation for Subscription to %q using queue %q%s", cs.Subject, cs.Queue, cure))
	}
	limits := &s.server.cfg().Limits
	if n := limits.MaxSubTokens; n > 0 && subject.NumTokens(cs.Subject) > n {
		return Refusal(fmt.Sprintf("Permissions Violation for Subscription to %q, too many tokens", cs.Subject))
	}
	s.subsMu.Lock()
	count := len(s.subs)
	s.subsMu.Unlock()
	ofUser := s.user.SubscriptionLimit()
	if limits.MaxSubscriptions > 0 && count >= limits.MaxSubscriptions || ofUser >= 0 && count >= ofUser {
		s.Logger().Errorf("%s", errMaxSubs)
		return Refusal(errMaxSubs)
	}
	return nil
}

// inboxCure returns the end of the error for a refused subscription. It is empty unless a rule for
// inboxes seems to allow the subscription.
func inboxCure(p *account.Permissions, subj, queue string) string {
	if !p.CoversSubscription(subj, queue) {
		return ""
	}
	return ", which has the inboxes of other clients: name one, as in _INBOX.ID.>, or let the user subscribe to >"
}

// Unsubscribe ends the subscription with the given sid, if there is one. If most is positive, the
// subscription ends only after it has received that many messages in total.
func (s *Session) Unsubscribe(sid string, most int) {
	s.subsMu.Lock()
	sub := s.subs[sid]
	s.subsMu.Unlock()
	if sub == nil {
		return
	}
	ended := true
	if most > 0 {
		ended = s.router.SetLimit(sub, int64(most))
	} else {
		s.router.Unsubscribe(sub)
	}
	if ended {
		s.Ended(sub)
	}
}

// Ended forgets a subscription that is over. The router calls it when a subscription has reached
// its message limit.
func (s *Session) Ended(sub *router.Sub) {
	s.pulls.Unsubscribed(sub)
	s.subsMu.Lock()
	defer s.subsMu.Unlock()
	if s.subs[sub.SID] == sub {
		delete(s.subs, sub.SID)
		s.countSubs(-1)
	}
}

// countSubs changes the number of subscriptions. Only clients that have authenticated have any.
func (s *Session) countSubs(delta int) {
	s.server.subscriptions.Add(int64(delta))
	s.stats.subs.Add(int64(delta))
}
