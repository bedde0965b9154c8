package config

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

// Renewal reads the certificate's files again. It returns nil if they still have this certificate.
// It is stricter than a reload, because no operator has said that the files are ready: the chain
// must be complete and valid. If its block verifies peers, as that of routes does, the authorities
// that have signed the old certificate must have signed the new one.
func (c *Certificate) Renewal(now time.Time, block *TLS) (*Certificate, error) {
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
		return nil, nil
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
	if block.Asks() && isSigned(old, block.CAs) && !isSigned(next.chain(), block.CAs) {
		return nil, fmt.Errorf("%s lacks an intermediate certificate, or is from another authority. Only a reload reads ca_file again", c.CertFile)
	}
	return next, nil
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

// WithCertificates returns a copy of the configuration, in which each certificate from a file is
// replaced with the result of renew, unless that is nil.
func (c *Config) WithCertificates(renew func(*TLS, *Certificate) *Certificate) *Config {
	next := *c
	next.Gateway.Remotes, next.LeafNodes.Remotes = slices.Clone(c.Gateway.Remotes), slices.Clone(c.LeafNodes.Remotes)
	blocks := []**TLS{&next.TLS, &next.Cluster.TLS, &next.Gateway.TLS, &next.LeafNodes.TLS, &next.WebSocket.TLS, &next.MQTT.TLS, &next.Resolver.TLS}
	for i := range next.Gateway.Remotes {
		blocks = append(blocks, &next.Gateway.Remotes[i].TLS)
	}
	for i := range next.LeafNodes.Remotes {
		if r := &next.LeafNodes.Remotes[i]; !r.Disabled {
			blocks = append(blocks, &r.TLS)
		}
	}
	for _, at := range blocks {
		if *at != nil {
			*at = (*at).withCertificates(renew)
		}
	}
	return &next
}

func (t *TLS) withCertificates(renew func(*TLS, *Certificate) *Certificate) *TLS {
	next := *t
	next.Certificates = slices.Clone(t.Certificates)
	for i := range t.Certificates {
		if t.Certificates[i].CertFile == "" { // it is from a certificate store
			continue
		}
		if renewed := renew(t, &t.Certificates[i]); renewed != nil {
			next.Certificates[i] = *renewed
		}
	}
	return &next
}
