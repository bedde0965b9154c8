package server_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// watchedFiles is a server whose certificate and key are in files that the test replaces.
type watchedFiles struct {
	*servertest.Reloaded
	ca        *tlstest.CA
	cert, key string
	text      string
}

func startWatchingFiles(t *testing.T, watch bool) *watchedFiles {
	dir := t.TempDir()
	w := &watchedFiles{ca: tlstest.NewCA(t, "ca"), cert: filepath.Join(dir, "tls.crt"), key: filepath.Join(dir, "tls.key")}
	chain, key := w.issue(t, "first", 0)
	w.put(t, w.cert, chain)
	w.put(t, w.key, key)
	w.text = fmt.Sprintf("watch_certificates: %v, http: \"127.0.0.1:-1\"\ntls { cert_file: %q, key_file: %q, handshake_first: true }\n", watch, w.cert, w.key)
	w.Reloaded = servertest.StartReloaded(t, w.text)
	return w
}

// issue returns a chain of two certificates and its key. The first is valid after a delay.
func (w *watchedFiles) issue(t *testing.T, name string, delay time.Duration) (chain, key []byte) {
	c := w.ca.Issue(t, func(c *x509.Certificate) { c.Subject.CommonName, c.NotBefore = name, time.Now().Add(delay) })
	read := func(file string) []byte {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	return slices.Concat(read(c.CertFile), read(w.ca.File)), read(c.KeyFile)
}

func (w *watchedFiles) put(t *testing.T, file string, data []byte) {
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// after checks the certificate that a client gets after a while, and whether there is a problem.
func (w *watchedFiles) after(wait time.Duration, name string, problem bool) {
	w.T.Helper()
	time.Sleep(wait)
	client, _, _ := w.Addrs()
	c, err := virtualtest.DialTLS(w.T, client.String(), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		w.T.Fatal(err)
	}
	defer c.Close()
	if chain := c.ConnectionState().PeerCertificates; len(chain) != 2 || chain[0].Subject.CommonName != name {
		w.T.Errorf("a chain of %d for %s, want %s", len(chain), chain[0].Subject, name)
	}
	found := servertest.Total(servertest.Scrape(w.T, w.Server, "")["weir_problem"], "kind", "reload_failed")
	if (found > 0) != problem {
		w.T.Errorf("%v problems, want one: %v\n%s", found, problem, w.Log.All())
	}
}

func TestRenewedCertificateIsTakenFromItsFiles(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startWatchingFiles(t, true)
		w.Write(w.text + "max_payload: 1234")
		chain, key := w.issue(t, "second", 0)
		w.put(t, w.cert, chain)
		w.after(35*time.Second, "first", false) // with the old key
		w.after(time.Minute, "first", true)
		w.put(t, w.key, key)
		w.put(t, w.cert, chain[:len(chain)-100])
		w.after(time.Minute, "first", true)
		w.put(t, w.cert, chain[:strings.LastIndex(string(chain), "-----BEGIN")])
		w.after(10*time.Second, "first", false) // one look at a chain that only seems complete
		w.put(t, w.cert, chain)
		w.after(20*time.Second, "second", false)

		chain, key = w.issue(t, "third", 5*time.Minute)
		w.put(t, w.cert, chain)
		w.put(t, w.key, key)
		w.after(4*time.Minute, "second", true)
		w.after(2*time.Minute, "third", false)
		if n := w.Log.Count("Loaded the renewed TLS certificate"); n != 2 {
			t.Errorf("%d renewals: %s", n, w.Log.All())
		}
		w.MustChange(w.text + "max_payload: 1234")
		if !w.Log.Has("Reloaded: max_payload") {
			t.Error("a renewal has applied another change")
		}
	})
}

func TestRenewalThatPeersWouldRefuse(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startWatchingFiles(t, true)
		w.MustChange(strings.Replace(w.text, "handshake_first", fmt.Sprintf("ca_file: %q, verify: true, handshake_first", w.ca.File), 1))
		expired, err := os.ReadFile(w.ca.Issue(t, func(c *x509.Certificate) { c.NotAfter = time.Now() }).CertFile)
		if err != nil {
			t.Fatal(err)
		}
		chain, key := w.issue(t, "with an expired intermediate", 0)
		w.put(t, w.cert, append(chain, expired...))
		w.put(t, w.key, key)
		w.after(2*time.Minute, "first", true)

		w.ca = tlstest.NewCA(t, "another")
		chain, key = w.issue(t, "of another authority", 0)
		w.put(t, w.cert, chain)
		w.put(t, w.key, key)
		w.after(2*time.Minute, "first", true)
	})
}

// ca_file may be certbot's chain.pem, whose authority changes from one renewal to the next.
func TestRenewalByAnotherAuthorityWithoutVerify(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startWatchingFiles(t, true)
		w.MustChange(strings.Replace(w.text, "handshake_first", fmt.Sprintf("ca_file: %q, handshake_first", w.ca.File), 1))
		w.ca = tlstest.NewCA(t, "another")
		chain, key := w.issue(t, "second", 0)
		w.put(t, w.cert, chain)
		w.put(t, w.key, key)
		w.after(time.Minute, "second", false)
	})
}

func TestWatchingCanBeTurnedOff(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startWatchingFiles(t, false)
		renew := func(name string) {
			chain, key := w.issue(t, name, 0)
			w.put(t, w.cert, chain)
			w.put(t, w.key, key)
		}
		renew("second")
		w.after(time.Minute, "first", false)
		w.MustChange(strings.Replace(w.text, "false", "true", 1))
		renew("third")
		w.after(time.Minute, "third", false)
		w.MustChange(w.text)
		renew("fourth")
		w.after(time.Minute, "third", false)
	})
}
