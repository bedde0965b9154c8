package conn

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/internal/base/basetest"
	"weir/internal/config/tlsconf"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
)

// The login settings of the WebSocket listener do not apply to TCP clients, and vice versa.
func TestWebSocketLoginsAreApart(t *testing.T) {
	const block = "websocket { listen: '127.0.0.1:-1', no_tls: true, %s }\n"
	for name, c := range map[string]struct {
		config, user string
		tcp, ws      bool
	}{
		"its own user":          {"authorization { user: w, pass: p }", "w:p", false, true},
		"the server's user":     {"authorization { user: w, pass: p }", "a:p", true, false},
		"its own no_auth_user":  {"no_auth_user: b", "", false, true},
		"a user for WebSocket":  {"", "ws:p", false, true},
		"a user for all others": {"", "tcp:p", true, false},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			text := `authorization { users: [ { user: b, password: p }, { user: ws, password: p, allowed_connection_types: [websocket] },
				{ user: tcp, password: p, allowed_connection_types: [STANDARD] } ] }`
			if strings.HasPrefix(c.config, "authorization") {
				text = "authorization { user: a, password: p }"
			}
			s, to := startWebSocket(t, text+"\n"+strings.Replace(block, "%s", c.config, 1), nil)
			for url, want := range map[string]bool{s.url: c.tcp, to: c.ws} {
				user, password, _ := strings.Cut(c.user, ":")
				nc, err := virtualtest.Connect(t, url, nats.UserInfo(user, password))
				if (err == nil) != want {
					t.Errorf("%.5s: %v", url, err)
				}
				if err == nil {
					nc.Close()
				}
			}
		})
	}
}

// A WebSocket client that sends no CONNECT logs in as the no_auth_user of the WebSocket listener.
func TestWebSocketClientWithoutConnect(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, to := startWebSocket(t, `authorization { users: [ { user: a, password: p }, { user: b, password: p } ] }, no_auth_user: a
		websocket { listen: "127.0.0.1:-1", no_tls: true, no_auth_user: b }`, nil)
		greeted(t, dialWebSocket(t, to)).expect("PING\r\n", "PONG")
		if got := s.Connections()[0].AuthorizedUser; got != "b" {
			t.Errorf("it is %q", got)
		}
	})
}

func TestWebSocketClientsShowKeysAndCertificates(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ca := tlstest.NewCA(t, "ca")
		key := must[nkeys.KeyPair](t)(nkeys.CreateUser(nkeys.AlgEd25519))
		public := must[string](t)(key.PublicKey())
		b := serverBlock(t, ca)
		b.Verify, b.VerifyAndMap = true, true
		text := `authorization { users: [ { user: "CN=app" }, { nkey: ` + public + ` } ] }, websocket { listen: "127.0.0.1:-1", no_tls: true }`
		s, to := startWebSocket(t, text, tlsconf.New(b))
		secure := nats.Secure(&tls.Config{RootCAs: ca.Pool, Certificates: []tls.Certificate{ca.Client(t, "app").Certificate}})
		for want, options := range map[string][]nats.Option{"CN=app": {secure}, public: {secure, nats.Nkey(public, key.Sign)}} {
			nc := must[*nats.Conn](t)(virtualtest.Connect(t, to, options...))
			if got := s.Connections()[0].AuthorizedUser; got != want {
				t.Errorf("it is %q, want %q", got, want)
			}
			again := parseConf(t, text)
			again.WebSocket.TLS = b
			if err := s.registry.Update(again); err != nil {
				t.Fatal(err)
			}
			s.Recheck()
			if nc.Flush() != nil {
				t.Errorf("%s has to go though nothing has changed", want)
			}
			nc.Close()
			basetest.Until(t, "the client is gone", func() bool { return len(s.Connections()) == 0 })
		}
		// The user's name alone is not enough to log in on a connection without a certificate.
		if nc, err := virtualtest.Connect(t, s.url, nats.UserInfo("CN=app", "")); err == nil {
			nc.Close()
			t.Error("a client without a certificate comes in with the name of a user that only a certificate proves")
		}
	})
}
