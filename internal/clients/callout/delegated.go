package callout

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/nats-io/jwt/v2"

	"weir/internal/auth/account"
	"weir/internal/auth/operator"
)

// Delegated decides on logins in operator mode, for accounts whose claims leave them to a service.
type Delegated struct {
	requester *Requester
	authority func() *operator.Authority
}

// NewDelegated returns a Delegated for the given authority. The function authority is first called
// at a login.
func NewDelegated(r *Requester, authority func() *operator.Authority) *Delegated {
	return &Delegated{requester: r, authority: authority}
}

// Authenticate asks the service of the account whose token the client presented.
func (d *Delegated) Authenticate(ctx context.Context, in *operator.Login) (*account.User, error) {
	s := service{account: in.Account, subject: in.Account.Name(), xkey: in.AccountClaims.Authorization.XKey}
	c := *in.Credentials
	c.JWT = in.Token // the configured default sentinel, if the client had no token
	c.Client.TokenName, c.Client.TokenTags = in.Claims.Name, in.Claims.Tags
	return d.requester.decide(ctx, s, &c, func(r *reply) (*account.User, error) { return d.judge(ctx, r, in) })
}

// judge checks the answer of an account's service and returns the user that it describes.
func (d *Delegated) judge(ctx context.Context, r *reply, in *operator.Login) (*account.User, error) {
	if !signs(in, r.response) {
		return nil, errUnknownSigner
	}
	target := cmp.Or(r.user.IssuerAccount, r.user.Issuer)
	if target != r.service && !slices.ContainsFunc(in.AccountClaims.Authorization.AllowedAccounts, func(a string) bool { return a == target || a == jwt.AnyAccount }) {
		return nil, refusef("Account %q not permitted as valid account option for auth callout for account %q", target, r.service)
	}
	u, err := d.authority().User(ctx, r.user, r.client)
	switch {
	case errors.Is(err, operator.ErrIssuer):
		return nil, refusef("User JWT issuer %q is not known", r.user.Issuer)
	case err != nil:
		return nil, explain(err, r.asked)
	}
	return u, nil
}

// signs reports whether an answer was signed with one of the keys of the service's account. It need
// not name the account.
func signs(in *operator.Login, r *jwt.AuthorizationResponseClaims) bool {
	named := r.IssuerAccount == "" || r.IssuerAccount == in.AccountClaims.Subject
	return named && in.AccountSignsWith(r.Issuer)
}
