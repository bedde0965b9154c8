package operator

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/account"
	"weir/internal/config"
)

// Login is a client's attempt to log in with a user JWT.
type Login struct {
	Credentials *account.Credentials
	Token       string // the JWT that Claims was decoded from
	Claims      *jwt.UserClaims
	Account     *account.Account
	// AccountClaims are the claims of Account.
	AccountClaims *jwt.AccountClaims
	// AccountSignsWith reports whether a key may sign in the name of Account.
	AccountSignsWith func(key string) bool
}

// refusal is the reason why a login fails, in the words of nats-server's log.
type refusal string

func (r refusal) Error() string { return string(r) }

func refusalf(format string, args ...any) refusal { return refusal(fmt.Sprintf(format, args...)) }

// relookup is the shortest interval between lookups of an account whose claims have expired.
const relookup = time.Second

// Authenticate implements account.Authenticator.
func (a *Authority) Authenticate(ctx context.Context, c *account.Credentials) (*account.User, error) {
	u, err := a.authenticate(ctx, c)
	if err != nil && !errors.Is(err, account.ErrUnauthorized) {
		err = fmt.Errorf("%w: %w", account.ErrUnauthorized, err)
	}
	return u, err
}

func (a *Authority) authenticate(ctx context.Context, c *account.Credentials) (*account.User, error) {
	in := &Login{Credentials: c, Token: c.JWT}
	var err error
	in.Claims, err = config.DecodeToken(c.JWT, jwt.DecodeUserClaims)
	if errors.Is(err, config.ErrPostQuantum) {
		return nil, refusal("The user JWT has a post-quantum key, which this version does not support")
	} else if err != nil {
		in.Token = a.operator.Load().DefaultSentinel
		in.Claims, err = config.DecodeToken(in.Token, jwt.DecodeUserClaims)
		if err != nil {
			return nil, refusal("Authentication requires a user JWT")
		}
	}
	u, err := a.user(ctx, in, true)
	if err != nil {
		return nil, err
	}
	// The listed users log in without a callout. They belong to the external service itself.
	out := &in.AccountClaims.Authorization
	if !out.IsEnabled() || out.AuthUsers.Contains(in.Claims.Subject) {
		return u, nil
	}
	if a.cfg.Callout == nil {
		return nil, fmt.Errorf("account %s leaves logins to an outside service", in.Account.Name())
	}
	return a.cfg.Callout(ctx, in)
}

// User returns the user for claims that an external service has issued for a client. The client
// need not have signed the nonce.
func (a *Authority) User(ctx context.Context, claims *jwt.UserClaims, c *account.Credentials) (*account.User, error) {
	return a.user(ctx, &Login{Credentials: c, Claims: claims}, false)
}

// UserWithoutAuthority is like Authority.User for a server without operators, where accounts have
// no claims.
func UserWithoutAuthority(claims *jwt.UserClaims, acc *account.Account, c *account.Credentials, now time.Time, debugf func(string, ...any)) (*account.User, error) {
	s := &standing{claims: claims, account: &jwt.AccountClaims{}, limits: claims.UserPermissionLimits}
	if err := s.mayConnect(c, false, now, debugf); err != nil {
		return nil, err
	}
	return s.user(acc, now), nil
}

// user checks a login and fills in its account. If proof is true, the client must prove that it has
// the user's key, unless the claims are a bearer token.
func (a *Authority) user(ctx context.Context, in *Login, proof bool) (*account.User, error) {
	claims, now := in.Claims, a.cfg.Clock.Now()
	if err := Validate(claims, now); err != nil {
		return nil, refusalf("User JWT no longer valid: %v", err)
	}
	key := cmp.Or(claims.IssuerAccount, claims.Issuer)
	if !a.mayConnect(key) {
		a.pinnedFails.Add(1)
		return nil, refusalf("Account %s not listed as operator pinned account", key)
	}
	l, err := a.current(ctx, key)
	if err != nil {
		return nil, refusalf("Account JWT lookup error: %v", err)
	}
	in.Account, in.AccountClaims, in.AccountSignsWith = a.cfg.Accounts.Account(key), l.claims, l.signsWith
	s, err := a.standing(claims, l)
	if err != nil {
		return nil, err
	}
	s.token = in.Token
	now = a.cfg.Clock.Now() // the lookup may have taken a while
	if err := s.mayConnect(in.Credentials, proof, now, a.cfg.Logger.Debugf); err != nil {
		return nil, err
	}
	if hasExpired(a.operator.Load(), l.claims.Issuer, now) {
		return nil, refusal("The operator's token has expired: renew it and reload")
	}
	return a.newUser(s, in.Account, now), nil
}

// mayConnect reports whether this server takes users of an account.
func (a *Authority) mayConnect(account string) bool {
	pinned := a.operator.Load().PinnedAccounts
	return len(pinned) == 0 || account == a.cfg.SystemAccount || slices.Contains(pinned, account)
}

// current returns the current state of an account. An account whose claims have expired, or are a
// stand-in, is looked up again.
func (a *Authority) current(ctx context.Context, key string) (*loaded, error) {
	l, now := a.loaded(key), a.cfg.Clock.Now()
	if l != nil && !l.standIn && inTime(&l.claims.ClaimsData, now) == nil {
		return l, nil
	}
	if l != nil && now.Sub(a.lastLookup(l)) < relookup {
		return l, nil
	}
	err := a.Load(ctx, key)
	if l == nil && err != nil {
		return nil, err
	}
	if newer := a.loaded(key); newer != nil {
		return newer, nil
	}
	return nil, account.ErrUnknown
}

// lastLookup returns when an account was last looked up, and notes that it is being done now.
func (a *Authority) lastLookup(l *loaded) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	last := l.checked
	if now := a.cfg.Clock.Now(); now.Sub(last) >= relookup {
		l.checked = now
	}
	return last
}

// standing is the result of evaluating a user's claims against its account's claims.
type standing struct {
	token   string // the JWT that claims was decoded from
	claims  *jwt.UserClaims
	account *jwt.AccountClaims
	limits  jwt.UserPermissionLimits // the user's limits, or the filled template of its signing key
	scope   jwt.Scope                // the scope of the signing key, or nil
}

// Some of the reasons why a client may not log in.
const (
	ErrIssuer         = refusal("User JWT issuer is not known")
	ErrConnectionType = refusal("Connection type not allowed")
	ErrOutsideTimes   = refusal("Outside connect times")
)

// standing checks that the account has issued the user's claims, and applies the scope of the
// signing key.
func (a *Authority) standing(claims *jwt.UserClaims, l *loaded) (*standing, error) {
	s := &standing{claims: claims, account: l.claims, limits: claims.UserPermissionLimits}
	if !l.hasIssued(claims.Issuer, claims.IssuerAccount) {
		return nil, ErrIssuer
	}
	if claims.Issuer == l.claims.Subject {
		if op := signer(a.operator.Load(), l.claims.Issuer); op != nil && op.StrictSigningKeyUsage {
			return nil, ErrIssuer
		}
		return s, nil
	}
	s.scope, _ = l.claims.SigningKeys.GetScope(claims.Issuer)
	if s.scope == nil {
		return s, nil
	}
	if err := s.scope.ValidateScopedSigner(claims); err != nil {
		return nil, refusalf("User JWT is not valid: %v", err)
	}
	template, ok := s.scope.(*jwt.UserScope)
	if !ok {
		return nil, ErrIssuer
	}
	s.limits = template.Template
	w := words{claims, l.claims}
	var err error
	s.limits.Pub, err = w.fill(template.Template.Pub)
	if err != nil {
		return nil, err
	}
	s.limits.Sub, err = w.fill(template.Template.Sub)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// mayConnect checks the client's connection against the claims of its user and account.
func (s *standing) mayConnect(c *account.Credentials, proof bool, now time.Time, debugf func(string, ...any)) error {
	if err := inTime(&s.account.ClaimsData, now); err != nil {
		return refusal("Account JWT has expired")
	}
	if s.limits.BearerToken && s.account.Limits.DisallowBearer {
		return refusal("Account does not allow bearer tokens")
	}
	if !connectionAllowed(s.limits.AllowedConnectionTypes, c.ConnectionType, debugf) {
		return ErrConnectionType
	}
	if s.limits.ProxyRequired && c.Proxy == "" {
		return account.ErrProxyRequired
	}
	if proof && !s.limits.BearerToken {
		if err := verifySignature(s.claims.Subject, c); err != nil {
			return err
		}
	}
	if s.revoked() {
		return refusal("User authentication revoked")
	}
	if !allowsSource(&s.limits.UserLimits, c.Client.Host) {
		return refusalf("Bad src Ip %s", c.Client.Host)
	}
	if _, ok := allowedUntil(&s.limits.UserLimits, now); !ok {
		return ErrOutsideTimes
	}
	return nil
}

func (s *standing) revoked() bool {
	return s.account.Revocations.IsRevoked(s.claims.Subject, time.Unix(s.claims.IssuedAt, 0))
}

// connectionAllowed reports whether a list of connection types allows kind. An empty list allows
// all. Unknown types are skipped, but a list of only unknown types allows nothing.
func connectionAllowed(list []string, kind string, debugf func(string, ...any)) bool {
	var unknown []string
	allowed := len(list) == 0
	for _, t := range list {
		switch t = strings.ToUpper(t); {
		case t == kind:
			allowed = true
		case !slices.Contains(config.ConnectionTypes, t):
			unknown = append(unknown, t)
		}
	}
	if len(unknown) > 0 {
		debugf("invalid connection types %q", unknown)
	}
	return allowed
}

// verifySignature checks that the client signed the nonce with the user's key.
func verifySignature(user string, c *account.Credentials) error {
	if c.Signature == "" {
		return refusal("Signature missing")
	}
	sig, err := base64.RawURLEncoding.DecodeString(c.Signature)
	if err != nil {
		if sig, err = base64.StdEncoding.DecodeString(c.Signature); err != nil {
			return refusal("Signature not valid base64")
		}
	}
	pub, err := nkeys.FromPublicKey(user)
	if err != nil {
		return refusalf("User nkey not valid: %v", err)
	}
	if len(c.Nonce) == 0 || pub.Verify(c.Nonce, sig) != nil {
		return refusal("Signature not verified")
	}
	return nil
}
