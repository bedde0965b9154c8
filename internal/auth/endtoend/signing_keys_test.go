package endtoend

import (
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// strict takes the right to sign from an account's identity key.
var strict = map[string]any{"strict_signing_key_usage": true}

func TestRestrictedIdentityKeySignsNoUsers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		a := o.Account("A")
		a.More = map[string]any{"strict_signing_key_usage": false}
		key := a.SigningKey(nil)
		x := servertest.StartOperated(t, o, "", a)
		ends, stays := x.Watch(a.User("joe")), x.Watch(a.UserOf(key, "jim"))
		a.More = strict
		x.Push(a)
		ends.ExpectEnd(t, "a user of the identity key")
		x.Refused("a user of the identity key", a.User("joe"))
		x.Connect(a.UserOf(key, "jim"))
		if !servertest.Flushed(stays.Conn) {
			t.Error("a user of a signing key is disconnected")
		}
	})
}

// A token that replaces the account's identity key, or restricts it unclearly, is not taken.
func TestAccountWithAnotherIdentityKeyIsRefused(t *testing.T) {
	public := func(alg nkeys.Alg) string {
		create := func(nkeys.Alg) (nkeys.KeyPair, error) { return nkeys.CreateAccount(alg) }
		return operatortest.NewKey(t, create).Public
	}
	for name, fields := range map[string]map[string]any{
		"post-quantum": {"public_key": public(nkeys.AlgMLDSA44)},
		"another key":  {"public_key": public(nkeys.AlgEd25519)},
		"no key":       {"public_key": "text"},
		"unreadable":   {"strict_signing_key_usage": "true"},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			o := operatortest.NewOperator(t)
			a := o.Account("A")
			x := servertest.StartOperated(t, o, "", a)
			a.More = fields
			if code := servertest.Ask(t, x.Admin, "$SYS.REQ.ACCOUNT."+a.Public+".CLAIMS.UPDATE", a.Token(), "error", "code"); code != "500" {
				t.Errorf("the push gets the error %s", code)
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
		b.More = strict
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
		auth.More = strict
		x.Push(auth)
		x.Refused("a client that the identity key admits", sentinel)
	})
}
