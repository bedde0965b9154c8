// Package creds makes credentials for tests: certificates, and the keys and claims of operator
// mode.
package creds

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/conformance/internal/trial"
)

// Signer is a key of an operator, an account or a user.
type Signer struct {
	Pair   nkeys.KeyPair
	Public string
}

// NewSigner creates a key.
func NewSigner(t *testing.T, kind nkeys.PrefixByte) Signer {
	t.Helper()
	pair, err := nkeys.CreatePair(kind, nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	public, err := pair.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return Signer{pair, public}
}

// Sign encodes claims with this key as their issuer.
func (s Signer) Sign(t *testing.T, c jwt.Claims) string {
	t.Helper()
	token, err := c.Encode(s.Pair)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// SignedAccount signs users.
type SignedAccount struct {
	Signer
	Claims *jwt.AccountClaims
}

// NewAccount makes an account that may use JetStream without limits.
func NewAccount(t *testing.T, name string) *SignedAccount {
	t.Helper()
	a := &SignedAccount{Signer: NewSigner(t, nkeys.PrefixByteAccount)}
	a.Claims = jwt.NewAccountClaims(a.Public)
	a.Claims.Name = name
	a.Claims.Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: -1, DiskStorage: -1, Streams: -1, Consumer: -1}
	return a
}

// SignedUser logs in with claims and a key.
type SignedUser struct {
	Signer
	Login nats.Option
}

// User creates a user of the account.
func (a *SignedAccount) User(t *testing.T, name string) *SignedUser {
	t.Helper()
	u := &SignedUser{Signer: NewSigner(t, nkeys.PrefixByteUser)}
	claims := jwt.NewUserClaims(u.Public)
	claims.Name = name
	seed, err := u.Pair.Seed()
	if err != nil {
		t.Fatal(err)
	}
	u.Login = nats.UserJWTAndSeed(a.Sign(t, claims), string(seed))
	return u
}

// Push sends an account's claims to the cluster, and waits until the given number of servers have
// stored them.
func (a *SignedAccount) Push(ctx context.Context, t *testing.T, operator Signer, admin *nats.Conn, servers int) {
	t.Helper()
	inbox, err := admin.SubscribeSync(nats.NewInbox())
	if err != nil {
		t.Fatal(err)
	}
	defer inbox.Unsubscribe()
	if err := admin.PublishRequest("$SYS.REQ.CLAIMS.UPDATE", inbox.Subject, []byte(operator.Sign(t, a.Claims))); err != nil {
		t.Fatal(err)
	}
	for range servers {
		m, err := inbox.NextMsgWithContext(ctx)
		if err != nil {
			t.Fatalf("push account %s: %v", a.Claims.Name, err)
		}
		var answer struct{ Data struct{ Code int } }
		if err := json.Unmarshal(m.Data, &answer); err != nil || answer.Data.Code != 200 {
			t.Fatalf("push account %s: %s", a.Claims.Name, m.Data)
		}
	}
}

// OperatedBy is the configuration of servers that keep the accounts of an operator in directories.
func OperatedBy(t *testing.T, operator Signer, system *SignedAccount, dir string) string {
	t.Helper()
	claims := jwt.NewOperatorClaims(operator.Public)
	claims.Name, claims.SystemAccount = "O", system.Public
	system.Claims.Limits.JetStreamLimits = jwt.JetStreamLimits{}
	return fmt.Sprintf("operator: %s\nresolver { type: full, dir: %q }\nresolver_preload { %s: %s }\n",
		operator.Sign(t, claims), dir, system.Public, operator.Sign(t, system.Claims))
}

// PublicKey returns the public half of a key.
func PublicKey(pair nkeys.KeyPair) string { return trial.Must(pair.PublicKey()) }
