package account

import (
	"crypto/tls"
	"fmt"
	"net/url"
	"slices"

	"weir/internal/config"
)

// Server is another server that has dialled this one.
type Server struct {
	// TLS is nil without TLS, and for a connection from before TLS was enabled, which needs no
	// certificate.
	TLS            *tls.ConnectionState
	User, Password string
	// IsListed reports whether the server comes from loopback, or from an address at which this
	// server expects a peer. It may wait for a name server.
	IsListed func() bool
}

// ErrUnlisted is the reason why a server that has only its address to show is refused.
var ErrUnlisted = fmt.Errorf("%w: the address is not listed", ErrUnauthorized)

// AdmitServer returns nil if a server that has dialled this one may connect, and otherwise the
// reason. The server is identified by its certificate or by its password. If the configuration asks
// for neither but has logins for others, the server is identified by its address, because it gets
// the rights of all those logins.
func AdmitServer(e Entrance, c *config.Config, s *Server, debugf func(string, ...any)) error {
	if int(e) >= len(entrances) || entrances[e].connection != "" {
		return fmt.Errorf("%w: no servers come in here", ErrUnauthorized)
	}
	row := &entrances[e]
	block, login := row.certificate.tls(c), row.login.single(c)
	if s.TLS != nil && block != nil && (block.VerifyKnownURLs || block.VerifyAndMap) {
		if len(s.TLS.PeerCertificates) == 0 {
			return fmt.Errorf("%w: the server has no certificate", ErrUnauthorized)
		}
		cert := s.TLS.PeerCertificates[0]
		isHost := func(u *url.URL) bool { return cert.VerifyHostname(u.Hostname()) == nil }
		if block.VerifyKnownURLs && slices.ContainsFunc(row.login.hosts(c), isHost) {
			return nil
		}
		if block.VerifyAndMap && login.Username == "" && !block.VerifyKnownURLs {
			return nil // no name to compare; package config warns that every verified server is accepted
		}
		if block.VerifyAndMap && login.Username != "" {
			anybody := func(string) bool { return true }
			if _, found := NewCertificateUsers(slices.Values([]string{login.Username})).Find(cert, anybody, debugf); found {
				return nil
			}
		}
		return fmt.Errorf("%w: the certificate names no server that is configured", ErrUnauthorized)
	}
	switch login.Username {
	case "":
		isCertified := s.TLS != nil && block != nil // tls blocks for servers always verify both sides
		if isCertified || !c.HasLogins() || row.login.trustsNetwork(c) || s.IsListed() {
			return nil
		}
		return ErrUnlisted
	case s.User:
		return checkPassword(login.Password, s.Password)
	}
	return ErrUnauthorized
}

// trustsNetwork returns a block's trusted_network.
func (b block) trustsNetwork(c *config.Config) bool {
	return (b == cluster && c.Cluster.TrustedNetwork) || (b == gateway && c.Gateway.TrustedNetwork)
}
