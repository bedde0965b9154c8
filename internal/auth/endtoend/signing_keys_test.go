package endtoend

import (
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// withoutIdentityKey has the fields with which an account's token takes the right to sign from its
// identity key.
var withoutIdentityKey = map[string]map[string]any{
	"strict":     {"strict_signing_key_usage": true},
	"replaced":   {"public_key": "a post-quantum key"},
	"unreadable": {"strict_signing_key_usage": "true"},
}

func TestRestrictedIdentityKeySignsNoUsers(t *testing.T) {
	for name, fields := range withoutIdentityKey {
		virtualtest.Case(t, name, func(t *testing.T) {
			o := operatortest.NewOperator(t)
			a := o.Account("A")
			a.More = map[string]any{"strict_signing_key_usage": false}
			key := a.SigningKey(nil)
			x := servertest.StartOperated(t, o, "", a)
			ends, stays := x.Watch(a.User("joe")), x.Watch(a.UserOf(key, "jim"))
			a.More = fields
			x.Push(a)
			ends.ExpectEnd(t, "a user of the identity key")
			x.Refused("a user of the identity key", a.User("joe"))
			x.Connect(a.UserOf(key, "jim"))
			if !servertest.Flushed(stays.Conn) {
				t.Error("a user of a signing key is disconnected")
			}
		})
	}
}

func TestIdentityKeyThatTheTokenRepeatsSignsUsers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		a := o.Account("A")
		a.More = map[string]any{"public_key": a.Public}
		servertest.StartOperated(t, o, "", a).Connect(a.User("joe"))
	})
}

// An identity key that was replaced counts as any other key.
func TestFormerIdentityKeyAsScopedSigningKey(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		a := o.Account("A")
		scope := jwt.NewUserScope()
		scope.Key = a.Public
		a.Claims.SigningKeys.AddScopedSigner(scope)
		a.More = withoutIdentityKey["replaced"]
		x := servertest.StartOperated(t, o, "", a)
		x.Connect(a.User("joe", operatortest.Scoped))
		x.Refused("a user with rights of its own", a.User("jim"))
	})
}

func TestRestrictedIdentityKeyActivatesNoImport(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		a, b := o.Account("A"), o.Account("B")
		key := b.SigningKey(nil)
		activation := jwt.NewActivationClaims(a.Public)
		activation.ImportSubject, activation.ImportType = "ask", jwt.Service
		token, err := activation.Encode(b.KeyPair)
		if err != nil {
			t.Fatal(err)
		}
		b.Claims.Exports.Add(&jwt.Export{Subject: "ask", Type: jwt.Service, TokenReq: true})
		a.Claims.Imports.Add(&jwt.Import{Account: b.Public, Subject: "ask", Type: jwt.Service, Token: token})
		x := servertest.StartOperated(t, o, "", a, b)
		servertest.ServeText(t, x.Connect(b.UserOf(key, "service")), "ask", "yes")
		client := x.Connect(a.User("client"))
		before := servertest.Request(client, "ask")
		b.More = withoutIdentityKey["strict"]
		x.Push(b)
		if after := servertest.Request(client, "ask"); before != "yes" || after != nats.ErrNoResponders.Error() {
			t.Errorf("the answer is %q before the restriction, and %q after it", before, after)
		}
	})
}

func TestRestrictedIdentityKeyAnswersNoCallout(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		auth, app := o.Account("AUTH"), o.Account("APP")
		key := auth.SigningKey(nil)
		service := auth.UserOf(key, "service")
		auth.Claims.Authorization.AuthUsers.Add(service.Public)
		auth.Claims.Authorization.AllowedAccounts.Add(app.Public)
		sentinel := auth.UserOf(key, "sentinel", func(c *jwt.UserClaims) { c.Tags.Add("zone:1") })
		x := servertest.StartOperated(t, o, "", auth, app)
		answerLogins(t, x.Connect(service), auth, map[string]*operatortest.Account{"": app})
		x.Connect(sentinel)
		auth.More = withoutIdentityKey["strict"]
		x.Push(auth)
		x.Refused("a client that the identity key admits", sentinel)
	})
}
