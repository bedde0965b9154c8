package tlsconf

import (
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/config"
	"weir/internal/config/tlsconf/tlstest"
)

func until(t *testing.T, ca *tlstest.CA, name string, from, end time.Time) config.Certificate {
	c := ca.Issue(t, func(c *x509.Certificate) {
		c.Subject.CommonName, c.NotBefore, c.NotAfter = name, from, end
		c.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1)}
	})
	return config.Certificate{CertFile: name + ".pem", Certificate: c.Certificate}
}

func TestWarningsOfCertificates(t *testing.T) {
	ca, now := tlstest.NewCA(t, "ca"), time.Now()
	const day = 24 * time.Hour
	for _, c := range []struct {
		from, until time.Duration
		stage       Stage
		want        string
	}{
		{-300 * day, 31 * day, Fine, ""},
		{-300 * day, 29*day + time.Hour, EndsSoon, "expires in 29 days"},
		{-300 * day, 6*day + time.Hour, EndsVerySoon, "expires in 6 days"},
		{-time.Minute, 6 * day, Fine, ""},
		{-4 * day, 2 * day, Fine, ""},
		{-5 * day, day + time.Minute, EndsVerySoon, "expires in 24 hours"},
		{-43 * day, 21 * day, Fine, ""},
		{-49 * day, 15*day + time.Hour, EndsSoon, "expires in 15 days"},
		{-day, 5*time.Hour + time.Minute, EndsVerySoon, "expires in 5 hours"},
		{-day, time.Minute, EndsVerySoon, "expires within an hour"},
		{-2 * day, -day, Invalid, "expired on"},
		{day, 90 * day, Invalid, "is not valid before"},
	} {
		block := &config.TLS{Certificates: []config.Certificate{until(t, ca, "n1", now.Add(c.from), now.Add(c.until))}}
		cfg := &config.Config{TLS: block}
		cfg.Cluster.TLS = block
		all := Certificates(cfg)
		if len(all) != 1 || !slices.Equal(all[0].Uses, []string{"client", "cluster"}) {
			t.Fatalf("%+v", all)
		}
		got := all[0].Warning(now)
		if all[0].Stage(now) != c.stage || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: stage %d, %q", c, all[0].Stage(now), got)
		}
		if got != "" && !strings.Contains(got, "CN=n1 in n1.pem (used for client, cluster)") {
			t.Errorf("%q lacks the certificate", got)
		}
	}
}

// A chain may hold a certificate that is not valid yet and one that ends before it.
func TestChainThatIsNotValidYet(t *testing.T) {
	ca, now := tlstest.NewCA(t, "ca"), time.Now()
	chain := until(t, ca, "n1", now.Add(time.Hour), now.Add(1000*time.Hour))
	authority := until(t, ca, "intermediate", now.Add(-time.Hour), now.Add(999*time.Hour))
	chain.Certificate.Certificate = append(chain.Certificate.Certificate, authority.Certificate.Certificate...)
	all := Certificates(&config.Config{TLS: &config.TLS{Certificates: []config.Certificate{chain}}})
	if !slices.ContainsFunc(all, func(c *Certificate) bool { return c.Subject == "CN=n1" && c.Stage(now) == Invalid }) {
		t.Errorf("no warning: %+v", all)
	}
}

// A renewed CA replaces the earlier CA of the same name in a file. Of a large bundle of public CAs,
// only the CA that expires last is reported.
func TestEndOfAuthorities(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	make := func(name string, days int) *x509.Certificate {
		return tlstest.NewCA(t, "root").Issue(t, func(c *x509.Certificate) {
			c.Subject.CommonName = name
			c.NotBefore, c.NotAfter = now.Add(-time.Hour), now.Add(time.Duration(days)*24*time.Hour)
		}).Leaf
	}
	list := func(cas ...*x509.Certificate) (names []string) {
		cfg := &config.Config{}
		cfg.LeafNodes.Remotes = []config.LeafRemote{{TLS: &config.TLS{CAFile: "ca.pem", CAs: cas}}, {TLS: &config.TLS{CAs: cas}, Disabled: true}}
		for _, c := range Certificates(cfg) {
			names = append(names, fmt.Sprintf("%s %s %d", c.Uses[0], c.Subject, int(c.Until.Sub(now).Hours()/24)))
		}
		return names
	}
	if got, want := list(make("a", 1), make("a", 50), make("b", 2)), []string{"leafnode remote CN=a 50", "leafnode remote CN=b 2"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	var public []*x509.Certificate
	for i := range ownAuthorities + 1 {
		public = append(public, make(fmt.Sprint("public", i), i))
	}
	if got, want := list(public...), []string{"leafnode remote CN=public10 10"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// Both sides of a failed handshake name the certificate that caused it, even if the other side
// refused it. They also name its issuer, which shows whether an intermediate certificate is
// missing.
func TestBothSidesNameTheCertificate(t *testing.T) {
	ca, now := tlstest.NewCA(t, "ca"), time.Now()
	good := until(t, ca, "good", now.Add(-time.Hour), now.Add(time.Hour))
	expired := until(t, ca, "expired", now.Add(-200*time.Hour), now.Add(-100*time.Hour))
	early := until(t, ca, "early", now.Add(100*time.Hour), now.Add(200*time.Hour))
	for _, c := range []struct {
		name           string
		server, client config.Certificate
		bad            config.Certificate
	}{
		{"the server's expired", expired, good, expired}, {"the client's expired", good, expired, expired},
		{"the server's early", early, good, early}, {"the client's early", good, early, early},
	} {
		endpoint := func(cert config.Certificate) *Endpoint {
			return New(&config.TLS{Certificates: []config.Certificate{cert}, CAs: []*x509.Certificate{ca.Cert}, Verify: true})
		}
		server, client := endpoint(c.server), endpoint(c.client).Client("127.0.0.1")
		_, _, serverErr, clientErr := shake(t, server.Server(), client)
		for side, err := range map[string]error{"server": Blame(serverErr, server.Server(), nil), "client": Blame(clientErr, client, nil)} {
			want := fmt.Sprintf(", issued by CN=ca, valid from %s to %s", c.bad.Leaf.NotBefore.UTC().Format(time.DateOnly), c.bad.Leaf.NotAfter.UTC().Format(time.DateOnly))
			if err == nil || !strings.Contains(err.Error(), subject(c.bad.Leaf)) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s certificate, %s: %v", c.name, side, err)
			}
		}
	}
}
