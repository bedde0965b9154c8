package server_test

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/base"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
)

// TestConsoleWantsTheCertificateOfClients checks that console logins must meet the same TLS rules
// as clients, although the monitoring port accepts every connection.
func TestConsoleWantsTheCertificateOfClients(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ca, strangers := tlstest.NewCA(t, "ca"), tlstest.NewCA(t, "strangers")
		cert := ca.Server(t)
		known, other, stranger := ca.Client(t, "known"), ca.Client(t, "other"), strangers.Client(t, "known")
		site := func(scheme, rule string) string {
			return fmt.Sprintf("listen: '127.0.0.1:-1', %s: '127.0.0.1:-1', jetstream: enabled, console: true\ntls { cert_file: %q, key_file: %q, ca_file: %q, %s }\n",
				scheme, cert.CertFile, cert.KeyFile, ca.File, rule)
		}
		const users = "authorization { users: [ {user: u, password: pw}, {user: out, password: pw, allowed_connection_types: [STANDARD]} ] }"
		const mapped = "authorization { users: [ {user: 'CN=known'} ] }"
		const nobody, named = `{}`, `{"user":"u","password":"pw"}`
		for _, c := range []struct {
			scheme, rule, more string
			shown              *tlstest.Cert
			login, want        string
		}{
			{"https", "verify: true", "", nil, nobody, "401 need a certificate"},
			{"https", "verify: true", "", known, nobody, "200"},
			{"https", "verify: true", "", stranger, nobody, "401 refused"},
			{"https", "verify: true", users, nil, named, "401 need a certificate"},
			{"https", "verify: true", users, known, nobody, "401"},
			{"https", "verify: true", users, known, named, "200"},
			{"https", "verify: true", users, known, `{"user":"u","password":"x"}`, "401 does not know"},
			{"https", "verify: true", users, known, `{"user":"out","password":"pw"}`, "401 its log says why"},
			{"https", "verify_and_map: true", mapped, known, nobody, "200 CN=known"},
			{"https", "verify_and_map: true", mapped, other, nobody, "401"},
			{"https", "verify_and_map: true", mapped, stranger, nobody, "401"},
			{"https", "verify_and_map: true", mapped, nil, `{"user":"CN=known"}`, "401"},
			{"https", "timeout: 2", users, nil, named, "200"},
			{"https", "timeout: 2", users, stranger, named, "200"},
			{"http", "verify: true", users, nil, named, "401 need a certificate"},
			{"http", "timeout: 2", users, nil, named, "200"},
			{"http", "verify: true", "allow_non_tls: true\n" + users, nil, named, "200"},
		} {
			s := startConsole(t, site(c.scheme, c.rule)+c.more)
			b := newBrowser(t, s)
			b.base = strings.Replace(b.base, "http:", c.scheme+":", 1)
			show := &tls.Config{RootCAs: ca.Pool}
			if c.shown != nil { // present the certificate even if the server does not trust its CA
				show.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.shown.Certificate, nil }
			}
			b.http.Transport.(*http.Transport).TLSClientConfig = show
			status, text, _ := strings.Cut(c.want, " ")
			if got := b.call("api/login", c.login); !strings.HasPrefix(got, status) || !strings.Contains(got, text) {
				t.Errorf("%s, %s, %q, login %s: %s, want %s", c.scheme, c.rule, c.more, c.login, got, c.want)
			}
			if got := b.get("../varz"); !strings.Contains(got, `"server_id"`) {
				t.Errorf("%s, %s: monitoring wants something, too: %s", c.scheme, c.rule, got)
			}
			b.http.CloseIdleConnections()
			s.Shutdown()
		}
	})
}

// TestConsoleInOperatorMode checks that console users log in with their user tokens in operator
// mode, and that a login without a valid token is refused.
func TestConsoleInOperatorMode(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		system, a := o.SystemAccount(), o.Account("A")
		joe, gone := a.User("joe"), a.User("gone")
		a.Claims.Revoke(gone.Public)
		b := newBrowser(t, startConsole(t, "listen: '127.0.0.1:-1', http: '127.0.0.1:-1', console: true\n"+o.Config(system, a)))
		login := func(u *operatortest.User) string {
			var begun struct{ Attempt, Nonce string }
			answer := b.call("api/login", fmt.Sprintf(`{"jwt":%q}`, u.Token))
			if err := json.Unmarshal([]byte(answer[4:]), &begun); err != nil {
				t.Fatal(err, answer)
			}
			signature, err := u.KeyPair.Sign([]byte(begun.Nonce))
			if err != nil {
				t.Fatal(err)
			}
			return b.call("api/login", string(base.JSON(map[string]any{"attempt": begun.Attempt, "signature": signature})))
		}
		if got := login(joe); !strings.HasPrefix(got, "200") || !strings.Contains(got, a.Public) {
			t.Errorf("a user of the account: %s", got)
		}
		if got := login(gone); !strings.HasPrefix(got, "401") {
			t.Errorf("a revoked user: %s", got)
		}
		b.want("api/login", `{}`, "401")
		if got := b.get("api/session"); !strings.Contains(got, `"needs_login":true`) {
			t.Errorf("the page hears %s", got)
		}
	})
}
