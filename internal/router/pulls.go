package router

import (
	"slices"
	"strings"
	"time"

	"weir/internal/auth/account"
)

// # Pulls from another account
//
// A pull may wait for a long time, and the server that delivers to it has to know when its client
// stops listening. So the reply subjects of pulls do not use the prefix of other requests between
// accounts, to which this node always listens. Each client inbox gets its own prefix, to which this
// node listens only for as long as a client listens to the inbox. That is how other servers learn
// that the client is gone, even across leaf nodes, gateways and further imports.

// pullInbox is a client's inbox that receives messages for pulls from another account.
type pullInbox struct {
	in, to  *account.Account // the accounts of the service and of the inbox
	prefix  string           // prefix of the reply subjects in the service's account
	client  string           // the subject of the client's subscription
	last    string           // reply subject of the latest pull, in the account of the inbox
	sub     *Sub             // listens to prefix; nil while the client does not listen
	goneFor int              // number of sweeps without a listener
}

// pullInboxes holds this node's pull inboxes.
type pullInboxes struct {
	router *Router
	prefix string // the common prefix of all their prefixes

	// The following fields are guarded by Router.interestMu.
	all   map[inbox][]*pullInbox // by inboxSubject
	swept time.Time
}

// sweepInboxes is how often inboxes without a listener are removed. They are not removed at once,
// because clients that lost their connection soon listen again. The sweep also detects the end of
// listeners that had subscribed with a wider pattern.
const sweepInboxes = 10 * time.Second

const inboxIDLength = 22

// inboxSubject returns the prefix that an inbox's subscription and its reply subjects have in
// common. Stock clients end it with a random id, after a prefix of the user's choice.
func inboxSubject(subj string) string {
	if strings.HasPrefix(subj, replyPrefix) {
		return subj[:strings.LastIndexByte(subj, '.')]
	}
	end := 0
	for token := range strings.SplitSeq(subj, ".") {
		end += len(token) + 1
		if len(token) == inboxIDLength {
			return subj[:end-1]
		}
	}
	if first := strings.IndexByte(subj, '.') + 1; first > 0 {
		if second := strings.IndexByte(subj[first:], '.'); second >= 0 {
			return subj[:first+second]
		}
	}
	return subj
}

// prefixFor returns the prefix for a pull's reply subject in the service's account. If there are
// already maxReplies inboxes it returns "", which selects the prefix of other requests.
func (x *pullInboxes) prefixFor(in, to *account.Account, reply string) string {
	x.router.interestMu.Lock()
	defer x.router.interestMu.Unlock()
	x.sweepLocked()
	key := inbox{to.Name(), inboxSubject(reply)}
	client := x.router.subsOf(to).longestPattern(reply)
	i := slices.IndexFunc(x.all[key], func(p *pullInbox) bool { return p.in == in && p.client == client })
	if i < 0 {
		if len(x.all) >= maxReplies {
			return ""
		}
		i = len(x.all[key])
		x.all[key] = append(x.all[key], &pullInbox{in: in, to: to, client: client, prefix: x.prefix + token() + "."})
	}
	p := x.all[key][i]
	p.last = reply
	x.listenLocked(p, true)
	return p.prefix
}

// longestPattern returns the longest subject of the plain subscriptions that match a literal one.
func (a *accountSubs) longestPattern(literal string) (longest string) {
	consider := func(pattern string) {
		if len(pattern) > len(longest) {
			longest = pattern
		}
	}
	for _, s := range a.local.Match(literal).Plain {
		consider(s.Subject)
	}
	for _, in := range a.remote.Match(literal).Plain {
		consider(in.of.subject)
	}
	return longest
}

func (x *pullInboxes) listenLocked(p *pullInbox, listen bool) {
	r := x.router
	switch {
	case listen && p.sub == nil:
		p.sub = &Sub{Subject: p.prefix + ">", handler: r.forwardAnswer, answers: true, acc: p.in, subs: r.subsOf(p.in)}
		p.sub.subs.local.Insert(p.sub.Subject, "", p.sub)
		r.changeInterestLocked(p.sub, +1)
		p.goneFor = 0
	case !listen && p.sub != nil:
		gone := p.sub
		p.sub = nil
		r.removeShadowLocked(gone)
	}
}

// interestChangedLocked is called when interest in a subject appears or disappears.
func (x *pullInboxes) interestChangedLocked(account, subj string) {
	if len(x.all) == 0 {
		return
	}
	for _, p := range x.all[inbox{account, inboxSubject(subj)}] {
		x.listenLocked(p, x.router.HasInterest(p.to, p.last))
	}
}

func (x *pullInboxes) sweepLocked() {
	now := x.router.importing.env.Clock.Now()
	if now.Sub(x.swept) < sweepInboxes {
		return
	}
	x.swept = now
	for key, list := range x.all {
		list = slices.DeleteFunc(list, func(p *pullInbox) bool {
			x.listenLocked(p, x.router.HasInterest(p.to, p.last))
			if p.sub == nil {
				p.goneFor++
			}
			return p.goneFor > 1
		})
		x.all[key] = list
		if len(list) == 0 {
			delete(x.all, key)
		}
	}
}
