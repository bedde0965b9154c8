// Package operatortest makes operators, accounts and users for tests: their keys and the signed
// claims that servers in operator mode go by.
package operatortest

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/base"
)

// Key is an identity or signing key.
type Key struct {
	nkeys.KeyPair
	Public string
}

// NewKey makes a key with one of nkeys' functions, such as nkeys.CreateAccount.
func NewKey(t testing.TB, create func(nkeys.Alg) (nkeys.KeyPair, error)) Key {
	t.Helper()
	pair, err := create(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	public, err := pair.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return Key{pair, public}
}

// Operator signs accounts.
type Operator struct {
	Key
	Claims *jwt.OperatorClaims
	token  string // the JWT that configurations use; see Renew
	t      testing.TB
}

// NewOperator makes an operator; edits change its claims.
func NewOperator(t testing.TB, edits ...func(*jwt.OperatorClaims)) *Operator {
	t.Helper()
	o := &Operator{Key: NewKey(t, nkeys.CreateOperator), t: t}
	o.Claims = jwt.NewOperatorClaims(o.Public)
	o.Claims.Name = "O"
	for _, edit := range edits {
		edit(o.Claims)
	}
	return o
}

// Renew makes later configurations carry the operator's current claims.
func (o *Operator) Renew() { o.token = "" }

// Token is the operator's JWT.
func (o *Operator) Token() string { return encode(o.t, o.Claims, o.Key) }

// Account signs users.
type Account struct {
	Key
	Claims *jwt.AccountClaims
	// Signer is the key that signs the account, by default its operator's.
	Signer Key
	// More has further fields of the claims, which the JWT library does not know.
	More map[string]any
	t    testing.TB
}

// Account makes an account without limits; edits change its claims.
func (o *Operator) Account(name string, edits ...func(*jwt.AccountClaims)) *Account {
	o.t.Helper()
	a := &Account{Key: NewKey(o.t, nkeys.CreateAccount), Signer: o.Key, t: o.t}
	a.Claims = jwt.NewAccountClaims(a.Public)
	a.Claims.Name = name
	for _, edit := range edits {
		edit(a.Claims)
	}
	return a
}

// SystemAccount makes an account and names it in the operator's claims.
func (o *Operator) SystemAccount() *Account {
	a := o.Account("SYS")
	o.Claims.SystemAccount = a.Public
	return a
}

// Token is the account's JWT with the claims that it has now.
func (a *Account) Token() string {
	token := encode(a.t, a.Claims, a.Signer)
	if a.More == nil {
		return token
	}
	parts, text := strings.Split(token, "."), base64.RawURLEncoding
	payload, err := text.DecodeString(parts[1])
	more := strings.TrimSuffix(string(base.JSON(a.More)), "}")
	signed := parts[0] + "." + text.EncodeToString([]byte(strings.Replace(string(payload), `"nats":{`, `"nats":`+more+",", 1)))
	signature, signErr := a.Signer.Sign([]byte(signed))
	if err := errors.Join(err, signErr); err != nil {
		a.t.Fatal(err)
	}
	return signed + "." + text.EncodeToString(signature)
}

// SigningKey adds a key that may sign users in place of the account's identity key. With a
// template, the key's users get the template's permissions and limits.
func (a *Account) SigningKey(template *jwt.UserPermissionLimits) Key {
	a.t.Helper()
	key := NewKey(a.t, nkeys.CreateAccount)
	if template == nil {
		a.Claims.SigningKeys.Add(key.Public)
		return key
	}
	scope := jwt.NewUserScope()
	scope.Key, scope.Template = key.Public, *template
	a.Claims.SigningKeys.AddScopedSigner(scope)
	return key
}

// User logs in.
type User struct {
	Key
	Token string
	Seed  string
}

// User makes a user that the account signs; edits change its claims.
func (a *Account) User(name string, edits ...func(*jwt.UserClaims)) *User {
	a.t.Helper()
	return a.sign(a.Key, name, edits)
}

// UserOf makes a user that one of the account's signing keys signs. For a key with a template, pass
// Scoped as an edit.
func (a *Account) UserOf(signer Key, name string, edits ...func(*jwt.UserClaims)) *User {
	a.t.Helper()
	of := func(c *jwt.UserClaims) { c.IssuerAccount = a.Public }
	return a.sign(signer, name, append([]func(*jwt.UserClaims){of}, edits...))
}

// Scoped is an edit that leaves a user without permissions and limits of its own.
func Scoped(c *jwt.UserClaims) { c.SetScoped(true) }

func (a *Account) sign(signer Key, name string, edits []func(*jwt.UserClaims)) *User {
	a.t.Helper()
	u := &User{Key: NewKey(a.t, nkeys.CreateUser)}
	claims := jwt.NewUserClaims(u.Public)
	claims.Name = name
	for _, edit := range edits {
		edit(claims)
	}
	u.Token = encode(a.t, claims, signer)
	seed, err := u.KeyPair.Seed()
	if err != nil {
		a.t.Fatal(err)
	}
	u.Seed = string(seed)
	return u
}

func encode(t testing.TB, c jwt.Claims, signer Key) string {
	t.Helper()
	token, err := c.Encode(signer.KeyPair)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// Config is the text of a configuration with a MEMORY resolver that has the accounts.
func (o *Operator) Config(accounts ...*Account) string { return o.ConfigWith("MEMORY", accounts...) }

// ConfigWith is Config with another resolver. Until Renew is called, all configurations use the
// operator's claims as they were for the first configuration.
func (o *Operator) ConfigWith(resolver string, accounts ...*Account) string {
	if o.token == "" {
		o.token = o.Token()
	}
	var b strings.Builder
	fmt.Fprintf(&b, "operator: %s\nresolver: %s\n", o.token, resolver)
	if len(accounts) == 0 {
		return b.String()
	}
	b.WriteString("resolver_preload: {\n")
	for _, a := range accounts {
		fmt.Fprintf(&b, "  %s: %s\n", a.Public, a.Token())
	}
	b.WriteString("}\n")
	return b.String()
}
