package config

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

// Sides says on which sides of a connection a tls block shows its certificate, and to whom.
type Sides struct {
	Accepts, Dials bool
	// ServesClients means that the peers may be clients, and not only servers.
	ServesClients bool
}

// Renewal reads the block's files again, and returns the block with all that may be taken from
// them. failed says why something was not taken. Renewal is stricter than a reload, because no
// operator has said that the files are ready: it removes no authority, and a certificate must be
// good for what the old one was good for.
func (t *TLS) Renewal(now time.Time, sides Sides) (_ *TLS, failed error) {
	next := *t
	next.Certificates = slices.Clone(t.Certificates)
	if canReadAgain(t.CAFile) {
		failed = next.takeAuthorities(now)
	}
	for i := range t.Certificates {
		old := &t.Certificates[i]
		if !canReadAgain(old.CertFile) || !canReadAgain(old.KeyFile) {
			continue
		}
		renewed, err := old.readAgain(now)
		if err == nil && !renewed.Equal(old) {
			next.Certificates[i] = *renewed
			err = cmp.Or(next.checkIssuers(old, renewed, t.CAs, sides, now), next.checkUsages(old, sides))
		}
		if err != nil {
			next.Certificates[i], failed = *old, cmp.Or(failed, err)
		}
	}
	return &next, failed
}

// takeAuthorities adds the authorities that the block's file has gained. An authority that has left
// the file stays until it expires, so the list does not grow for ever.
func (t *TLS) takeAuthorities(now time.Time) error {
	inFile, err := LoadCAs(t.CAFile)
	if err != nil {
		return fmt.Errorf("ca_file %s: %w", t.CAFile, err)
	}
	var all, left []*x509.Certificate
	for _, ca := range t.CAs {
		switch {
		case slices.ContainsFunc(inFile, ca.Equal):
			all = append(all, ca)
		case !now.After(ca.NotAfter):
			all, left = append(all, ca), append(left, ca)
		}
	}
	for _, ca := range inFile {
		if !slices.ContainsFunc(all, ca.Equal) {
			all = append(all, ca)
		}
	}
	t.CAs, t.leftFile = all, left
	return nil
}

// ListedCAs returns the trusted authorities without those that have left their file.
func (t *TLS) ListedCAs() []*x509.Certificate {
	return slices.DeleteFunc(slices.Clone(t.CAs), func(ca *x509.Certificate) bool { return slices.ContainsFunc(t.leftFile, ca.Equal) })
}

// Outlives reports whether an authority has signed a certificate of the block, or one of its
// issuers, and expires before that certificate.
func (t *TLS) Outlives(ca *x509.Certificate) bool {
	return slices.ContainsFunc(t.Certificates, func(c Certificate) bool {
		chain := c.issuers()
		return len(chain) > 0 && chain[0].NotAfter.After(ca.NotAfter) && isSigned(chain, []*x509.Certificate{ca})
	})
}

// readAgain returns the certificate that the files have now. A new one must be whole and valid.
func (c *Certificate) readAgain(now time.Time) (*Certificate, error) {
	chain, err := readPEM(c.CertFile, certificateBlock)
	if err != nil {
		return nil, err
	}
	key, err := readPEM(c.KeyFile, keyBlock)
	if err != nil {
		return nil, err
	}
	next := &Certificate{CertFile: c.CertFile, KeyFile: c.KeyFile}
	next.Certificate, err = keyPair(chain, key)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s and %s: %w", c.CertFile, c.KeyFile, err)
	case c.Equal(next):
		return c, nil
	case endsWithinBlock(chain):
		return nil, fmt.Errorf("%s is incomplete or damaged", c.CertFile)
	}
	old := c.chain()
	for _, link := range next.chain() { // some authorities keep sending an expired cross-signature
		if (now.Before(link.NotBefore) || now.After(link.NotAfter)) && !slices.ContainsFunc(old, link.Equal) {
			return nil, fmt.Errorf("%q in %s is valid only from %s to %s", link.Subject, c.CertFile,
				link.NotBefore.UTC().Format(time.DateTime), link.NotAfter.UTC().Format(time.DateTime))
		}
	}
	return next, nil
}

// checkIssuers refuses a renewed certificate that peers could not trace to an authority. The server
// does not know which authorities they trust. If the block verifies peers, they probably trust the
// block's own, which were oldCAs before. Otherwise only a lost intermediate is certain to fail.
func (t *TLS) checkIssuers(old, renewed *Certificate, oldCAs []*x509.Certificate, sides Sides, now time.Time) error {
	was, is := old.issuers(), renewed.issuers()
	anchors, top := t.anchors(sides), is[len(is)-1]

	// The name of an issuer does not say whether it is a root. It is an intermediate if the old
	// file had it as one. It probably is one if the certificate has only a stale issuer below it.
	// Only the certificate's own issuer counts: a higher one may be a root that was cross-signed.
	wasSent := slices.ContainsFunc(was[1:], func(c *x509.Certificate) bool { return !isRoot(c) && bytes.Equal(c.RawSubject, top.RawIssuer) })
	hadIntermediate := len(was) > 1 && !isRoot(was[1])
	hasStaleIssuer := hadIntermediate && len(renewed.chain()) > 1 && !bytes.Equal(top.RawIssuer, was[len(was)-1].RawIssuer)
	isLost := len(is) == 1 && (wasSent || hasStaleIssuer)
	isTraceable := isRoot(top) || isSigned(is, anchors)
	hasLeftAuthorities := isSigned(was, oldCAs) && !isSigned(is, t.CAs)
	switch {
	case isLost && !isTraceable && !hasSystemRoot(is, now):
		return fmt.Errorf("%s lacks the intermediate certificate %q: add it below the server's, or to ca_file if it is a root", renewed.CertFile, top.Issuer)
	case t.Asks() && hasLeftAuthorities:
		return fmt.Errorf("%s is signed by %q: add that authority to %s, or below the server's certificate if it is an intermediate",
			renewed.CertFile, top.Issuer, t.CAFile)
	}
	return nil
}

// anchors returns the block's authorities that its peers probably have, too. Servers that verify
// each other share their ca_file. Clients get no intermediate from it, and need only the root. They
// have an intermediate only if the block verifies them by that alone.
func (t *TLS) anchors(sides Sides) []*x509.Certificate {
	if sides.Dials || (t.Asks() && !sides.ServesClients) {
		return t.CAs
	}
	return slices.DeleteFunc(slices.Clone(t.CAs), func(ca *x509.Certificate) bool {
		return !isRoot(ca) && (!t.Asks() || isSigned([]*x509.Certificate{ca}, t.CAs))
	})
}

// hasSystemRoot reports whether a root of the operating system has signed a certificate of the
// chain. Some systems fetch a missing intermediate, which other clients would not do.
func hasSystemRoot(chain []*x509.Certificate, now time.Time) bool {
	return slices.ContainsFunc(chain, func(link *x509.Certificate) bool {
		paths, err := link.Verify(x509.VerifyOptions{CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
		return err == nil && slices.ContainsFunc(paths, func(path []*x509.Certificate) bool { return len(path) <= 2 })
	})
}

// checkUsages refuses to replace old if the block then lacks a usage that it had and needs.
func (t *TLS) checkUsages(old *Certificate, sides Sides) error {
	lost := func(usage x509.ExtKeyUsage) bool { return old.allows(usage) && !t.allows(usage) }
	const text = "%s lacks the extended key usage %s, which the server needs to %s: have it issued with that usage"
	switch {
	case sides.Accepts && lost(x509.ExtKeyUsageServerAuth):
		return fmt.Errorf(text, old.CertFile, "serverAuth", "accept connections")
	case sides.Dials && lost(x509.ExtKeyUsageClientAuth):
		return fmt.Errorf(text, old.CertFile, "clientAuth", "connect to other servers")
	}
	return nil
}

// allows reports whether a certificate of the block has an extended key usage.
func (t *TLS) allows(usage x509.ExtKeyUsage) bool {
	return slices.ContainsFunc(t.Certificates, func(c Certificate) bool { return c.allows(usage) })
}

// allows reports whether the certificate and its issuers have a usage. One that lists none has all.
func (c *Certificate) allows(usage x509.ExtKeyUsage) bool {
	return !slices.ContainsFunc(c.issuers(), func(link *x509.Certificate) bool {
		isLimited := len(link.ExtKeyUsage)+len(link.UnknownExtKeyUsage) > 0 && !slices.Contains(link.ExtKeyUsage, x509.ExtKeyUsageAny)
		return isLimited && !slices.Contains(link.ExtKeyUsage, usage)
	})
}

// DroppedNames returns the host names and addresses of the certificate that next is not valid for.
func (c *Certificate) DroppedNames(next *Certificate) []string {
	names := slices.Clone(c.Leaf.DNSNames)
	for _, ip := range c.Leaf.IPAddresses {
		names = append(names, ip.String())
	}
	return slices.DeleteFunc(names, func(name string) bool { return next.Leaf.VerifyHostname(name) == nil })
}

// chain returns the certificate and the intermediate ones that can be parsed.
func (c *Certificate) chain() (chain []*x509.Certificate) {
	for _, raw := range c.Certificate.Certificate {
		if link, err := x509.ParseCertificate(raw); err == nil {
			chain = append(chain, link)
		}
	}
	return chain
}

// issuers returns the certificate, then its issuer, and so on as far as the chain has them. The
// chain may have any order, and certificates that signed none of the others.
func (c *Certificate) issuers() []*x509.Certificate {
	chain := c.chain()
	for n := 1; n < len(chain); n++ {
		i := slices.IndexFunc(chain[n:], func(issuer *x509.Certificate) bool { return chain[n-1].CheckSignatureFrom(issuer) == nil })
		if i < 0 {
			return chain[:n]
		}
		chain[n], chain[n+i] = chain[n+i], chain[n]
	}
	return chain
}

func isRoot(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, c.RawSubject) }

// isSigned reports whether one of the authorities has signed a certificate of the chain.
func isSigned(chain, authorities []*x509.Certificate) bool {
	return slices.ContainsFunc(chain, func(link *x509.Certificate) bool {
		return slices.ContainsFunc(authorities, func(ca *x509.Certificate) bool { return link.CheckSignatureFrom(ca) == nil })
	})
}

// endsWithinBlock reports whether a block has begun after the last whole one. crypto/tls ignores
// such a rest, and would serve a chain without its intermediate certificate.
func endsWithinBlock(text []byte) bool {
	for {
		block, rest := pem.Decode(text)
		if block == nil {
			return bytes.HasPrefix(rest, []byte("-")) || bytes.Contains(rest, []byte("-----BEGIN"))
		}
		text = rest
	}
}

// Equal reports whether two certificates have the same files and the same chain.
func (c *Certificate) Equal(other *Certificate) bool {
	return c.CertFile == other.CertFile && c.KeyFile == other.KeyFile &&
		slices.EqualFunc(c.Certificate.Certificate, other.Certificate.Certificate, slices.Equal)
}

// WithTLS returns a copy of the configuration, in which each tls block is replaced with the result
// of renew.
func (c *Config) WithTLS(renew func(*TLS, Sides) *TLS) *Config {
	next := *c
	next.Gateway.Remotes, next.LeafNodes.Remotes = slices.Clone(c.Gateway.Remotes), slices.Clone(c.LeafNodes.Remotes)
	replace := func(sides Sides, blocks ...**TLS) {
		for _, at := range blocks {
			if *at != nil {
				*at = renew(*at, sides)
			}
		}
	}
	replace(Sides{Accepts: true, ServesClients: true}, &next.TLS, &next.WebSocket.TLS, &next.MQTT.TLS)
	replace(Sides{Accepts: true}, &next.LeafNodes.TLS)
	replace(Sides{Accepts: true, Dials: true}, &next.Cluster.TLS)
	replace(Sides{Accepts: true, Dials: c.Gateway.dialsWithOwnTLS()}, &next.Gateway.TLS)
	replace(Sides{Dials: true}, &next.Resolver.TLS)
	for i := range next.Gateway.Remotes {
		replace(Sides{Dials: true}, &next.Gateway.Remotes[i].TLS)
	}
	for i := range next.LeafNodes.Remotes {
		if r := &next.LeafNodes.Remotes[i]; !r.Disabled {
			replace(Sides{Dials: true}, &r.TLS)
		}
	}
	return &next
}

// dialsWithOwnTLS reports whether the gateway's tls block is also for outgoing connections. It is
// not if each remote has its own.
func (g *Gateway) dialsWithOwnTLS() bool {
	return len(g.Remotes) == 0 || slices.ContainsFunc(g.Remotes, func(r GatewayRemote) bool { return r.TLS == nil })
}
