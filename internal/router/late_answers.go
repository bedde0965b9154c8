package router

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
)

// lateAnswers keeps answers whose requestors have lost their connection because their server is
// stopping or has died. Clients subscribe to the same inbox on their next connection and then get
// the answers, so a request that was in flight does not time out.
//
// An answer is kept by the server that found no subscriber for it, which is the responder's server
// or the requestor's former server. Only messages to an inbox that have no reply subject count as
// answers. JetStream deliveries have a reply subject, and are redelivered anyway.
type lateAnswers struct {
	clock    base.Clock
	count    atomic.Int32 // number of answers in held
	forwards atomic.Bool  // see ForwardAnswers
	// subscribed counts the subscriptions to inboxes, here and on peers.
	subscribed atomic.Uint64

	mu    sync.Mutex
	held  map[inbox][]*lateAnswer
	order []*lateAnswer // in order of arrival; some may already be taken
	bytes int           // total size of order
}

// inbox identifies the inbox of a client or of one request by the first two tokens of its subjects.
type inbox struct{ account, tokens string }

type lateAnswer struct {
	inbox
	msg   Msg
	until time.Time
	taken bool
}

// notFound is the status of a direct get for a message that does not exist. It is the only status
// that is kept. The others are for pulls, which clients repeat on their next connection.
const notFound = "Message Not Found"

// Away is how long a stock client that knows only one address, such as a Kubernetes service, waits
// after it has lost its connection: two seconds, and up to one more with TLS. Clients that know
// other servers reconnect within milliseconds.
const Away = 3 * time.Second

// These limit which answers are kept, for how long, and how many.
const (
	inboxPrefix    = "_INBOX"
	answersKept    = Away + time.Second
	maxAnswers     = 16 << 10
	maxAnswerBytes = 4 << 20
)

// KeepAnswers keeps answers for clients that are changing servers. Call it once, before the first
// message.
func (r *Router) KeepAnswers(clock base.Clock) {
	r.late = &lateAnswers{clock: clock, held: make(map[inbox][]*lateAnswer)}
}

// inboxOf returns the first two tokens of a subject, or false if the subject is not an inbox.
func inboxOf(subj string) (string, bool) {
	if !strings.HasPrefix(subj, inboxPrefix) {
		return "", false
	}
	first := strings.IndexByte(subj, '.')
	if first < 0 {
		return "", false
	}
	if second := strings.IndexByte(subj[first+1:], '.'); second >= 0 {
		subj = subj[:first+1+second]
	}
	return subj, !subject.HasWildcard(subj)
}

// subscriptions returns a counter that changes with each new subscription to an inbox.
func (r *Router) subscriptions() uint64 {
	if r.late == nil {
		return 0
	}
	return r.late.subscribed.Load()
}

// keepAnswer keeps m, which had no subscriber, if it is an answer. before is the result of
// subscriptions from before m was routed. A requestor that has subscribed since may have been
// missed, and gets the answer now.
func (r *Router) keepAnswer(subs *accountSubs, from *Source, m *Msg, before uint64) {
	if r.late == nil || len(m.Reply) > 0 || len(m.To) > 0 || from.trace != nil || len(m.Header)+len(m.Payload) > maxAnswerBytes/4 {
		return
	}
	if _, text, ok := wire.Status(m.Header); ok && len(m.Payload) == 0 && text != notFound {
		return
	}
	tokens, ok := inboxOf(base.View(m.Subject))
	if !ok {
		return
	}
	if from.kind == KindRoute && r.late.forwards.Load() {
		if from = (&Source{}); r.routeByInterest(subs, from, m) > 0 {
			return
		}
	}
	for {
		a := r.late.keep(inbox{subs.name, tokens}, m)
		now := r.subscriptions()
		if now == before || !r.late.takeBack(a) || r.routeByInterest(subs, from, m) > 0 {
			return
		}
		before = now
	}
}

// ForwardAnswers makes this server forward answers from other servers to the servers that its
// former clients are now connected to. Call it when the server begins to disconnect its clients.
// Other servers must not forward answers, because two that do not yet know that a client has left
// would pass an answer back and forth.
func (r *Router) ForwardAnswers() { r.late.forwards.Store(true) }

func (l *lateAnswers) keep(at inbox, m *Msg) *lateAnswer {
	now := l.clock.Now()
	a := &lateAnswer{until: now.Add(answersKept), msg: Msg{
		Subject: bytes.Clone(m.Subject), Header: bytes.Clone(m.Header), Payload: bytes.Clone(m.Payload), Crossed: m.Crossed,
	}}
	a.inbox = inbox{at.account, string(a.msg.Subject[:len(at.tokens)])}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held[a.inbox] = append(l.held[a.inbox], a)
	l.order = append(l.order, a)
	l.bytes += a.size()
	l.count.Add(1)
	l.forgetLocked(now)
	return a
}

// takeBack stops keeping an answer. It returns false if the answer was no longer kept.
func (l *lateAnswers) takeBack(a *lateAnswer) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.held[a.inbox]
	at := slices.Index(list, a)
	if at < 0 {
		return false
	}
	a.taken = true
	l.count.Add(-1)
	if list = slices.Delete(list, at, at+1); len(list) > 0 {
		l.held[a.inbox] = list
	} else {
		delete(l.held, a.inbox)
	}
	return true
}

func (a *lateAnswer) size() int { return len(a.msg.Subject) + len(a.msg.Header) + len(a.msg.Payload) }

// forgetLocked drops answers that are too old, or too many.
func (l *lateAnswers) forgetLocked(now time.Time) {
	n := 0
	for ; n < len(l.order); n++ {
		a := l.order[n]
		if !a.taken && a.until.After(now) && len(l.order)-n <= maxAnswers && l.bytes <= maxAnswerBytes {
			break
		}
		l.bytes -= a.size()
		if a.taken {
			continue
		}
		l.count.Add(-1)
		if rest := l.held[a.inbox][1:]; len(rest) > 0 { // a is also the oldest answer for its inbox
			l.held[a.inbox] = rest
		} else {
			delete(l.held, a.inbox)
		}
	}
	clear(l.order[:n])
	l.order = l.order[n:]
}

// deliverLate delivers the answers that wait for a subscription, which is new here or on a peer.
// The caller holds no lock.
func (r *Router) deliverLate(subs *accountSubs, subj string) {
	if r.late == nil {
		return
	}
	tokens, ok := inboxOf(subj)
	if !ok {
		return
	}
	r.late.subscribed.Add(1)
	if r.late.count.Load() == 0 {
		return
	}
	for _, a := range r.late.claim(inbox{subs.name, tokens}, subj) {
		r.routeByInterest(subs, &Source{}, &a.msg)
	}
}

// claim removes and returns the kept answers that match a subscription.
func (l *lateAnswers) claim(at inbox, subj string) []*lateAnswer {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forgetLocked(l.clock.Now())
	var claimed, rest []*lateAnswer
	for _, a := range l.held[at] {
		a.taken = subject.MatchBytes(a.msg.Subject, subj)
		if a.taken {
			claimed = append(claimed, a)
		} else {
			rest = append(rest, a)
		}
	}
	l.count.Add(-int32(len(claimed)))
	l.held[at] = rest
	if len(rest) == 0 {
		delete(l.held, at)
	}
	return claimed
}

// WaitingAnswers returns the number of answers that wait for their requestors to reconnect.
func (r *Router) WaitingAnswers() int {
	l := r.late
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forgetLocked(l.clock.Now())
	return int(l.count.Load())
}
