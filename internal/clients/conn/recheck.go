package conn

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/router"
)

// More reasons why connections end, and texts of -ERR.
const (
	ReasonAuthExpired      Reason = "Authentication Expired"
	ReasonMaxSubscriptions Reason = "Maximum Subscriptions Exceeded"

	errUserExpired    = "User Authentication Expired"
	errAccountExpired = "Account Authentication Expired"
	errRevoked        = "User Authentication Revoked"
)

// endings maps the reason why a user is no longer valid to the reason for monitoring and the error
// text for the client. A client that gets no text may connect again as another user.
var endings = map[account.End]struct {
	reason Reason
	text   string
}{
	account.EndRemoved:         {ReasonClientClosed, ""},
	account.EndProxyNotTrusted: {ReasonProxyNotTrusted, errAuthViolation},
	account.EndCredentials:     {ReasonAuthFailure, errAuthViolation},
	account.EndUndecided:       {ReasonAuthTimeout, ""}, // nats.go gives up after a text that it does not know
	account.EndSigningKey:      {ReasonAuthFailure, ""},
	account.EndUserExpired:     {ReasonAuthExpired, errUserExpired},
	account.EndAccountExpired:  {ReasonAuthExpired, errAccountExpired},
	account.EndRevoked:         {ReasonCredentialsRevoked, errRevoked},
}

// Recheck applies changed users, permissions, limits, accounts and pinned certificates to connected
// clients, as if they connected now. Clients whose user or pin no longer exists are disconnected.
// Subscriptions that are no longer permitted end, and new limits hold from the next message on.
// Other clients notice nothing.
func (s *Server) Recheck() {
	s.endUnpinned()
	s.recheck(func(*account.Account) bool { return true })
}

// RecheckAccount is Recheck for the clients of one account.
func (s *Server) RecheckAccount(a *account.Account) {
	s.recheck(func(other *account.Account) bool { return other == a })
}

func (s *Server) recheck(concerns func(*account.Account) bool) {
	byAccount := map[*account.Account][]*Session{}
	for _, t := range s.snapshot() {
		session := t.attached()
		if session == nil || !session.authenticated.Load() || !concerns(session.account) {
			continue
		}
		session.recheck()
		if !session.ending() {
			byAccount[session.account] = append(byAccount[session.account], session)
		}
	}
	for a, sessions := range byAccount {
		s.trimAccount(a, sessions)
	}
}

// recheck applies the current users, permissions and limits to one authenticated client. Any
// goroutine may call it.
func (s *Session) recheck() {
	s.recheckMu.Lock()
	defer s.recheckMu.Unlock()
	was := s.present.Load()
	now, end := s.server.registry.Recheck(was, s.credentials)
	if end == account.Stays && !now.Expires.IsZero() && !s.server.clock.Now().Before(now.Expires) {
		end = account.EndUserExpired
	}
	if end != account.Stays {
		s.dismiss(was, end)
		return
	}
	if now != was {
		s.become(now)
	}
	s.changed.Store(true)
	s.subsMu.Lock()
	count := len(s.subs)
	s.subsMu.Unlock()
	if limit := now.SubscriptionLimit(); limit >= 0 && count > limit {
		s.Logger().Errorf("%s", errMaxSubs)
		s.End(ReasonMaxSubscriptions, errMaxSubs)
	}
}

// dismiss disconnects a client whose user is no longer valid.
func (s *Session) dismiss(u *account.User, end account.End) {
	e := endings[end]
	switch {
	case end == account.EndCredentials:
		s.Logger().Errorf("authentication error - User %q", u.Name)
	case e.text != "":
		s.Logger().Errorf("%s", e.text)
	}
	s.End(e.reason, e.text)
}

// renewAll makes the reader of every client reload its user and limits before the next message.
func (s *Server) renewAll() {
	for _, t := range s.snapshot() {
		if session := t.attached(); session != nil {
			session.changed.Store(true)
		}
	}
}

// Renewer is a Protocol that caches limits, permissions or configuration. Renew is called before
// Parse when any of these has changed.
type Renewer interface{ Renew() }

// renew reloads the user and clears the cached permission checks. Only the reader calls it.
func (s *Session) renew() {
	s.changed.Store(false)
	if s.authenticated.Load() {
		s.user = s.present.Load()
		s.lastSubject, s.mayPublish = nil, nil
	}
	if p, ok := s.protocol.(Renewer); ok {
		p.Renew()
	}
}

// expireAt schedules a recheck of the client for the time at which its user expires. The zero time
// means never.
func (s *Session) expireAt(t time.Time) {
	s.recheckMu.Lock()
	defer s.recheckMu.Unlock()
	s.expireAtLocked(t)
}

func (s *Session) expireAtLocked(t time.Time) {
	if s.expiry != nil {
		s.expiry.Stop()
		s.expiry = nil
	}
	if !t.IsZero() && !s.ending() {
		s.expiry = base.NewAlarm(s.server.clock, t, s.recheck)
	}
}

// become gives a connected client another user of the same account. The subscriptions that the new
// user may not have end one by one.
func (s *Session) become(u *account.User) {
	s.refilter.Store(true)
	s.present.Store(u)
	s.replies.SetPermission(u.Permissions.Responses())
	info := *s.info.Load()
	info.User = u.ShownAs(s.credentials)
	s.info.Store(&info)
	s.expireAtLocked(u.Expires)

	subs := s.allSubs()
	slices.SortFunc(subs, func(a, b *router.Sub) int {
		return cmp.Or(cmp.Compare(len(a.SID), len(b.SID)), cmp.Compare(a.SID, b.SID))
	})
	for _, sub := range subs {
		s.endIfForbidden(u, sub)
	}
}

// endIfForbidden ends a subscription that the user may not have, and sends the client an error.
func (s *Session) endIfForbidden(u *account.User, sub *router.Sub) {
	if u.Permissions.CanSubscribe(sub.Subject, sub.Queue) || sub.Closed() {
		return
	}
	s.router.Unsubscribe(sub)
	s.Ended(sub)
	which := fmt.Sprintf("%q", sub.Subject)
	if sub.Queue != "" {
		which += fmt.Sprintf(" using queue %q", sub.Queue)
	}
	which += fmt.Sprintf(" (sid %q)", sub.SID) + inboxCure(u.Permissions, sub.Subject, sub.Queue)
	s.server.logger.Noticef("Removed sub %s for User %q - not authorized", which, u.Name)
	s.Send(s.protocol.AppendError(nil, "", "Permissions Violation for Subscription to "+which))
}

// trimAccount disconnects the newest clients of an account that is above its connection limit. In a
// cluster, every node closes its share of the excess.
func (s *Server) trimAccount(a *account.Account, sessions []*Session) {
	limit := int64(a.Limits().MaxConnections)
	here := int64(len(sessions))
	total := here + s.accountStats(a).elsewhere.Load()
	if limit < 0 || total <= limit {
		return
	}
	// The sessions are sorted from oldest to newest.
	for _, session := range sessions[limit*here/total:] {
		session.Logger().Errorf("%s", errMaxAccountConns)
		session.End(ReasonMaxAccountConns, errMaxAccountConns)
	}
}

// trim disconnects the newest clients above max_connections.
func (s *Server) trim() {
	limit := s.cfg().Limits.MaxConnections
	all := s.snapshot()
	if len(all) <= limit {
		return
	}
	for _, t := range all[limit:] {
		if session := t.attached(); session != nil {
			session.End(ReasonMaxConnections, errMaxConnections)
		} else {
			t.end(ReasonMaxConnections, nil)
		}
	}
	s.logger.Noticef("Closed %d connections to fall within max_connections", len(all)-limit)
}
