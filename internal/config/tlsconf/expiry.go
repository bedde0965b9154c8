package tlsconf

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/config"
)

// Certificate is a certificate that a configuration uses, or a certificate authority that it
// trusts.
type Certificate struct {
	Uses    []string // the parts of the configuration: client, cluster, …
	File    string
	Subject string
	CA      bool
	// Spare means that the authority's end need not break anything: its file has one that lasts
	// longer, and no certificate of this server outlives it as its issuer.
	Spare bool
	From  time.Time
	Until time.Time
}

// CertificateKey identifies a certificate.
type CertificateKey struct {
	File, Subject string
	Until         int64
}

// Key returns the certificate's key.
func (c *Certificate) Key() CertificateKey { return CertificateKey{c.File, c.Subject, c.Until.Unix()} }

// Stage is how soon a certificate needs attention.
type Stage int

// The stages.
const (
	Fine Stage = iota
	EndsSoon
	EndsVerySoon
	Ended   // a spare authority has expired
	Invalid // the certificate has expired, or is not valid yet
)

const (
	dayLength = 24 * time.Hour
	soon      = 30 * dayLength
	verySoon  = 7 * dayLength
)

// Stage returns the certificate's stage at the time now. A certificate is Fine until the last
// quarter of its lifetime, because tools such as certbot renew it when a third or a half is left.
func (c *Certificate) Stage(now time.Time) Stage {
	quarter := c.Until.Sub(c.From) / 4
	switch left := c.Until.Sub(now); {
	case left <= 0 && c.Spare:
		return Ended
	case left <= 0 || now.Before(c.From):
		return Invalid
	case left <= min(verySoon, quarter):
		return EndsVerySoon
	case left <= min(soon, quarter):
		return EndsSoon
	}
	return Fine
}

// Warning describes a problem of the certificate for operators; empty if there is none.
func (c *Certificate) Warning(now time.Time) string {
	what := "certificate"
	if c.CA {
		what = "CA certificate"
	}
	what = fmt.Sprintf("TLS %s %s in %s (used for %s)", what, c.Subject, cmp.Or(c.File, "the certificate store"), strings.Join(c.Uses, ", "))
	left := c.Until.Sub(now)
	switch {
	case c.Stage(now) == Fine:
		return ""
	case now.Before(c.From):
		return fmt.Sprintf("%s is not valid before %s: check the clock, or replace the file and reload", what, c.From.UTC().Format(time.DateTime))
	case left <= 0 && c.Spare:
		return fmt.Sprintf("%s expired on %s: peers that it has signed are refused. Replace the file and reload", what, day(c.Until))
	case left <= 0:
		return fmt.Sprintf("%s expired on %s: connections fail. Replace the file and reload", what, day(c.Until))
	case left < time.Hour:
		return what + " expires within an hour. Replace the file and reload"
	case left < 2*dayLength:
		return fmt.Sprintf("%s expires in %s, on %s. Replace the file and reload", what, base.Counted(int(left/time.Hour), "hour"), day(c.Until))
	}
	return fmt.Sprintf("%s expires in %d days, on %s. Replace the file and reload", what, int(left/dayLength), day(c.Until))
}

// ownAuthorities is the most authorities that an operator's own CA file is expected to have. A
// larger file is a public bundle, in which single authorities expire all the time.
const ownAuthorities = 10

// Certificates lists the certificates of a configuration, each once for all of its uses.
func Certificates(cfg *config.Config) []*Certificate {
	var all certificates
	all.add("client", cfg.TLS)
	if cfg.HTTPSPort != 0 && cfg.TLS != nil {
		all.add("monitoring", &config.TLS{Certificates: cfg.TLS.Certificates})
	}
	all.add("cluster", cfg.Cluster.TLS)
	all.add("gateway", cfg.Gateway.TLS)
	for _, r := range cfg.Gateway.Remotes {
		all.add("gateway remote", r.TLS)
	}
	all.add("leafnodes", cfg.LeafNodes.TLS)
	for _, r := range cfg.LeafNodes.Remotes {
		if !r.Disabled {
			all.add("leafnode remote", r.TLS)
		}
	}
	all.add("websocket", cfg.WebSocket.TLS)
	all.add("mqtt", cfg.MQTT.TLS)
	all.add("resolver", cfg.Resolver.TLS)
	return all
}

type certificates []*Certificate

func (all *certificates) add(use string, block *config.TLS) {
	if block == nil {
		return
	}
	for _, c := range block.Certificates {
		var first, last *x509.Certificate // in the chain, the first to expire and the last to begin
		for _, raw := range c.Certificate.Certificate {
			cert, err := x509.ParseCertificate(raw)
			if err != nil {
				continue
			}
			if first == nil || cert.NotAfter.Before(first.NotAfter) {
				first = cert
			}
			if last == nil || cert.NotBefore.After(last.NotBefore) {
				last = cert
			}
		}
		if first == nil {
			continue
		}
		all.addOne(use, c.CertFile, first, false, false)
		if last.NotBefore.After(first.NotBefore) {
			all.addOne(use, c.CertFile, last, false, false)
		}
	}
	all.addAuthorities(use, block)
}

// addAuthorities adds the authorities in a block's file that no other one there has replaced.
func (all *certificates) addAuthorities(use string, block *config.TLS) {
	inFile := block.ListedCAs()
	if len(inFile) == 0 {
		return
	}
	last := slices.MaxFunc(inFile, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	authorities := make(map[string]*x509.Certificate) // a renewed authority replaces the old one
	for _, ca := range inFile {
		if isRotated(ca, inFile) && !block.Outlives(ca) {
			continue
		}
		if other := authorities[subject(ca)]; other == nil || other.NotAfter.Before(ca.NotAfter) {
			authorities[subject(ca)] = ca
		}
	}
	if len(authorities) > ownAuthorities {
		authorities = map[string]*x509.Certificate{"": last}
	}
	for _, name := range slices.Sorted(maps.Keys(authorities)) {
		ca := authorities[name]
		isSpare := ca.NotAfter.Before(last.NotAfter) && !block.Outlives(ca)
		all.addOne(use, block.CAFile, ca, true, isSpare)
	}
}

// isRotated reports whether a tool has replaced an authority with a later one. Tools such as SPIRE
// give each another name, so the sign is a lifetime that no operator would renew by hand.
func isRotated(ca *x509.Certificate, inFile []*x509.Certificate) bool {
	isLater := func(next *x509.Certificate) bool {
		return next.NotBefore.After(ca.NotBefore) && next.NotAfter.After(ca.NotAfter)
	}
	return ca.NotAfter.Sub(ca.NotBefore) <= soon && slices.ContainsFunc(inFile, isLater)
}

func (all *certificates) addOne(use, file string, cert *x509.Certificate, ca, isSpare bool) {
	name := subject(cert)
	at := slices.IndexFunc(*all, func(c *Certificate) bool {
		return c.File == file && c.Subject == name && c.CA == ca && c.Until.Equal(cert.NotAfter)
	})
	if at < 0 {
		*all = append(*all, &Certificate{File: file, Subject: name, CA: ca, Spare: true, From: cert.NotBefore, Until: cert.NotAfter})
		at = len(*all) - 1
	}
	c := (*all)[at]
	c.Spare = c.Spare && isSpare // in every use
	if !slices.Contains(c.Uses, use) {
		c.Uses = append(c.Uses, use)
	}
}
