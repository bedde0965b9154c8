package conn

import (
	"cmp"
	"context"
	"errors"

	"weir/internal/auth/account"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// Program is what a client says about itself, for monitoring and logs.
type Program struct {
	Name, Lang, Version string
	Protocol            int
	MQTT                string // the client ID of an MQTT client
}

// Authenticate logs the client in as the user that the credentials identify. It adds the nonce, the
// TLS state, the connection type and the address to the credentials. It may take seconds if an
// external service decides. After an error the connection is ending.
func (s *Session) Authenticate(credentials *account.Credentials, p Program) error {
	user, err := s.decide(credentials, &p)
	if err != nil {
		info := *s.info.Load()
		info.User = credentials.DisplayName()
		info.Name, info.Lang, info.Version, info.MQTT = p.Name, p.Lang, p.Version, p.MQTT
		s.info.Store(&info)
		return s.unauthorized(credentials.User, err)
	}
	s.user, s.account, s.credentials = user, user.Account, credentials
	s.present.Store(user)
	s.replies.SetPermission(user.Permissions.Responses())
	info := *s.info.Load()
	info.Account, info.User = user.Account.Name(), user.ShownAs(credentials)
	info.Name, info.Lang, info.Version, info.MQTT = p.Name, p.Lang, p.Version, p.MQTT
	info.Proxy = credentials.Proxy
	info.RTT = s.server.clock.Now().Sub(s.start)
	s.info.Store(&info)
	stats := s.server.accountStats(user.Account)
	// Count first, then compare: other clients may be authenticating at the same time.
	if n := user.Account.Limits().MaxConnections; stats.conns.Add(1)+stats.elsewhere.Load() > int64(n) && n >= 0 {
		stats.conns.Add(-1)
		s.Logger().Errorf("%s", errMaxAccountConns)
		s.End(ReasonMaxAccountConns, errMaxAccountConns)
		return errEnded
	}
	s.stats = stats // from now on, leaveAccount updates these counters
	s.server.serveUserInfo(user.Account)

	s.source = router.FromClient(s, false, &s.batch)
	s.authenticated.Store(true)
	s.server.logins.Succeeded()
	if s.server.cfg().Observer != nil {
		s.server.cfg().Observer.Connected(s.transport.describe(nil))
	}
	s.expireAt(user.Expires)
	s.recheck() // users or permissions may have changed during the login
	return nil
}

// decide returns the user that the credentials identify. The authentication timeout no longer
// applies from here on, because the client has presented its credentials.
func (s *Session) decide(credentials *account.Credentials, p *Program) (*account.User, error) {
	s.presented.Store(true)
	credentials.Entrance, credentials.Nonce, credentials.TLS, credentials.Debugf = s.listener.Entrance, s.nonce, cmp.Or(s.tls, s.shown.TLS), s.Logger().Debugf
	credentials.User, credentials.Password = cmp.Or(credentials.User, s.shown.User), cmp.Or(credentials.Password, s.shown.Password)
	credentials.Token, credentials.JWT = cmp.Or(credentials.Token, s.shown.Token), cmp.Or(credentials.JWT, s.shown.JWT)
	info := s.info.Load()
	credentials.Client = account.ClientFacts{
		ID: info.ID, Host: info.Host, Start: info.Start, Type: info.ClientType,
		Name: p.Name, Lang: p.Lang, Version: p.Version, Protocol: p.Protocol, MQTT: p.MQTT,
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-s.out.Done(): // the connection has ended
			cancel()
		case <-ctx.Done():
		}
	}()
	user, err := s.server.registry.Authenticate(ctx, credentials)
	if err == nil && credentials.MapCertificate && user.Rechecker == nil && credentials.User != "" && user.Name != "" && user.Name != credentials.User {
		s.server.logger.Warnf("%s - User %q found in connect proto, but user required from cert", s.prefix(), credentials.User)
	}
	return user, err
}

// unauthorized logs a failed login and ends the connection.
func (s *Session) unauthorized(user string, err error) error {
	if user != "" {
		s.Logger().Errorf("authentication error - User %q: %v", shortened(user), err)
	} else {
		s.Logger().Errorf("authentication error: %v", err)
	}
	reason, text := ReasonAuthFailure, errAuthViolation
	switch {
	case errors.Is(err, account.ErrBusy):
		reason, text = ReasonAuthTimeout, wire.LoginUnavailable
	case errors.Is(err, account.ErrNoService):
		reason, text = ReasonNoCallout, wire.LoginUnavailable
	case errors.Is(err, account.ErrProxyRequired):
		reason = ReasonProxyRequired
	case errors.Is(err, account.ErrProxyNotTrusted):
		reason = ReasonProxyNotTrusted
	}
	s.End(reason, text)
	return errEnded
}

// leaveAccount takes a disconnected client out of its account's counters.
func (s *Session) leaveAccount(reason Reason, subs int) {
	if s.stats == nil {
		return
	}
	s.stats.conns.Add(-1)
	if reason.slow() {
		s.stats.slowConsumers.Add(1)
	}
	sent := s.out.Counts()
	s.stats.closedOutMsgs.Add(sent.Messages)
	s.stats.closedOutBytes.Add(sent.Bytes)
	s.countSubs(-subs)
}
