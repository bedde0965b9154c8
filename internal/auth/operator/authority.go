// Package operator implements operator mode, in which signed claims (JWTs) replace configured
// accounts and users. The configuration names trusted operators; operators sign accounts, and
// accounts sign users.
package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/jwt/v2"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/panics"
	"weir/internal/config"
)

// Config holds the dependencies of an Authority.
type Config struct {
	Operator *config.Operator
	// SystemAccount is the key of the system account, or empty if there is none.
	SystemAccount string
	Accounts      *account.Registry
	// Fetch finds the JWT of an account by its key. It may take seconds.
	Fetch func(ctx context.Context, key string) (token string, err error)
	// Recheck checks the connected clients of an account again. It is called after their
	// permissions or their right to stay may have changed.
	Recheck func(*account.Account)
	// Callout decides on the users of accounts that delegate logins to an external service. The
	// presented claims have already been verified. If Callout is nil, such users are refused.
	Callout func(ctx context.Context, in *Login) (*account.User, error)
	Clock   base.Clock
	Logger  base.Logger
}

// Authority turns the claims of accounts into settings of the Registry, and decides on logins.
//
// An account is loaded when it is first needed, together with the accounts that it imports from,
// and is kept from then on. Its claims are looked up again when they have expired, and Updated
// brings newer claims. Each account has a timer for the expiry of its claims and of its activation
// tokens.
//
// Lock order: applying, then mu. Fetching holds neither.
type Authority struct {
	cfg          Config
	operator     atomic.Pointer[config.Operator]
	pinnedFails  atomic.Int64
	applying     sync.Mutex // held while claims are put in force
	mu           sync.Mutex
	accounts     map[string]*loaded
	flights      base.SingleFlight[string, struct{}] // the running lookups
	expected     map[string]*expectation
	stopped      bool
	fetches      sync.WaitGroup // the lookups that Expect has started
	stopFetching context.CancelFunc
	ctx          context.Context // the context of lookups
}

// loaded is an account whose claims are known.
type loaded struct {
	token   string
	claims  *jwt.AccountClaims
	at      time.Time // when the claims were loaded
	checked time.Time // when they were last looked up
	deleted bool
	standIn bool // the claims are made up; see LoadSystemAccount
	timer   *base.Alarm
}

// errValidation means that an account's claims are for another account, are not signed by a trusted
// operator, or are not valid.
var errValidation = errors.New("account validation failed")

// New returns an authority that is the source of accounts and the authenticator of a registry.
func New(cfg Config) *Authority {
	a := &Authority{cfg: cfg, accounts: make(map[string]*loaded), expected: make(map[string]*expectation)}
	a.operator.Store(cfg.Operator)
	a.ctx, a.stopFetching = context.WithCancel(context.Background())
	cfg.Accounts.SetSource(a)
	cfg.Accounts.SetAuthenticator(a)
	return a
}

// Update puts another configuration in force, which trusts the same operators. Clients have to be
// rechecked afterwards, and DropUntrusted called.
func (a *Authority) Update(o *config.Operator) { a.operator.Store(o) }

// DropUntrusted closes the accounts that are signed with a key which no operator has any more. They
// are looked up again at the next login.
func (a *Authority) DropUntrusted() {
	o := a.operator.Load()
	signers := map[string]string{}
	a.mu.Lock()
	for key, l := range a.accounts {
		if !l.deleted && !l.standIn && !trusts(o, l.claims.Issuer) {
			signers[key] = l.claims.Issuer
		}
	}
	a.mu.Unlock()
	for key, signer := range signers {
		a.closeUntrusted(key, signer)
	}
}

func (a *Authority) closeUntrusted(key, signer string) {
	advice := ""
	if key == a.cfg.SystemAccount { // no client is left that could push its JWT
		advice = ". It is the system account: sign it with a trusted key, put its JWT into resolver_preload, and reload"
	}
	a.cfg.Logger.Errorf("Account [%s] is closed: it is signed with the key %s, which no trusted operator has any more%s", key, signer, advice)
	a.close(key)
}

// Stop ends timers and lookups.
func (a *Authority) Stop() {
	a.stopFetching()
	a.mu.Lock()
	a.stopped = true
	for _, l := range a.accounts {
		if l.timer != nil {
			l.timer.Stop()
		}
	}
	for _, e := range a.expected {
		if e.timer != nil {
			e.timer.Stop()
		}
	}
	a.mu.Unlock()
	a.fetches.Wait()
}

// Load implements account.Source.
func (a *Authority) Load(ctx context.Context, key string) error {
	if err := a.fetch(ctx, key); err != nil {
		return err
	}
	a.loadExporters(ctx, key)
	return nil
}

// loadExporters loads the accounts that an account imports from, directly or indirectly. If an
// exporter cannot be found, only the imports from it are missing.
func (a *Authority) loadExporters(ctx context.Context, key string) {
	seen, next := map[string]bool{key: true}, []string{key}
	for len(next) > 0 {
		l := a.loaded(next[0])
		next = next[1:]
		if l == nil {
			continue
		}
		for _, im := range l.claims.Imports {
			if seen[im.Account] {
				continue
			}
			seen[im.Account] = true
			if a.loaded(im.Account) == nil {
				if err := a.fetch(ctx, im.Account); err != nil {
					a.cfg.Logger.Debugf("Account [%s] that [%s] imports from is not there: %v", im.Account, key, err)
					a.Expect(im.Account)
				}
			}
			next = append(next, im.Account)
		}
	}
}

// loaded returns the loaded state of an account, or nil.
func (a *Authority) loaded(key string) *loaded {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.accounts[key]; l != nil && !l.deleted {
		return l
	}
	return nil
}

// slowFetch is how long a lookup may take without a warning.
const slowFetch = time.Second

// fetch looks up an account and puts its claims in force. Several callers share one lookup.
func (a *Authority) fetch(ctx context.Context, key string) error {
	// Other callers may wait for the lookup, so it does not use the first caller's context.
	_, err := a.flights.Do(ctx, key, func() (struct{}, error) { return struct{}{}, a.fetchAlone(a.ctx, key) })
	return err
}

func (a *Authority) fetchAlone(ctx context.Context, key string) error {
	start := a.cfg.Clock.Now()
	token, err := a.cfg.Fetch(ctx, key)
	now := a.cfg.Clock.Now()
	logf := a.cfg.Logger.Debugf
	if now.Sub(start) >= slowFetch {
		logf = a.cfg.Logger.Warnf
	}
	logf("Account [%s] fetch took %v", key, now.Sub(start))
	if err != nil {
		return err
	}
	claims, err := a.verify(key, token, now)
	if err != nil {
		return err
	}
	return a.apply(claims, token)
}

// verify checks an account JWT that is about to be applied.
func (a *Authority) verify(key, token string, now time.Time) (*jwt.AccountClaims, error) {
	claims, err := a.trusted(key, token)
	if err == nil {
		err = inTime(&claims.ClaimsData, now)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errValidation, err)
	}
	return claims, nil
}

// trusted checks an account JWT, except for its time limits.
func (a *Authority) trusted(key, token string) (*jwt.AccountClaims, error) {
	claims, err := a.check(key, token)
	if err == nil && !trusts(a.operator.Load(), claims.Issuer) {
		err = untrustedError(claims.Issuer)
	}
	return claims, err
}

// untrustedError is the error for an account whose signing key belongs to no trusted operator. Its
// value is that key.
type untrustedError string

func (untrustedError) Error() string { return "not signed by a trusted operator" }

// inTime returns an error if the claims have expired or are not valid yet.
func inTime(c *jwt.ClaimsData, now time.Time) error {
	switch {
	case c.Expires > 0 && now.Unix() > c.Expires:
		return errExpired
	case c.NotBefore > now.Unix():
		return errEarly
	}
	return nil
}

// Validate returns the first fault of claims, without looking at who signed them.
func Validate(claims jwt.Claims, now time.Time) error {
	if err := inTime(claims.Claims(), now); err != nil { // the library judges times by the machine's clock
		return err
	}
	var result jwt.ValidationResults
	claims.Validate(&result)
	if result.IsBlocking(false) {
		return result.Errors()[0]
	}
	return nil
}

var (
	errExpired = errors.New("claim is expired")
	errEarly   = errors.New("claim is not yet valid")
)

// apply puts an account's claims in force, also for its connected clients and for the accounts that
// import from it.
func (a *Authority) apply(claims *jwt.AccountClaims, token string) error {
	a.applying.Lock()
	defer a.applying.Unlock()
	defer panics.Stop(a.cfg.Logger)
	now := a.cfg.Clock.Now()
	l := &loaded{token: token, claims: claims, at: now, checked: now}
	a.mu.Lock()
	old := a.accounts[claims.Subject]
	if old != nil && old.token == token && !old.deleted {
		old.checked = now
		a.mu.Unlock()
		return nil
	}
	a.accounts[claims.Subject] = l
	a.mu.Unlock()
	acc, err := a.define(l, now)
	if err != nil {
		a.mu.Lock()
		a.accounts[claims.Subject] = old
		a.mu.Unlock()
		return err
	}
	if old != nil && old.timer != nil {
		old.timer.Stop()
	}
	a.cfg.Logger.Debugf("Updating account claims: %s/%s", claims.Subject, claims.Name)
	for _, other := range a.importers(acc) {
		if _, err := a.define(other, now); err != nil {
			a.cfg.Logger.Errorf("Account [%s] after a change of [%s]: %v", other.claims.Subject, claims.Subject, err)
		}
	}
	if old != nil { // no client can log in before the first claims
		a.cfg.Recheck(acc)
	}
	return nil
}

// importers returns the loaded accounts that import from the given account with activation tokens.
func (a *Authority) importers(exporter *account.Account) (list []*loaded) {
	if !exporter.MayHaveImporters() {
		return nil
	}
	from := exporter.Name()
	a.mu.Lock()
	defer a.mu.Unlock()
	for key, l := range a.accounts {
		needsToken := func(im *jwt.Import) bool { return im.Account == from && im.Token != "" }
		if key != from && !l.deleted && slices.ContainsFunc(l.claims.Imports, needsToken) {
			list = append(list, l)
		}
	}
	return list
}

// define gives an account the settings that its claims imply now, and sets the timer for their next
// change. The caller holds applying.
func (a *Authority) define(l *loaded, now time.Time) (*account.Account, error) {
	next := expiry(&l.claims.ClaimsData)
	acc, err := a.cfg.Accounts.Define(settings(l.claims, func(im *jwt.Import) bool {
		until, ok := a.activated(l.claims.Subject, im, now)
		if ok {
			next = earlier(next, until)
		}
		return ok
	}))
	if err != nil {
		return nil, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if l.timer != nil {
		l.timer.Stop()
	}
	if !next.IsZero() && next.After(now) && !a.stopped {
		l.timer = base.NewAlarm(a.cfg.Clock, next, func() { a.expire(l) })
	}
	return acc, nil
}

// expire defines an account again after its claims or one of its activation tokens has expired.
func (a *Authority) expire(l *loaded) {
	a.applying.Lock()
	defer a.applying.Unlock()
	a.mu.Lock()
	current := a.accounts[l.claims.Subject] == l && !l.deleted && !a.stopped
	a.mu.Unlock()
	if !current {
		return
	}
	acc, err := a.define(l, a.cfg.Clock.Now())
	if err != nil {
		a.cfg.Logger.Errorf("Account [%s]: %v", l.claims.Subject, err)
		return
	}
	a.cfg.Recheck(acc)
}

// expiry returns the first moment at which the claims are expired. Zero means never.
func expiry(c *jwt.ClaimsData) time.Time {
	if c.Expires == 0 {
		return time.Time{}
	}
	return time.Unix(c.Expires+1, 0)
}

// earlier returns the earlier of two times, where zero means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
