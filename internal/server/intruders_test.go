package server_test

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// allLines is a logger that records the lines of every level.
type allLines struct{ servertest.LogLines }

func (l *allLines) Warnf(format string, args ...any)  { l.Add("WRN", format, args) }
func (l *allLines) Debugf(format string, args ...any) { l.Add("DBG", format, args) }
func (l *allLines) Tracef(format string, args ...any) { l.Add("TRC", format, args) }

func (l *allLines) text() string {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	return strings.Join(l.Lines, "\n")
}

// gate is a server in operator mode whose clients must present certificates. It logs at the most
// verbose level.
type gate struct {
	*server.Server
	t    *testing.T
	log  *allLines
	ca   *tlstest.CA
	cert *tlstest.Cert
}

func openGate(t *testing.T, text string) *gate {
	t.Helper()
	g := &gate{t: t, log: &allLines{}, ca: tlstest.NewCA(t, "CA")}
	g.cert = g.ca.Client(t, "client")
	cert := g.ca.Server(t)
	cfg, err := config.Parse(fmt.Sprintf(`
		listen: "127.0.0.1:-1", http: "127.0.0.1:-1", jetstream: enabled, debug: true, trace_verbose: true
		tls { cert_file: %q, key_file: %q, ca_file: %q, verify: true }
		%s`, cert.CertFile, cert.KeyFile, g.ca.File, text), "test", func(c *config.Config) { c.JetStream.InMemory = true })
	if err != nil {
		t.Fatal(err)
	}
	g.Server, err = server.New(cfg, g.log, servertest.Machine(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Shutdown)
	if err := g.Start(); err != nil {
		t.Fatal(err)
	}
	return g
}

// enter connects with the default certificate, which opts may override.
func (g *gate) enter(opts ...nats.Option) (*nats.Conn, error) {
	own := []nats.Option{nats.Timeout(basetest.Patience), nats.Secure(&tls.Config{RootCAs: g.ca.Pool, Certificates: []tls.Certificate{g.cert.Certificate}})}
	nc, err := virtualtest.Connect(g.t, g.ClientURL(), append(own, opts...)...)
	if err == nil {
		g.t.Cleanup(nc.Close)
	}
	return nc, err
}

// withoutTLS logs in like a client that does not support TLS, and returns what the server sends
// after INFO.
func (g *gate) withoutTLS(u *operatortest.User) string {
	g.t.Helper()
	addr, _, _ := g.Addrs()
	c, err := virtualtest.Dialer(g.t).Dial("tcp", addr.String())
	if err != nil {
		g.t.Fatal(err)
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(basetest.Patience)); err != nil {
		g.t.Fatal(err)
	}
	r := bufio.NewReader(c)
	line, err := r.ReadString('\n')
	if err != nil {
		g.t.Fatal(err)
	}
	var info struct{ Nonce string }
	if err := json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &info); err != nil {
		g.t.Fatal(err)
	}
	sig, err := u.Sign([]byte(info.Nonce))
	if err != nil {
		g.t.Fatal(err)
	}
	fmt.Fprintf(c, "CONNECT {\"jwt\":%q,\"sig\":%q}\r\nPING\r\n", u.Token, base64.RawURLEncoding.EncodeToString(sig))
	answer, err := io.ReadAll(r)
	if errors.As(err, new(net.Error)) && strings.Contains(err.Error(), "timeout") {
		g.t.Error("a client without TLS stays connected")
	}
	return string(answer)
}

// monitored returns the text of all monitoring pages that may mention accounts or clients.
func (g *gate) monitored(account string) string {
	g.t.Helper()
	var all strings.Builder
	for _, page := range []string{
		"varz", "connz?auth=1&state=any&subs=detail", "accountz", "accountz?acc=" + account, "accstatz?unused=1", "subsz?subs=1", "jsz?accounts=1&config=1", "healthz",
	} {
		res, err := virtualtest.HTTPClient(g.t).Get("http://" + g.MonitorAddr().String() + "/" + page)
		if err != nil {
			g.t.Fatal(err)
		}
		text, err := io.ReadAll(res.Body)
		if err = errors.Join(err, res.Body.Close()); err != nil {
			g.t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}

// Unauthorized clients are refused, and no secret appears in the log, in monitoring or in an error.
func TestNobodyElseComesIn(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o, other := operatortest.NewOperator(t), operatortest.NewOperator(t)
		system, a, b := o.SystemAccount(), o.Account("A"), o.Account("B")
		key, strangers := a.SigningKey(nil), other.Account("C")
		revoked := a.User("revoked")
		a.Claims.Revoke(revoked.Public)
		g := openGate(t, o.Config(system, a, b, strangers))
		now := time.Now()
		edited := func(edit func(*jwt.UserClaims)) *operatortest.User { return a.User("joe", edit) }
		good, bearer := a.User("joe"), edited(func(c *jwt.UserClaims) { c.BearerToken = true })
		for _, u := range []*operatortest.User{good, bearer, a.UserOf(key, "signed")} {
			if _, err := g.enter(servertest.UserOption(u)); err != nil {
				t.Errorf("a user who has every right: %v", err)
			}
		}
		secrets := []string{good.Seed, bearer.Token, revoked.Token}
		var said []string
		for name, u := range map[string]*operatortest.User{
			"expired":               edited(func(c *jwt.UserClaims) { c.Expires = now.Add(-time.Minute).Unix() }),
			"not valid yet":         edited(func(c *jwt.UserClaims) { c.NotBefore = now.Add(time.Hour).Unix() }),
			"signed by account B":   a.UserOf(b.Key, "joe"),
			"revoked":               revoked,
			"of another network":    edited(func(c *jwt.UserClaims) { c.Src.Add("192.0.2.0/24") }),
			"for websockets":        edited(func(c *jwt.UserClaims) { c.AllowedConnectionTypes.Add(jwt.ConnectionTypeWebsocket) }),
			"of another operator":   strangers.User("joe"),
			"of another time":       edited(func(c *jwt.UserClaims) { c.Times = []jwt.TimeRange{otherHour(now)} }),
			"with another's key":    {Key: revoked.Key, Token: good.Token, Seed: revoked.Seed},
			"of an unknown account": o.Account("D").User("joe"),
		} {
			secrets = append(secrets, u.Token, u.Seed)
			_, err := g.enter(servertest.UserOption(u))
			if !errors.Is(err, nats.ErrAuthorization) {
				t.Errorf("%s: %v", name, err)
			} else {
				said = append(said, err.Error())
			}
		}
		unsigned := nats.UserJWT(func() (string, error) { return good.Token, nil }, func([]byte) ([]byte, error) { return nil, nil })
		for name, login := range map[string]nats.Option{
			"without a signature": unsigned, "with a password": nats.UserInfo("joe", "Pa55word"), "with a token": nats.Token("T0ken"), "with nothing": nats.Name("x"),
		} {
			if _, err := g.enter(login); !errors.Is(err, nats.ErrAuthorization) {
				t.Errorf("%s: %v", name, err)
			}
		}
		stranger := tlstest.NewCA(t, "CA").Client(t, "client")
		for name, c := range map[string]*tls.Config{
			"a certificate of another authority": {RootCAs: g.ca.Pool, Certificates: []tls.Certificate{stranger.Certificate}},
			"no certificate":                     {RootCAs: g.ca.Pool},
		} {
			if _, err := g.enter(servertest.UserOption(good), nats.Secure(c)); err == nil {
				t.Errorf("a client comes in with %s", name)
			}
		}
		if answer := g.withoutTLS(good); strings.Contains(answer, "PONG") {
			t.Errorf("a client without TLS gets %q", answer)
		}

		admin, err := g.enter(servertest.UserOption(system.User("admin")))
		if err != nil {
			t.Fatal(err)
		}
		a.Claims.Description = "new"
		pushed := a.Token()
		servertest.Ask(t, admin, "$SYS.REQ.ACCOUNT."+a.Public+".CLAIMS.UPDATE", pushed, "data", "code")
		servertest.Ask(t, admin, "$SYS.REQ.ACCOUNT."+a.Public+".CLAIMS.UPDATE", pushed[:len(pushed)-3], "data", "code")
		secrets = append(secrets, "Pa55word", "T0ken")
		pages := g.monitored(a.Public)
		// Monitoring may show tokens that are not enough for a login by themselves, as nats-server
		// does.
		for _, secret := range append(secrets, good.Token, pushed) {
			shown := secret == good.Token || secret == pushed
			// Search for the claims part of a token, because even that part must not leak.
			if parts := strings.Split(secret, "."); len(parts) == 3 {
				secret = parts[1]
			}
			for where, text := range map[string]string{"the log": g.log.text(), "monitoring": pages, "an error": strings.Join(said, "\n")} {
				if i := strings.Index(text, secret); i >= 0 && !(shown && where == "monitoring") {
					t.Errorf("a secret shows in %s: %s", where, text[max(0, i-200):i+10])
				}
			}
		}
	})
}

// otherHour is a range of time that begins in an hour.
func otherHour(now time.Time) jwt.TimeRange {
	return jwt.TimeRange{Start: now.Add(time.Hour).Format(time.TimeOnly), End: now.Add(2 * time.Hour).Format(time.TimeOnly)}
}
