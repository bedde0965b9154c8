package browser

import (
	"fmt"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// TestLoginWithAKey logs in with keys that sign in the page: the seed of a configured user, and a
// credentials file in operator mode.
func TestLoginWithAKey(t *testing.T) {
	user := newKey(t, nkeys.CreateUser)
	t.Run("seed", func(t *testing.T) {
		c := startCluster(t, 1, fmt.Sprintf("accounts { APP { jetstream: enabled, users: [ { nkey: %s } ] } }\n", user.public))
		p := open(t, c.Nodes[0], 1000)
		p.visit("#/login", "Log in")
		p.loginWithKey(newKey(t, nkeys.CreateUser).seed)
		p.wait(".problem", "does not know this user")
		p.loginWithKey(user.seed)
		p.wait(".login-name", user.public[:16])
		p.wait(".login-name", "APP")
	})
	t.Run("credentials file", func(t *testing.T) {
		operator, account, system := newKey(t, nkeys.CreateOperator), newKey(t, nkeys.CreateAccount), newKey(t, nkeys.CreateAccount)
		claims := jwt.NewOperatorClaims(operator.public)
		claims.SystemAccount = system.public
		preload := ""
		for _, a := range []key{account, system} {
			preload += fmt.Sprintf("  %s: %s\n", a.public, sign(t, jwt.NewAccountClaims(a.public), operator))
		}
		c := startCluster(t, 1, fmt.Sprintf("operator: %s\nresolver: MEMORY\nresolver_preload {\n%s}\n", sign(t, claims, operator), preload))
		file, err := jwt.FormatUserConfig(sign(t, jwt.NewUserClaims(user.public), account), []byte(user.seed))
		if err != nil {
			t.Fatal(err)
		}
		p := open(t, c.Nodes[0], 1000)
		p.visit("#/login", "Log in")
		p.loginWithKey(string(file))
		p.wait(".login-name", account.public[:16])
	})
}

// loginWithKey submits the login form with a file that contains text.
func (p *tab) loginWithKey(text string) {
	p.t.Helper()
	read[bool](p, fmt.Sprintf(`(() => {
		const files = new DataTransfer();
		files.items.add(new File([%q], "user.creds"));
		document.querySelector("[name=file]").files = files.files;
		document.querySelector("form.login").requestSubmit();
		return true;
	})()`, text))
}

// key is a pair of keys as text.
type key struct {
	pair         nkeys.KeyPair
	public, seed string
}

func newKey(t *testing.T, create func(nkeys.Alg) (nkeys.KeyPair, error)) key {
	t.Helper()
	pair, err := create(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	public, err := pair.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	seed, err := pair.Seed()
	if err != nil {
		t.Fatal(err)
	}
	return key{pair, public, string(seed)}
}

func sign(t *testing.T, claims jwt.Claims, by key) string {
	t.Helper()
	text, err := claims.Encode(by.pair)
	if err != nil {
		t.Fatal(err)
	}
	return text
}
