package config

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// readFile reads certificates, keys and credentials.
var readFile = os.ReadFile

// canReadAgain is false for a certificate from a store, which has no file, and for a pipe, which
// would block. It is true for a missing file, so that its loss is reported.
func canReadAgain(file string) bool {
	info, err := os.Stat(file)
	return file != "" && (err != nil || info.Mode().IsRegular())
}

// LoadCertificate reads a chain and its key.
func LoadCertificate(certFile, keyFile string) (Certificate, error) {
	c := Certificate{CertFile: certFile, KeyFile: keyFile}
	chain, err := readPEM(certFile, certificateBlock)
	var key []byte
	if err == nil {
		key, err = readPEM(keyFile, keyBlock)
	}
	if err == nil {
		c.Certificate, err = keyPair(chain, key)
	}
	if err != nil {
		return c, fmt.Errorf("error parsing X509 certificate/key pair: %w", err)
	}
	return c, nil
}

// LoadCAs reads the certificates of a file.
func LoadCAs(file string) ([]*x509.Certificate, error) {
	text, err := readPEM(file, certificateBlock)
	var unreadable *fs.PathError
	switch {
	case errors.As(err, &unreadable):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errNoCA, err)
	}
	var all []*x509.Certificate
	for {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			break
		}
		if block.Type != certificateBlock {
			continue
		}
		// A bundle may have certificates that Go cannot parse beside the ones that are used.
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, cert)
		}
	}
	if len(all) == 0 {
		return nil, errNoCA
	}
	return all, nil
}

// decodeCAs reads the name of a file with certificates, and loads the file.
func decodeCAs(d *decoder, f *field, to *string, cas *[]*x509.Certificate) {
	file, ok := readString(d, f)
	if !ok {
		return
	}
	read, err := LoadCAs(file)
	if err != nil {
		d.faults.Addf(f.Value.Pos, "%v", err)
		return
	}
	*to, *cas = file, read
}

// decodeCertificates reads a list of pairs of cert_file and key_file.
func decodeCertificates(d *decoder, f *field, t *tlsDecoder) {
	t.Certificates = nil
	readBlocks(d, f, func(v *value) {
		var pair struct{ cert, key string }
		for _, f := range v.Fields.Fields {
			switch text, ok := readString(d, f); {
			case !ok:
				return
			case strings.EqualFold(f.Key, "cert_file"):
				pair.cert = text
			case strings.EqualFold(f.Key, "key_file"):
				pair.key = text
			default:
				d.faults.Addf(f.Pos, "error parsing certificates config: unknown field %q", f.Key)
				return
			}
		}
		if pair.cert == "" || pair.key == "" {
			d.faults.Addf(v.Pos, "error parsing certificates config: both 'cert_file' and 'cert_key' options are required")
			return
		}
		cert, err := LoadCertificate(pair.cert, pair.key)
		if err != nil {
			d.faults.Addf(v.Pos, "%v", err)
			return
		}
		t.Certificates = append(t.Certificates, cert)
	})
}

// checkFiles reads the single certificate, if the block has one.
func (t *tlsDecoder) checkFiles(f *field) {
	fault := func(key, format string, args ...any) {
		pos := f.Pos
		for _, f := range t.fields.Fields {
			if canonicalNames[blockTLS][strings.ToLower(f.Key)] == key {
				pos = f.Pos
			}
		}
		t.faults.Addf(pos, format, args...)
	}
	switch {
	case t.Store.isUsed():
		t.readStore(fault)
	case t.CertFile == "" && t.KeyFile == "":
	case len(t.Certificates) > 0:
		fault("certs", "error parsing tls config, cannot combine 'cert_file' option with 'certs' option")
	case t.KeyFile == "":
		fault("cert_file", "missing 'key_file' in TLS configuration")
	case t.CertFile == "":
		fault("key_file", "missing 'cert_file' in TLS configuration")
	default:
		cert, err := LoadCertificate(t.CertFile, t.KeyFile)
		if err != nil {
			fault("cert_file", "%v", err)
			return
		}
		t.Certificates = []Certificate{cert}
	}
}
