// Package tlstest makes certificate authorities and certificates for tests.
package tlstest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// CA is a certificate authority.
type CA struct {
	File string // in PEM
	Cert *x509.Certificate
	Key  *ecdsa.PrivateKey
	Pool *x509.CertPool // with this authority alone
}

// Cert is a certificate with its key, in memory and in PEM files.
type Cert struct {
	CertFile, KeyFile string
	tls.Certificate
}

// NewCA makes an authority that signs itself.
func NewCA(t testing.TB, name string) *CA { return newCA(t, name, nil, lifetime) }

// NewLastingCA makes an authority that is valid for the given time.
func NewLastingCA(t testing.TB, name string, lasts time.Duration) *CA {
	return newCA(t, name, nil, lasts)
}

// Intermediate makes an authority that ca signs.
func (ca *CA) Intermediate(t testing.TB, name string) *CA { return newCA(t, name, ca, lifetime) }

func newCA(t testing.TB, name string, parent *CA, lasts time.Duration) *CA {
	t.Helper()
	template := newTemplate(t)
	template.Subject = pkix.Name{CommonName: name}
	template.NotAfter = time.Now().Add(lasts)
	template.IsCA, template.BasicConstraintsValid = true, true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = nil
	made := sign(t, template, parent)
	ca := &CA{File: made.CertFile, Cert: made.Leaf, Key: made.PrivateKey.(*ecdsa.PrivateKey), Pool: x509.NewCertPool()}
	ca.Pool.AddCert(ca.Cert)
	return ca
}

// Server makes a certificate for 127.0.0.1, ::1 and localhost.
func (ca *CA) Server(t testing.TB) *Cert {
	t.Helper()
	return ca.Issue(t, func(c *x509.Certificate) {
		c.Subject.CommonName = "localhost"
		c.DNSNames = []string{"localhost"}
		c.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}
	})
}

// Client makes a certificate whose subject is CN=name.
func (ca *CA) Client(t testing.TB, name string) *Cert {
	t.Helper()
	return ca.Issue(t, func(c *x509.Certificate) { c.Subject.CommonName = name })
}

// Issue makes a certificate for either side of a connection. edit may first change the template,
// which is valid from an hour ago for a day, and has no names.
func (ca *CA) Issue(t testing.TB, edit func(*x509.Certificate)) *Cert {
	t.Helper()
	template := newTemplate(t)
	edit(template)
	return sign(t, template, ca)
}

// lifetime is how long certificates and authorities are valid by default.
const lifetime = 24 * time.Hour

func newTemplate(t testing.TB) *x509.Certificate {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 100))
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	return &x509.Certificate{
		SerialNumber: serial, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(lifetime),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
}

// sign makes a certificate that ca signs, or a self-signed one if ca is nil.
func sign(t testing.TB, template *x509.Certificate, ca *CA) *Cert {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	parent, signer := template, key
	if ca != nil {
		parent, signer = ca.Cert, ca.Key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	c := &Cert{CertFile: filepath.Join(dir, "cert.pem"), KeyFile: filepath.Join(dir, "key.pem")}
	write(t, c.CertFile, "CERTIFICATE", der)
	write(t, c.KeyFile, "PRIVATE KEY", keyDER)
	c.Certificate, err = tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func write(t testing.TB, name, kind string, der []byte) {
	t.Helper()
	if err := os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
}
