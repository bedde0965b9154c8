package account

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nkeys"

	"weir/internal/config"
)

// ErrUnauthorized is the answer to credentials that are missing or wrong.
var ErrUnauthorized = errors.New("authorization violation")

// ErrNoService refuses a login that its auth callout service has not judged. The credentials may be
// right, as with ErrBusy.
var ErrNoService = errors.New("login unavailable")

// User is an authenticated user: one of the configuration, or one that an Authenticator made for a
// single login. It is immutable.
type User struct {
	// Name is the user name or public nkey. It is empty without authentication, and "[REDACTED]"
	// for a token.
	Name string
	// DisplayName is the readable name of a user whose Name is an nkey. It may be empty.
	DisplayName string
	Account     *Account
	Permissions *Permissions
	Tags        []string
	// JWT and IssuerKey are for monitoring in operator mode. A bearer token is left out, as it is
	// enough to log in.
	JWT, IssuerKey string
	// Expires is the time from which the user may no longer be connected. Zero means never.
	Expires time.Time
	// MaxSubscriptions and MaxPayload bound a connection of the user, besides the limits of its
	// account; -1 is unlimited.
	MaxSubscriptions, MaxPayload int
	// Rechecker checks the user again while it is connected. It is nil for a user from the
	// configuration.
	Rechecker Rechecker

	conf config.User
}

// mayConnect reports whether the user may use connections of that type.
func (u *User) mayConnect(connectionType string) bool {
	types := u.conf.ConnectionTypes
	return len(types) == 0 || slices.Contains(types, connectionType)
}

// SubscriptionLimit returns the lower of the user's and the account's limit for subscriptions; -1
// is unlimited.
func (u *User) SubscriptionLimit() int {
	return lowerLimit(u.MaxSubscriptions, u.Account.Limits().MaxSubscriptions)
}

// PayloadLimit returns the lower of the user's and the account's limit for the bytes of one
// message; -1 is unlimited.
func (u *User) PayloadLimit() int { return lowerLimit(u.MaxPayload, u.Account.Limits().MaxPayload) }

func lowerLimit(a, b int) int {
	if a < 0 || b < 0 {
		return max(a, b)
	}
	return min(a, b)
}

// Credentials are what a client presents in its CONNECT.
type Credentials struct {
	User, Password string
	Token          string
	NKey           string // public user key
	Signature      string // base64 of the signed nonce
	JWT            string
	Nonce          []byte // as sent to the client
	Entrance       Entrance
	TLS            *tls.ConnectionState // has the client's certificates; nil if not encrypted
	ConnectionType string               // as in allowed_connection_types; set by Authenticate
	MapCertificate bool                 // the certificate names the user; set by Authenticate
	ProxySignature string               // base64 of the nonce as signed by a proxy on the way
	// Proxy is the public key of that proxy, if it is trusted. Authenticate sets it.
	Proxy  string
	Debugf func(string, ...any) // logs how the user was found; may be nil
	Client ClientFacts
}

// ClientFacts are the facts that are known about a client before it has authenticated.
type ClientFacts struct {
	ID                  uint64
	Host                string // its address
	Start               time.Time
	Type                string // "nats", "mqtt" or "websocket"
	MQTT                string // its MQTT client id
	Name, Lang, Version string // as reported by the client
	Protocol            int
	// TokenName and TokenTags are those of a user JWT that the client presented, in operator mode.
	TokenName string
	TokenTags []string
}

// Authenticator decides on logins in place of the configured users.
type Authenticator interface {
	// Authenticate returns the user that the credentials are for, or an error that wraps
	// ErrUnauthorized. It may take seconds, as only this client waits for it; ctx ends with the
	// connection. The error is logged and not shown to the client.
	Authenticate(ctx context.Context, c *Credentials) (*User, error)
}

func (c *Credentials) Empty() bool {
	return c.User == "" && c.Password == "" && c.Token == "" && c.NKey == "" && c.JWT == "" && c.Signature == ""
}

// SetAuthenticator makes a decide on all logins from now on. The Authenticator may pass some logins
// on to AuthenticateConfigured.
func (r *Registry) SetAuthenticator(a Authenticator) { r.authenticator.Store(&a) }

// Authenticate returns the user that the credentials identify. If there is none, the error is or
// wraps ErrUnauthorized. It is ErrBusy or wraps ErrNoService if they cannot be checked now.
func (r *Registry) Authenticate(ctx context.Context, c *Credentials) (*User, error) {
	s := r.current.Load()
	if err := s.findProxy(c); err != nil {
		return nil, err
	}
	if err := r.enter(s, c); err != nil {
		return nil, err
	}
	if s.entrances[c.Entrance].login == leafNodes && r.placesLeaves(s) {
		return r.authenticateLeaf(ctx, s, c)
	}
	if s.entrances[c.Entrance].login == leafNodes && s.leaves.ProxyRequired && c.Proxy == "" {
		return nil, ErrProxyRequired
	}
	if a := r.authenticator.Load(); a != nil {
		return (*a).Authenticate(ctx, c)
	}
	return r.AuthenticateConfigured(c)
}

// AuthenticateConfigured looks for the user in the configuration only.
func (r *Registry) AuthenticateConfigured(c *Credentials) (*User, error) {
	s := r.current.Load()
	c = s.understood(c)
	find := s.find
	if c.MapCertificate && s.certificates != nil && c.NKey == "" {
		find = s.findCertified
	}
	u, err := find(c)
	if err != nil {
		return nil, err
	}
	if err := u.allows(c); err != nil {
		return nil, err
	}
	return u, nil
}

// understood returns the credentials without the parts that cannot identify a configured user: the
// JWT, which is for operator mode, and the nkey if no configured user has an nkey.
func (s *registryState) understood(c *Credentials) *Credentials {
	known := *c
	known.JWT = ""
	if len(s.nkeys) == 0 {
		known.NKey = ""
	}
	if known.NKey == "" {
		known.Signature = ""
	}
	return &known
}

// allows returns an error if a configured user may not connect in this way.
func (u *User) allows(c *Credentials) error {
	if !u.mayConnect(c.ConnectionType) {
		return fmt.Errorf("%w: connection type %s not allowed", ErrUnauthorized, c.ConnectionType)
	}
	if u.conf.ProxyRequired && c.Proxy == "" {
		return ErrProxyRequired
	}
	return nil
}

func (s *registryState) find(c *Credentials) (*User, error) {
	if u, decided, err := s.findEntrant(c); decided {
		return u, err
	}
	if s.noAuth != nil && (s.open || c.Empty()) {
		if s.entrances[c.Entrance].uncertified {
			return nil, errUncertified
		}
		return s.noAuth.ofAnybody()
	}
	if c.NKey != "" {
		return s.findNKey(c)
	}
	if s.token != "" && c.Token != "" {
		switch err := checkPassword(s.token, c.Token); err {
		case nil:
			return s.single, nil // ignore the name: an MQTT client must send one with its token
		case ErrBusy:
			return nil, err
		}
	}
	if c.User != "" {
		return s.findName(c)
	}
	return nil, ErrUnauthorized
}

// ofAnybody returns the user in the role of no_auth_user. As in nats-server, a user with a hashed
// password cannot take that role: a configuration that keeps nats-server closed must keep Weir
// closed, too.
func (u *User) ofAnybody() (*User, error) {
	if config.IsHashed(u.conf.Password) {
		return nil, fmt.Errorf("%w: no_auth_user %q has a hashed password, so clients need credentials", ErrUnauthorized, u.Name)
	}
	return u, nil
}

func (s *registryState) findName(c *Credentials) (*User, error) {
	u := s.users[c.User]
	if u == nil {
		return nil, ErrUnauthorized
	}
	if err := checkPassword(u.conf.Password, c.Password); err != nil {
		return nil, err
	}
	rules := &s.entrances[c.Entrance]
	if rules.uncertified && u.conf.Password == "" && u.Name != rules.noAuthUser {
		return nil, errUncertified
	}
	if s.mapped && u.conf.Password == "" && u != s.anybodyAt(c.Entrance) {
		// A user without a password is proved only by a certificate. The name alone is not enough,
		// unless that user is the no_auth_user.
		return nil, fmt.Errorf("%w: user %q requires a client certificate", ErrUnauthorized, u.Name)
	}
	return u, nil
}

// findCertified finds the user that the client's certificate names. If the user has a password, the
// client must present it, too.
func (s *registryState) findCertified(c *Credentials) (*User, error) {
	if c.TLS == nil || len(c.TLS.PeerCertificates) == 0 {
		return nil, fmt.Errorf("%w: the client has no certificate, which names the user", ErrUnauthorized)
	}
	suitable := func(name string) bool { return s.users[name].mayConnect(c.ConnectionType) }
	debugf := c.Debugf
	if debugf == nil {
		debugf = func(string, ...any) {}
	}
	name, found := s.certificates.Find(c.TLS.PeerCertificates[0], suitable, debugf)
	if !found {
		return nil, ErrUnauthorized
	}
	if err := checkPassword(s.users[name].conf.Password, c.Password); err != nil {
		return nil, err
	}
	return s.users[name], nil
}

func (s *registryState) findNKey(c *Credentials) (*User, error) {
	u := s.nkeys[c.NKey]
	if u == nil {
		return nil, fmt.Errorf("%w: unknown nkey", ErrUnauthorized)
	}
	if err := verifyNonce(c, c.NKey, c.Signature); err != nil {
		return nil, err
	}
	return u, nil
}

const nonceBytes = 11

// NewNonce returns a random challenge for a client to sign.
func NewNonce() []byte {
	raw := make([]byte, nonceBytes)
	rand.Read(raw)
	return base64.RawURLEncoding.AppendEncode(nil, raw)
}

// verifyNonce returns nil if signature is the nonce signed with the given key.
func verifyNonce(c *Credentials, key, signature string) error {
	sig, err := base64.RawURLEncoding.DecodeString(signature)
	if err != nil {
		if sig, err = base64.StdEncoding.DecodeString(signature); err != nil {
			return fmt.Errorf("%w: signature is not base64", ErrUnauthorized)
		}
	}
	pub, err := nkeys.FromPublicKey(key)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnauthorized, err)
	}
	if len(c.Nonce) == 0 || pub.Verify(c.Nonce, sig) != nil {
		return fmt.Errorf("%w: signature not verified", ErrUnauthorized)
	}
	return nil
}
