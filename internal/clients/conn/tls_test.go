package conn

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/wire"
)

// tlsServer is a server with TLS, and the authority that clients verify it with.
type tlsServer struct {
	*harness
	ca    *tlstest.CA
	block *config.TLS
	log   *traceLog
	t     *testing.T
}

func startTLS(t *testing.T, users string, edit func(*config.TLS), change func(*Config)) *tlsServer {
	t.Helper()
	ca := tlstest.NewCA(t, "ca")
	s := &tlsServer{ca: ca, block: serverBlock(t, ca), log: &traceLog{}, t: t}
	if edit != nil {
		edit(s.block)
	}
	accounts, err := config.Parse(users, "")
	if err != nil {
		t.Fatal(err)
	}
	accounts.TLS = s.block
	s.harness = startServerWithLog(t, accounts, s.log, func(c *Config) {
		c.TLS = tlsconf.New(s.block)
		if change != nil {
			change(c)
		}
	})
	return s
}

func serverBlock(t *testing.T, ca *tlstest.CA) *config.TLS {
	cert := ca.Server(t)
	return &config.TLS{
		Certificates: []config.Certificate{{CertFile: cert.CertFile, KeyFile: cert.KeyFile, Certificate: cert.Certificate}},
		CAs:          []*x509.Certificate{ca.Cert}, MinVersion: tls.VersionTLS12, Timeout: basetest.Patience,
	}
}

// config returns a client's TLS configuration with the given certificates, if any.
func (s *tlsServer) config(certs ...*tlstest.Cert) *tls.Config {
	c := &tls.Config{RootCAs: s.ca.Pool, ServerName: "localhost"}
	for _, cert := range certs {
		c.Certificates = append(c.Certificates, cert.Certificate)
	}
	return c
}

func (s *tlsServer) dial(options ...nats.Option) error {
	nc, err := virtualtest.Connect(s.t, s.url, options...)
	if err != nil {
		return err
	}
	defer nc.Close()
	return nc.Flush()
}

func (s *tlsServer) socket(t *testing.T) net.Conn {
	t.Helper()
	return virtualtest.Dial(t, s.Addr().String())
}

// infoOf reads INFO.
func infoOf(t *testing.T, nc net.Conn) wire.Info {
	t.Helper()
	buf := make([]byte, 4096)
	text := string(buf[:must[int](t)(nc.Read(buf))])
	var info wire.Info
	if err := json.Unmarshal([]byte(strings.TrimPrefix(strings.SplitN(text, "\r\n", 2)[0], "INFO ")), &info); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return info
}

// wantLastClosed waits until a connection has been closed for this reason.
func (s *tlsServer) wantLastClosed(t *testing.T, want Reason) {
	t.Helper()
	basetest.Until(t, "the connection to be closed: "+string(want), func() bool {
		closed := s.ClosedConnections()
		return len(closed) > 0 && closed[len(closed)-1].Reason == want
	})
}

func TestTLSFollowsInfo(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startTLS(t, "", nil, nil)
		if err := s.dial(nats.Secure(s.config())); err != nil {
			t.Error(err)
		}
		nc := s.socket(t)
		if info := infoOf(t, nc); !info.TLSRequired || info.TLSVerify || info.TLSAvailable {
			t.Errorf("%+v", info)
		}
		io.WriteString(nc, plainConnect)
		if text, _ := io.ReadAll(nc); len(text) > 0 && text[0] != 0x15 { // a TLS alert
			t.Errorf("a plain client reads %q", text)
		}
		s.wantLastClosed(t, ReasonTLSHandshake)
	})
}

func TestSilentClientIsClosedAfterTheTLSTimeout(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startTLS(t, "", func(b *config.TLS) { b.Timeout = 50 * time.Millisecond }, nil)
		begun := base.SystemClock.Now()
		nc := s.socket(t)
		infoOf(t, nc)
		if _, err := nc.Read(make([]byte, 1)); err == nil {
			t.Error("the client gets something")
		}
		if d := base.SystemClock.Now().Sub(begun); d < 50*time.Millisecond {
			t.Errorf("it was closed after %v", d)
		}
		s.wantLastClosed(t, ReasonTLSHandshake)
	})
}

func TestClientsWithoutAProperCertificateAreRefused(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startTLS(t, "", func(b *config.TLS) { b.Verify = true }, nil)
		if info := infoOf(t, s.socket(t)); !info.TLSVerify {
			t.Errorf("%+v", info)
		}
		if err := s.dial(nats.Secure(s.config(s.ca.Client(t, "app")))); err != nil {
			t.Error(err)
		}
		if err := s.dial(nats.Secure(s.config())); err == nil {
			t.Error("a client without a certificate connects")
		}
		if err := s.dial(nats.Secure(s.config(tlstest.NewCA(t, "other").Client(t, "app")))); err == nil {
			t.Error("a client of another authority connects")
		}
		synctest.Wait()
		if want := "TLS handshake error: tls: client didn't provide a certificate"; !s.log.has(want) {
			t.Errorf("no %q in the log", want)
		}
	})
}

func TestPlainAndEncryptedClientsShareAPort(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startTLS(t, "", nil, func(c *Config) { c.AllowNonTLS = true })
		for name, options := range map[string][]nats.Option{"plain": nil, "encrypted": {nats.Secure(s.config())}} {
			if err := s.dial(options...); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		if info := infoOf(t, s.socket(t)); info.TLSRequired || !info.TLSAvailable {
			t.Errorf("%+v", info)
		}
	})
}

// Where TLS is optional, a plain client may stay silent for longer than the TLS timeout.
func TestPlainClientMayWaitWhereTLSIsOptional(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startTLS(t, "", func(b *config.TLS) { b.Timeout = 50 * time.Millisecond }, func(c *Config) { c.AllowNonTLS = true })
		nc := greeted(t, s.socket(t))
		basetest.Until(t, "the session", func() bool { return s.snapshot()[0].attached() != nil })
		nc.expect(plainConnect+"PING\r\n", "PONG")
	})
}

// A client that disconnects without sending anything causes no TLS error in the log. Load balancers
// probe a port in this way every few seconds.
func TestClientMayLeaveWithoutAWordWhereTLSIsOptional(t *testing.T) {
	for name, fallback := range map[string]time.Duration{"INFO first": 0, "TLS first": basetest.Patience} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := startTLS(t, "", func(b *config.TLS) {
				b.HandshakeFirst, b.HandshakeFallback = fallback > 0, fallback
			}, func(c *Config) { c.AllowNonTLS = true })
			s.socket(t).Close()
			s.wantLastClosed(t, ReasonClientClosed)
			if s.log.has("TLS handshake error") {
				t.Error("the log has an error")
			}
		})
	}
}

func TestHandshakeFirst(t *testing.T) {
	for name, c := range map[string]struct {
		fallback, allowNonTLS bool
		waiting, plain        bool // whether clients that wait for INFO, and clients without TLS, connect
	}{
		"always":                          {false, false, false, false},
		"always, though TLS is optional":  {false, true, false, false},
		"or after a while":                {true, false, true, false},
		"or after a while, or not at all": {true, true, true, true},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := startTLS(t, "", func(b *config.TLS) {
				b.HandshakeFirst = true
				if c.fallback {
					// A long fallback keeps a slow client from being mistaken for a client that
					// waits for INFO.
					b.HandshakeFallback = basetest.Patience
				}
			}, func(config *Config) { config.AllowNonTLS = c.allowNonTLS })
			if err := s.dial(nats.Secure(s.config()), nats.TLSHandshakeFirst()); err != nil {
				t.Errorf("TLS first: %v", err)
			}
			impatient := *s.block
			impatient.Timeout = 100 * time.Millisecond
			if c.fallback {
				impatient.Timeout, impatient.HandshakeFallback = basetest.Patience, time.Millisecond
			}
			s.UpdateTLS(&impatient, c.allowNonTLS)
			if err := s.dial(nats.Secure(s.config())); (err == nil) != c.waiting {
				t.Errorf("waiting for INFO: %v", err)
			}
			if err := s.dial(); (err == nil) != c.plain {
				t.Errorf("plain: %v", err)
			}
		})
	}
}

func TestRateOfTLSConnectionsIsLimited(t *testing.T) {
	block := serverBlock(t, tlstest.NewCA(t, "ca"))
	block.ConnectionRateLimit = 1
	synctest.Test(t, func(t *testing.T) {
		log := &traceLog{}
		s := newServer(t, config.Default(), log, func(c *Config) { c.TLS = tlsconf.New(block) })
		connect := func() *rawClient {
			ours, theirs := net.Pipe()
			s.admit(&Listener{Handshake: s.secure}, ours)
			return greeted(t, theirs)
		}
		connect()
		for range 2 {
			connect().expect("", "-ERR 'Connection throttling is active. Please try again later.'", "EOF")
		}
		synctest.Wait()
		if closed := s.ClosedConnections(); len(closed) != 2 || closed[0].Reason != ReasonMaxConnections {
			t.Errorf("%+v", closed)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if want := "Rejected 2 connections due to TLS rate limiting"; !log.has(want) {
			t.Errorf("no %q in the log", want)
		}
		connect()
		synctest.Wait()
		if open := s.Connections(); len(open) != 2 {
			t.Errorf("%d connections", len(open))
		}
		s.Shutdown()
	})
}

func TestCertificateNamesTheUser(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const users = `authorization { users: [
		{ user: "joe@example.com" }, { user: "app.example.com", password: hush }, { user: "O=Org,CN=app" }, { user: plain, password: p }
	] }`
		s := startTLS(t, users, func(b *config.TLS) { b.Verify, b.VerifyAndMap = true, true }, nil)
		mail := s.ca.Issue(t, func(c *x509.Certificate) { c.EmailAddresses = []string{"joe@example.com"} })
		host := s.ca.Issue(t, func(c *x509.Certificate) { c.DNSNames = []string{"app.example.com"} })
		subject := s.ca.Issue(t, func(c *x509.Certificate) { c.Subject.CommonName, c.Subject.Organization = "app", []string{"Org"} })
		for _, c := range []struct {
			name    string
			cert    *tlstest.Cert
			options []nats.Option
			ok      bool
		}{
			{"a mail address", mail, nil, true},
			{"a mail address, and a name in CONNECT", mail, []nats.Option{nats.UserInfo("plain", "")}, true},
			{"a password that the user has not", mail, []nats.Option{nats.UserInfo("joe@example.com", "x")}, false},
			{"a host name without its password", host, nil, false},
			{"a host name with its password", host, []nats.Option{nats.UserInfo("", "hush")}, true},
			{"a subject", subject, nil, true},
			{"nobody", s.ca.Client(t, "app"), nil, false},
			{"nobody, with a valid password", s.ca.Client(t, "app"), []nats.Option{nats.UserInfo("plain", "p")}, false},
		} {
			if err := s.dial(append(c.options, nats.Secure(s.config(c.cert)))...); (err == nil) != c.ok {
				t.Errorf("%s: %v", c.name, err)
			}
		}
		if want := `User "plain" found in connect proto, but user required from cert`; !s.log.has(want) {
			t.Errorf("no %q in the log", want)
		}
		// The user's name alone is not enough to log in on a connection without a certificate.
		inside := greeted(t, must[net.Conn](t)(s.InProcessConn()))
		inside.expect(`CONNECT {"verbose":false,"user":"joe@example.com"}`+"\r\n", "-ERR 'Authorization Violation'")
	})
}

func TestTLSChangesWhileClientsAreConnected(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startTLS(t, "", func(b *config.TLS) { b.Verify = true }, nil)
		good, bad := s.ca.Client(t, "good"), s.ca.Client(t, "bad")
		closed := make(chan struct{})
		stays := s.connect(t, nats.Secure(s.config(good)))
		goes := s.connect(t, nats.Secure(s.config(bad)), nats.NoReconnect(), nats.ClosedHandler(func(*nats.Conn) { close(closed) }))
		next := serverBlock(t, s.ca)
		next.Verify, next.PinnedCerts = true, []string{tlsconf.KeyID(good.Leaf)}
		s.UpdateTLS(next, false)
		if err := s.registry.Update(&config.Config{TLS: next}); err != nil {
			t.Fatal(err)
		}
		s.Recheck()
		<-closed
		if err := stays.Flush(); err != nil || goes.IsConnected() {
			t.Errorf("pinned: %v", err)
		}
		if err := s.dial(nats.Secure(s.config(bad))); err == nil {
			t.Error("a client that is not pinned connects")
		}
		later := s.connect(t, nats.Secure(s.config(good)))
		if state := must[tls.ConnectionState](t)(later.TLSConnectionState()); !state.PeerCertificates[0].Equal(next.Certificates[0].Leaf) {
			t.Error("a new client gets the former certificate")
		}
		s.UpdateTLS(nil, false)
		if err := s.dial(); err != nil {
			t.Errorf("without TLS: %v", err)
		}
		if err := later.Flush(); err != nil {
			t.Errorf("an encrypted client, after TLS was turned off: %v", err)
		}
	})
}
