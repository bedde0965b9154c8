package account

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
	"golang.org/x/crypto/bcrypt"

	"weir/internal/config"
	"weir/internal/config/tlsconf/tlstest"
)

// When a reload sets proxy_required for a user, the user's clients that connected through a proxy
// stay connected, and its other clients are disconnected.
func TestRecheckJudgesClientsByTheirProxy(t *testing.T) {
	pair, err := nkeys.CreateAccount(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	proxy, err := pair.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	config := func(required bool) *config.Config {
		// The salt makes the hash differ in every configuration.
		hash, err := bcrypt.GenerateFromPassword([]byte("p"), bcrypt.MinCost)
		if err != nil {
			t.Fatal(err)
		}
		cfg, err := config.Parse(fmt.Sprintf("proxies { trusted: [ { key: %s } ] }, authorization { users [ {user: a, password: %q, proxy_required: %v} ] }", proxy, hash, required), "")
		if err != nil {
			t.Fatal(err)
		}
		return cfg
	}
	r, err := NewRegistry(config(false))
	if err != nil {
		t.Fatal(err)
	}
	alone := &Credentials{User: "a", Password: "p", ConnectionType: jwt.ConnectionTypeStandard}
	proxied := *alone
	proxied.Proxy = proxy
	u, err := r.AuthenticateConfigured(alone)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Update(config(true)); err != nil {
		t.Fatal(err)
	}
	if _, end := r.Recheck(u, &proxied); end != Stays {
		t.Errorf("over the proxy: %v", end)
	}
	if _, end := r.Recheck(u, alone); end == Stays {
		t.Error("a client without a proxy stays")
	}
}

// TestConnectedUsersFollowTheRulesOfTheirEntrance checks that switching on verify_and_map in a tls
// block also applies to users that are already connected.
func TestConnectedUsersFollowTheRulesOfTheirEntrance(t *testing.T) {
	ca := tlstest.NewCA(t, "ca")
	certificate := func(name string) *tls.ConnectionState {
		cert := ca.Issue(t, func(c *x509.Certificate) { c.DNSNames = []string{name} })
		return &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert.Leaf}}
	}
	own, other := certificate("u.test"), certificate("other.test")
	const users = "users: [ {user: u.test, password: pw} ]"
	for _, text := range []string{"authorization { " + users + " }", "leafnodes { authorization { " + users + " } }, no_auth_user: v, authorization { users: [ {user: v} ] }"} {
		config := func(maps bool) *config.Config {
			cfg, err := config.Parse(text, "")
			if err != nil {
				t.Fatal(err)
			}
			cfg.LeafNodes.TLS = &config.TLS{Verify: true, VerifyAndMap: maps}
			return cfg
		}
		for _, c := range []struct {
			state *tls.ConnectionState
			maps  bool
			want  End
		}{{own, false, Stays}, {own, true, Stays}, {other, false, Stays}, {other, true, EndCredentials}} {
			r, err := NewRegistry(config(false))
			if err != nil {
				t.Fatal(err)
			}
			credentials := &Credentials{User: "u.test", Password: "pw", TLS: c.state, Entrance: EntranceLeaf}
			u, err := r.Authenticate(t.Context(), credentials)
			if err != nil {
				t.Fatal(err)
			}
			if err := r.Update(config(c.maps)); err != nil {
				t.Fatal(err)
			}
			if _, end := r.Recheck(u, credentials); end != c.want {
				t.Errorf("%s: certificate of %s, maps %v: end %d, want %d", text, c.state.PeerCertificates[0].DNSNames, c.maps, end, c.want)
			}
		}
	}
}
