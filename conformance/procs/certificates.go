package procs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

// Certificates holds the certificates of a server on this machine and of one client, both signed by
// one authority.
type Certificates struct {
	// Files are the keys of a tls block for the server.
	Files string
	// Client verifies the server. Certificate is the client's, CN=app.
	Client      *tls.Config
	Certificate tls.Certificate
}

// NewCertificates creates an authority and both certificates, and writes their files to dir.
func NewCertificates(dir string) (*Certificates, error) {
	authority, err := issue(dir, "ca", nil)
	if err != nil {
		return nil, err
	}
	if _, err := issue(dir, "localhost", authority); err != nil {
		return nil, err
	}
	client, err := issue(dir, "app", authority)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AddCert(authority.Leaf)
	file := func(name string) string { return filepath.Join(dir, name) }
	return &Certificates{
		Files:  fmt.Sprintf("cert_file: %q, key_file: %q, ca_file: %q", file("localhost.pem"), file("localhost.key"), file("ca.pem")),
		Client: &tls.Config{RootCAs: roots, ServerName: "localhost"}, Certificate: *client,
	}, nil
}

// issue makes NAME.pem and NAME.key. The certificate signs itself if there is no authority.
func issue(dir, name string, authority *tls.Certificate) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name},
		// It is in the last quarter of its lifetime, so that servers report it.
		NotBefore: time.Now().Add(-30 * 24 * time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		BasicConstraintsValid: true, IsCA: authority == nil,
	}
	parent, signer := template, key
	if authority != nil {
		parent, signer = authority.Leaf, authority.PrivateKey.(*ecdsa.PrivateKey)
		template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
		template.DNSNames, template.IPAddresses = []string{name}, []net.IP{net.IPv4(127, 0, 0, 1)}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	if err != nil {
		return nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	chain, secret := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	if err := os.WriteFile(filepath.Join(dir, name+".pem"), chain, 0o600); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, name+".key"), secret, 0o600); err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(chain, secret)
	return &pair, err
}
