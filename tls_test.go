package weir_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"weir"
	"weir/internal/config/tlsconf"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
)

// authority signs the certificates of a test.
type authority struct {
	*tlstest.CA
	t *testing.T
}

func newAuthority(t *testing.T) authority { return authority{tlstest.NewCA(t, "test"), t} }

func (a authority) server() *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{a.Server(a.t).Certificate}}
}

func (a authority) verifying() *tls.Config {
	c := a.server()
	c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, a.Pool
	return c
}

// client trusts the authority, and shows the certificates.
func (a authority) client(certs ...*tlstest.Cert) *tls.Config {
	c := &tls.Config{RootCAs: a.Pool, ServerName: "localhost", ClientSessionCache: tls.NewLRUClientSessionCache(1)}
	for _, cert := range certs {
		c.Certificates = append(c.Certificates, cert.Certificate)
	}
	return c
}

// admits reports whether a client with such settings gets in.
func (e *embedded) admits(c *tls.Config, opts ...nats.Option) bool {
	_, err := e.dial(append(opts, nats.Secure(c))...)
	return err == nil
}

// Each way in which a program can refuse clients holds for the client port and for HTTPS, before
// and after a reload, and keeps the console closed over plain HTTP.
func TestTLSConfigDecidesWhoGetsIn(t *testing.T) {
	onlyAnna := func(cert *x509.Certificate) error {
		if cert.Subject.CommonName != "anna" {
			return errors.New("not anna")
		}
		return nil
	}
	for name, settings := range map[string]func(authority) *tls.Config{
		"ClientCAs": authority.verifying,
		"VerifyPeerCertificate": func(a authority) *tls.Config {
			c := a.server()
			c.ClientAuth = tls.RequireAnyClientCert
			c.VerifyPeerCertificate = func(raw [][]byte, _ [][]*x509.Certificate) error {
				cert, _ := x509.ParseCertificate(raw[0])
				return onlyAnna(cert)
			}
			return c
		},
		"VerifyConnection": func(a authority) *tls.Config {
			c := a.server()
			c.ClientAuth = tls.RequestClientCert
			c.VerifyConnection = func(cs tls.ConnectionState) error { return onlyAnna(append(cs.PeerCertificates, a.Cert)[0]) }
			return c
		},
		"GetConfigForClient": func(a authority) *tls.Config {
			c := a.verifying()
			return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return c, nil }}
		},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			a := newAuthority(t)
			anna, stranger := a.Client(t, "anna"), tlstest.NewCA(t, "test").Client(t, "stranger")
			e := start(t, weir.Options{Config: "https: 8222, console: true", Host: "127.0.0.1", TLSConfig: settings(a)})
			for range 2 {
				for who, c := range map[string]*tls.Config{"anna": a.client(anna), "a stranger": a.client(stranger), "nobody": a.client()} {
					if client, browser := e.admits(c), opensConsole(t, "https://127.0.0.1:8222", c); client != (who == "anna") || browser != client {
						t.Errorf("%s gets in: %v, and into the console: %v", who, client, browser)
					}
				}
				if err := e.Reload(); err != nil {
					t.Fatal(err)
				}
			}
			if changes := e.log.with("Reloaded: "); len(changes) > 0 || e.ClientURL() != "tls://127.0.0.1:4222" {
				t.Errorf("the reloads changed %q, and the URL is %s", changes, e.ClientURL())
			}
			start(t, weir.Options{Config: "http: 8223, console: true", Host: "127.0.0.1", Port: -1, TLSConfig: settings(a)})
			if opensConsole(t, "http://127.0.0.1:8223", nil) {
				t.Error("the console is open over plain HTTP")
			}
		})
	}
}

// opensConsole reports whether a browser can log in to the console without a password.
func opensConsole(t *testing.T, url string, c *tls.Config) bool {
	client := virtualtest.HTTPClient(t)
	client.Transport.(*http.Transport).TLSClientConfig = c.Clone()
	request, _ := http.NewRequest("POST", url+"/console/api/login", strings.NewReader("{}"))
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Origin", url)
	answer, err := client.Do(request)
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	_, _ = io.Copy(io.Discard, answer.Body)
	return answer.StatusCode == http.StatusOK
}

func TestTLSConfigRenewsCertificate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var present atomic.Pointer[tls.Certificate]
		e := start(t, weir.Options{TLSConfig: &tls.Config{
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return present.Load(), nil },
			MinVersion:     tls.VersionTLS13,
		}})
		for range 2 {
			a := newAuthority(t)
			present.Store(&a.Server(t).Certificate)
			old := a.client()
			old.MaxVersion = tls.VersionTLS12
			if !e.admits(a.client()) || e.admits(old) {
				t.Error("the certificate or the least version is not the program's")
			}
		}
	})
}

func TestTLSConfigOverBlock(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := newAuthority(t)
		anna, bert, ofFile := a.Client(t, "anna"), a.Client(t, "bert"), tlstest.NewCA(t, "file").Server(t)
		with := func(text string, c *tls.Config) *embedded {
			return start(t, weir.Options{Config: text, Port: -1, TLSConfig: c})
		}
		e := with(fmt.Sprintf("tls { cert_file: %q, key_file: %q, handshake_first: true }", ofFile.CertFile, ofFile.KeyFile), a.server())
		if !e.admits(a.client(), nats.TLSHandshakeFirst()) || e.admits(a.client()) {
			t.Error("the certificate is not the program's, or handshake_first is lost")
		}
		const mapped = `tls { verify_and_map: true }, authorization { users: [ { user: "CN=anna" } ] }`
		for _, text := range []string{mapped, fmt.Sprintf("tls { pinned_certs: [ %q ] }", tlsconf.KeyID(anna.Leaf))} {
			e = with(text, a.verifying())
			if !e.admits(a.client(anna)) || e.admits(a.client(bert)) || len(e.log.with("has no certificate")) > 0 {
				t.Errorf("%s does not hold: %q", text, e.log.with("WRN "))
			}
		}

		// These settings would trust the name in an unverified certificate.
		unverified := a.server()
		unverified.ClientAuth = tls.RequireAnyClientCert
		_, err := build(t, weir.Options{Config: mapped, TLSConfig: unverified})
		wantError(t, err, "set its ClientAuth to tls.RequireAndVerifyClientCert")
		later := a.verifying()
		later.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return unverified, nil }
		if with(mapped, later).admits(a.client(tlstest.NewCA(t, "test").Client(t, "anna"))) {
			t.Error("a stranger is anna")
		}
		public := a.verifying()
		public.ClientCAs = nil
		_, err = build(t, weir.Options{Config: fmt.Sprintf("tls { verify: true, ca_file: %q }", a.File), TLSConfig: public})
		wantError(t, err, "set its ClientCAs")
	})
}

// A client within the process may use TLS, and need not.
func TestTLSInProcess(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := newAuthority(t)
		anna, cert := a.Client(t, "anna"), a.Server(t)
		block := fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q, verify: true", cert.CertFile, cert.KeyFile, a.File)
		retrying := a.verifying() // makes the client send a second hello
		retrying.CurvePreferences = []tls.CurveID{tls.CurveP384}
		for _, c := range []struct {
			opts   weir.Options
			client []nats.Option
			scheme string
		}{
			{weir.Options{Config: block + "}"}, nil, "tls"},
			{weir.Options{Config: block + "}, allow_non_tls: true"}, nil, "nats"},
			{weir.Options{Config: block + ", handshake_first: true }"}, []nats.Option{nats.TLSHandshakeFirst()}, "tls"},
			{weir.Options{TLSConfig: retrying}, nil, "tls"},
		} {
			c.opts.Port = -1
			e := start(t, c.opts)
			_, plain := e.inProcess().TLSConnectionState()
			_, secure := e.inProcess(append(c.client, nats.Secure(a.client(anna)))...).TLSConnectionState()
			if plain == nil || secure != nil || !strings.HasPrefix(e.ClientURL(), c.scheme+"://") {
				t.Errorf("%+v: TLS without asking: %v, and with: %v; the URL is %s", c.opts, plain, secure, e.ClientURL())
			}
		}
	})
}
