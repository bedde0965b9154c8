package account

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"weir/internal/config"
	"weir/internal/config/tlsconf/tlstest"
)

// TestServersIdentify checks how a server authenticates. If the tls block requires it, the
// certificate alone identifies the server. Otherwise the password does. Routes, gateways and
// JetStream's links between clusters follow the same rules.
func TestServersIdentify(t *testing.T) {
	ca := tlstest.NewCA(t, "ca")
	named := func(name string) *tls.ConnectionState {
		cert := ca.Issue(t, func(c *x509.Certificate) { c.DNSNames = []string{name} })
		return &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert.Leaf}}
	}
	user := config.Authorization{Username: "n1.a.test", Password: "pw"}
	plain, known, mapped := config.TLS{Verify: true}, config.TLS{VerifyKnownURLs: true}, config.TLS{VerifyAndMap: true}
	both := config.TLS{VerifyKnownURLs: true, VerifyAndMap: true}
	for _, c := range []struct {
		tls         *config.TLS
		login       config.Authorization
		certificate string // empty: a connection without TLS
		user        string
		admitted    bool
	}{
		{nil, config.Authorization{}, "", "", true},
		{nil, user, "", "n1.a.test:pw", true},
		{nil, user, "", "n1.a.test:wrong", false},
		{nil, user, "", "", false},
		{&plain, user, "n1.a.test", "", false},
		{&plain, user, "other", "n1.a.test:pw", true},
		{&known, user, "n1.a.test", "", true},
		{&known, user, "N1.A.test", "", true},
		{&known, user, "*.a.test", "", true},
		{&known, user, "*.test", "", false},
		{&known, user, "n2.a.test", "n1.a.test:pw", false},
		{&known, config.Authorization{}, "n1.a.test", "", true},
		{&known, config.Authorization{}, "n2.a.test", "", false},
		{&mapped, user, "n1.a.test", "", true},
		{&mapped, user, "n1.a.test", "x:wrong", true},
		{&mapped, user, "other", "n1.a.test:pw", false},
		{&mapped, config.Authorization{Username: "n1.a.test"}, "n1.a.test", "", true},
		{&mapped, config.Authorization{}, "n1.a.test", "", true}, // all earlier releases admit this
		{&both, config.Authorization{}, "third", "", false},
		{&both, config.Authorization{Username: "other"}, "other", "", true},
		{&both, config.Authorization{Username: "other"}, "n1.a.test", "", true},
		{&both, config.Authorization{Username: "other"}, "third", "", false},
		{&mapped, user, "", "n1.a.test:pw", true}, // the link was opened before TLS was configured
		{&mapped, user, "", "", false},
	} {
		cfg, urls := &config.Config{}, []*url.URL{{Host: "n1.a.test:6222"}}
		cfg.Cluster = config.Cluster{TLS: c.tls, Authorization: c.login, Routes: urls}
		cfg.Gateway = config.Gateway{TLS: c.tls, Authorization: c.login, Remotes: []config.GatewayRemote{{URLs: urls}}}
		var state *tls.ConnectionState
		if c.certificate != "" {
			state = named(c.certificate)
		}
		name, password, _ := strings.Cut(c.user, ":")
		for _, e := range []Entrance{EntranceRoute, EntranceGateway, EntranceFarLink} {
			if err := AdmitServer(e, cfg, &Server{TLS: state, User: name, Password: password, IsListed: func() bool { return true }}, t.Logf); (err == nil) != c.admitted {
				t.Errorf("entrance %d, %+v, login %+v: certificate of %q with %q: %v", e, c.tls, c.login, c.certificate, c.user, err)
			}
		}
	}
}

// TestEntrancesAreForUsersOrServers checks that an entrance for users admits no server, that an
// entrance for servers admits no user, and that an unknown entrance admits neither.
func TestEntrancesAreForUsersOrServers(t *testing.T) {
	on := true
	r, err := NewRegistry(&config.Config{Console: config.Console{Enabled: &on}})
	if err != nil {
		t.Fatal(err)
	}
	for e := range Entrance(len(entrances) + 1) {
		_, asUser := r.Authenticate(t.Context(), &Credentials{Entrance: e})
		asServer := AdmitServer(e, &config.Config{}, &Server{}, t.Logf)
		want := "user"
		if e >= EntranceRoute && e != EntranceConsole {
			want = "server"
		}
		if int(e) == len(entrances) {
			want = "nobody"
		}
		if got := fmt.Sprint(asUser == nil, asServer == nil); got != map[string]string{"user": "true false", "server": "false true", "nobody": "false false"}[want] {
			t.Errorf("entrance %d is for a %s: %v, %v", e, want, asUser, asServer)
		}
	}
}

// TestHashedNoAuthUser checks that, at every entrance for users, a client without credentials
// cannot log in as a no_auth_user whose password is hashed. A client that sends the password can.
func TestHashedNoAuthUser(t *testing.T) {
	const hash = "$2a$04$F2yATE3Olp/BYlQ.rnZIVuVsdHkOAMe0JQ/Nbn939iULgYGf.b2hC" // the hash of "pw"
	for _, password := range []string{"pw", hash} {
		cfg := &config.Config{NoAuthUser: "u", Authorization: config.Authorization{Users: []config.User{{Username: "u", Password: password}}}}
		cfg.WebSocket.NoAuthUser, cfg.MQTT.NoAuthUser = "u", "u"
		r := mustRegistry(t, cfg)
		for e := range EntranceRoute {
			_, without := r.Authenticate(t.Context(), &Credentials{Entrance: e})
			_, with := r.Authenticate(t.Context(), &Credentials{Entrance: e, User: "u", Password: "pw"})
			if (without == nil) != (password == "pw") || with != nil {
				t.Errorf("entrance %d, password %s: %v without credentials, %v with them", e, password, without, with)
			}
		}
	}
}

// TestNameOfNoAuthUser covers a server on which certificates identify users. The name of a user
// without a password is enough to log in only at an entrance that has this user as no_auth_user.
func TestNameOfNoAuthUser(t *testing.T) {
	cfg := &config.Config{TLS: &config.TLS{VerifyAndMap: true}, Authorization: config.Authorization{Users: []config.User{{Username: "u"}, {Username: "other"}}}}
	cfg.MQTT.NoAuthUser = "u"
	r := mustRegistry(t, cfg)
	for _, e := range []Entrance{EntranceWebSocket, EntranceMQTT, EntranceMQTTWebSocket, EntranceLeaf} {
		for _, name := range []string{"u", "other"} {
			_, err := r.Authenticate(t.Context(), &Credentials{Entrance: e, User: name})
			open := name == "u" && (e == EntranceMQTT || e == EntranceMQTTWebSocket)
			if (err == nil) != open {
				t.Errorf("entrance %d, user %s: %v", e, name, err)
			}
		}
	}
}
