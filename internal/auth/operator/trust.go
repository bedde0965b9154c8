package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"

	"weir/internal/auth/account"
	"weir/internal/config"
	"weir/internal/protocol/subject"
)

// signer returns the operator that a key belongs to. It returns nil for an unknown key, and for a
// key that is trusted without an operator's claims.
func signer(o *config.Operator, key string) *jwt.OperatorClaims {
	for _, t := range o.Trusted {
		if t.Claims.Subject == key || t.Claims.SigningKeys.Contains(key) {
			return t.Claims
		}
	}
	return nil
}

// trusts reports whether accounts may be signed with a key. The identity key of a strict operator
// does not count.
func trusts(o *config.Operator, key string) bool {
	if s := signer(o, key); s != nil {
		return s.Subject != key || !s.StrictSigningKeyUsage
	}
	return slices.Contains(o.TrustedKeys, key)
}

// Trusts reports whether a key is the first operator's identity key or one of its signing keys.
func (a *Authority) Trusts(key string) bool {
	o := a.operator.Load()
	if len(o.Trusted) == 0 {
		return len(o.TrustedKeys) > 0 && o.TrustedKeys[0] == key
	}
	first := o.Trusted[0].Claims
	return first.Subject == key || first.SigningKeys.Contains(key)
}

// SystemAccount returns the key of the system account, or "" if there is none.
func (a *Authority) SystemAccount() string { return a.cfg.SystemAccount }

// Check checks an account JWT that is to be stored in place of an earlier one. The JWT must be
// signed by a trusted operator. It may have expired.
func (a *Authority) Check(key, token string) error {
	_, err := a.trusted(key, token)
	return err
}

// Verify checks an account JWT that is to be applied at once, in place of an earlier one.
func (a *Authority) Verify(key, token string) error {
	claims, err := a.verify(key, token, a.cfg.Clock.Now())
	if l := a.loaded(key); err == nil && l != nil && !l.standIn && claims.IssuedAt < l.claims.IssuedAt {
		err = errors.New("jwt is older than the stored jwt, it must be re-issued")
	}
	return err
}

func (a *Authority) check(key, token string) (*jwt.AccountClaims, error) {
	claims, err := config.DecodeToken(token, jwt.DecodeAccountClaims)
	if err != nil {
		return nil, err
	}
	if claims.Subject != key {
		return nil, errors.New("subject does not match jwt content")
	}
	if s := signer(a.operator.Load(), claims.Issuer); s != nil && !trusts(a.operator.Load(), claims.Issuer) {
		return nil, errors.New("operator requires issuer to be a signing key")
	}
	var result jwt.ValidationResults
	validateAccount(claims, &result)
	if result.IsBlocking(false) {
		return nil, invalidClaims(result.Errors())
	}
	return claims, nil
}

// invalidClaims lists the faults of claims that are correctly signed.
type invalidClaims []error

func (e invalidClaims) Error() string { return fmt.Sprintf("validation errors: %v", []error(e)) }

// InvalidClaims tells the resolver what to call the error.
func (invalidClaims) InvalidClaims() bool { return true }

// InUse reports whether the account is loaded here.
func (a *Authority) InUse(key string) bool {
	return a.loaded(key) != nil || a.cfg.Accounts.Account(key) != nil
}

// Updated applies newer claims of an account. Claims that have expired disconnect the account's
// clients, as if they had been in force until their expiry. After an error the account keeps its
// old claims. Updated ignores an account that is not in use; its claims are looked up when it is
// needed. Updated may block while it looks up exporters.
func (a *Authority) Updated(key, token string) error {
	if !a.InUse(key) {
		return nil
	}
	claims, err := a.trusted(key, token)
	if err == nil {
		err = a.apply(claims, token)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errValidation, err)
	}
	if err := inTime(&claims.ClaimsData, a.cfg.Clock.Now()); err != nil {
		a.cfg.Logger.Warnf("Account [%s] takes no clients: its new JWT is not valid now: %v", key, err)
	}
	a.loadExporters(a.ctx, key)
	return nil
}

// Removed ends an account that was deleted. The system account is never deleted.
func (a *Authority) Removed(key string) {
	if key != a.cfg.SystemAccount {
		a.close(key)
	}
}

// close ends the clients of an account and forgets its claims. The server keeps using a closed
// system account for its own messages, without the exports and imports of its claims.
func (a *Authority) close(key string) {
	a.applying.Lock()
	defer a.applying.Unlock()
	a.mu.Lock()
	l := a.accounts[key]
	if l == nil || l.deleted {
		a.mu.Unlock()
		return
	}
	l.deleted = true
	if l.timer != nil {
		l.timer.Stop()
	}
	a.mu.Unlock()
	a.cfg.Recheck(a.cfg.Accounts.Account(key))
	if key != a.cfg.SystemAccount {
		a.cfg.Accounts.Undefine(key)
	} else if _, err := a.define(&loaded{claims: jwt.NewAccountClaims(key)}, a.cfg.Clock.Now()); err != nil {
		a.cfg.Logger.Errorf("System account [%s] keeps its exports and imports: %v", key, err)
	}
}

// LoadSystemAccount loads the system account. If standIn is true and the account cannot be found
// yet, a stand-in replaces it that accepts users signed by the account's identity key, so that an
// operator can log in and store the real JWT. A system account whose JWT has an untrusted signer
// stays closed instead, as a stand-in would let its revoked users in.
func (a *Authority) LoadSystemAccount(ctx context.Context, standIn bool) error {
	key := a.cfg.SystemAccount
	if key == "" {
		return nil
	}
	err := a.Load(ctx, key)
	if err == nil || !standIn {
		return err
	}
	if err := a.apply(jwt.NewAccountClaims(key), ""); err != nil {
		return err
	}
	if untrusted, ok := errors.AsType[untrustedError](err); ok {
		a.closeUntrusted(key, string(untrusted))
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.accounts[key].standIn = true
	return nil
}

// activated reports whether an activation token of the exporting account allows an import, and
// until when. A zero time means for ever.
func (a *Authority) activated(importer string, im *jwt.Import, now time.Time) (until time.Time, ok bool) {
	exporter := a.loaded(im.Account)
	if im.Token == "" || exporter == nil {
		return until, false
	}
	token, err := config.DecodeToken(im.Token, jwt.DecodeActivationClaims)
	if err != nil || token.Subject != importer || token.ImportType != im.Type || inTime(&token.ClaimsData, now) != nil {
		return until, false
	}
	if !exporter.hasIssued(token.Issuer, token.IssuerAccount) {
		return until, false
	}
	there := importOf(importer, im, true)
	mapping, err := there.Mapping()
	if err != nil || !subject.Subset(mapping.From(), expand(string(token.ImportSubject), subject.Accounts{Own: importer, Exporter: im.Account})) {
		return until, false
	}
	for _, e := range exporter.claims.Exports {
		if e.Type == im.Type && e.IsClaimRevoked(token) && subject.Subset(mapping.From(), expand(string(e.Subject), subject.Accounts{Own: im.Account})) {
			return until, false
		}
	}
	return expiry(&token.ClaimsData), true
}

// Facts are what monitoring shows of an account's claims.
type Facts struct {
	Token   string
	Claims  *jwt.AccountClaims
	Updated time.Time
	Expired bool
}

// Facts returns the monitoring data of an account's claims, or nil if the account is not loaded.
func (a *Authority) Facts(acc *account.Account) *Facts {
	l := a.loaded(acc.Name())
	if l == nil {
		return nil
	}
	return &Facts{Token: l.token, Claims: l.claims, Updated: l.at, Expired: inTime(&l.claims.ClaimsData, a.cfg.Clock.Now()) != nil}
}

// PinnedFails counts logins that were refused because their account is not pinned.
func (a *Authority) PinnedFails() int64 { return a.pinnedFails.Load() }
