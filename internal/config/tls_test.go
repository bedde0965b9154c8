package config

import (
	"crypto/tls"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/internal/config/syntax"
	"weir/internal/config/tlsconf/tlstest"
)

// tlsBlockOf parses text as the contents of a tls block for the given use.
func tlsBlockOf(t *testing.T, use tlsUse, text string) (*TLS, error) {
	t.Helper()
	root, err := syntax.Parse(syntax.Source{ReadFile: os.ReadFile, LookupEnv: os.LookupEnv}, "f", "tls { "+text+" }")
	if err != nil {
		t.Fatal(err)
	}
	var block *TLS
	d := &decoder{cfg: &Config{keyPos: map[string]Pos{}, secretKeys: map[string]bool{}}}
	block, _ = readTLS(use)(d, root.Fields[0])
	return block, d.faults.Err()
}

func TestTLSFaults(t *testing.T) {
	ca := tlstest.NewCA(t, "ca")
	one, other := ca.Server(t), ca.Server(t)
	pair := fmt.Sprintf("cert_file: '%s', key_file: '%s'\n", one.CertFile, one.KeyFile)
	for _, c := range []struct{ text, want string }{
		{"cert_file: x", "1: missing 'key_file' in TLS configuration"},
		{"key_file: x", "1: missing 'cert_file' in TLS configuration"},
		{"verify: true\ncert_file: nowhere, key_file: nowhere", "2: error parsing X509 certificate/key pair: open nowhere: no such file or directory"},
		{fmt.Sprintf("cert_file: '%s', key_file: '%s'", one.CertFile, other.KeyFile), "1: error parsing X509 certificate/key pair: tls: private key does not match public key"},
		{pair + "ca_file: nowhere", "2: open nowhere: no such file or directory"},
		{pair + "ca_file: '" + one.KeyFile + "'", "2: failed to parse root ca certificate"},
		{pair + "certs: [ {" + pair + "} ]", "2: error parsing tls config, cannot combine 'cert_file' option with 'certs' option"},
		{"certs: [ {cert_file: x} ]", "1: error parsing certificates config: both 'cert_file' and 'cert_key' options are required"},
		{pair + "verify_cert_and_check_known_urls: true", "2: verify_cert_and_check_known_urls not supported in this context"},
		{pair + "pinned_certs: [abc]", "2: error parsing tls config, 'pinned_certs' key abc does not look like hex-encoded sha256 of DER encoded SubjectPublicKeyInfo"},
		{pair + "cipher_suites: []", "2: error parsing tls config, 'cipher_suites' cannot be empty"},
		{pair + "cipher_suites: [X]", "2: unrecognized cipher X"},
		{pair + "cipher_suites: [TLS_RSA_WITH_RC4_128_SHA, TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_RSA_WITH_AES_128_CBC_SHA]",
			"1: insecure cipher suites configured without 'allow_insecure_cipher_suites' option set: TLS_RSA_WITH_RC4_128_SHA, TLS_RSA_WITH_AES_128_CBC_SHA"},
		{pair + "curve_preferences: []", "2: error parsing tls config, 'curve_preferences' cannot be empty"},
		{pair + "curve_preferences: [X]", "2: unrecognized curve preference X"},
		{pair + `min_version: "1.1"`, "2: error parsing tls config: unsupported TLS version: TLS 1.1"},
		{pair + `min_version: "2.1"`, "2: error parsing tls config: unknown version: 2.1"},
		{pair + `min_version: 1.3`, "2: error parsing tls config: 'min_version' wrong type: 1.3"},
		{pair + `timeout: true`, "2: error parsing tls config, 'timeout' wrong type"},
		{pair + `timeout: -1`, `2: key "timeout" is the number -1; put it in quotes, as in "-1", to mean a duration`},
		{pair + `handshake_first: soon`, `2: field "handshake_first"'s value "soon" is invalid`},
		{pair + `handshake_first: 3`, `2: field "handshake_first" should be a boolean or a string, got an integer`},
		{pair + `verify: maybe`, "2: error parsing tls config, expected 'verify' to be a boolean or 'optional'"},
		{pair + `verify: Optional, verify_and_map: true`, "1: error parsing tls config, cannot combine 'verify: optional' with options requiring client certificates"},
		{pair + "foo: 1", `2: error parsing tls config, unknown field "foo"`},
		{pair + `ocsp_peer: true`, "1: OCSP peer verification for client connections requires TLS verify (mTLS) to be enabled"},
		{pair + `ocsp_peer { verify: 3 }`, `2: key "verify" must be a boolean, not an integer (3)`},
		{"cert_store: WindowsCurrentUser, cert_match: n1",
			"1: cert_store not compatible with current operating system: only Windows has a certificate store; use cert_file and key_file"},
		{"cert_store: WindowsCurrentUser", "1: cert_store needs cert_match, which says which certificate to use"},
		{"cert_store: WindowsCurrentUser\n" + pair, "1: 'cert_file' and 'cert_store' may not both be configured"},
		{"cert_store: WindowsCurrentUser, cert_match_by: thumbprint\ncert_match: n1", "2: cert_match must be a thumbprint of 40 hex digits"},
		{pair + "ca_certs_match: ca", "2: ca_certs_match needs cert_store; use ca_file with certificates in files"},
		{"cert_store: x", "1: cert store type not implemented"},
		{"cert_match_by: x", "1: cert match by type not implemented"},
		{"cert_match: 3", `1: key "cert_match" must be a string, not an integer (3); put it in quotes`},
	} {
		_, err := tlsBlockOf(t, tlsForClients, c.text)
		if err == nil || posixText(err) != "f:"+c.want {
			t.Errorf("%s\ngot  %v\nwant f:%s", c.text, err, c.want)
		}
	}
}

func TestTLSValues(t *testing.T) {
	ca := tlstest.NewCA(t, "ca")
	cert := ca.Server(t)
	pair := fmt.Sprintf("cert_file: '%s', key_file: '%s'", cert.CertFile, cert.KeyFile)
	read := func(use tlsUse, text string) *TLS {
		t.Helper()
		block, err := tlsBlockOf(t, use, text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		return block
	}
	plain := read(tlsForClients, pair)
	if plain.Timeout != 2*time.Second || plain.MinVersion != tls.VersionTLS12 || plain.Verify || len(plain.Certificates) != 1 {
		t.Errorf("defaults: %+v", plain)
	}
	if !read(tlsForServers, pair).Verify || !read(tlsForClients, pair+", verify_and_map: true, verify: false").Verify {
		t.Error("links between servers, and users by certificate, are verified")
	}
	for text, want := range map[string]time.Duration{`1.5`: 1500 * time.Millisecond, `"1500ms"`: 1500 * time.Millisecond, `3`: 3 * time.Second, `0`: 2 * time.Second} {
		if got := read(tlsForClients, pair+", timeout: "+text).Timeout; got != want {
			t.Errorf("timeout %s is %v", text, got)
		}
	}
	for text, want := range map[string]TLS{
		"true": {HandshakeFirst: true}, "on": {HandshakeFirst: true}, `"false"`: {}, "off": {},
		"auto": {HandshakeFirst: true, HandshakeFallback: 50 * time.Millisecond}, "auto_fallback": {HandshakeFirst: true, HandshakeFallback: 50 * time.Millisecond},
		`"300ms"`: {HandshakeFirst: true, HandshakeFallback: 300 * time.Millisecond},
	} {
		for _, key := range []string{"handshake_first", "first", "immediate"} {
			got := read(tlsForClients, pair+", "+key+": "+text)
			if got.HandshakeFirst != want.HandshakeFirst || got.HandshakeFallback != want.HandshakeFallback {
				t.Errorf("%s %s: %v, %v", key, text, got.HandshakeFirst, got.HandshakeFallback)
			}
		}
	}
	full := read(tlsForClients, `certs: [{`+pair+`}, {`+pair+`}], ca_file: '`+ca.File+`', min_version: "1.3"
		cipher_suites: [TLS_RSA_WITH_AES_128_CBC_SHA], allow_insecure_cipher_suites: true, curve_preferences: [CurveP256, X25519MLKEM768]
		pinned_certs: ["`+strings.Repeat("AB", 32)+`"], connection_rate_limit: 7`)
	if len(full.Certificates) != 2 || len(full.CAs) != 1 || full.MinVersion != tls.VersionTLS13 || full.ConnectionRateLimit != 7 ||
		!slices.Equal(full.CipherSuites, []uint16{tls.TLS_RSA_WITH_AES_128_CBC_SHA}) ||
		!slices.Equal(full.CurvePreferences, []tls.CurveID{tls.CurveP256, tls.X25519MLKEM768}) ||
		!slices.Equal(full.PinnedCerts, []string{strings.Repeat("ab", 32)}) {
		t.Errorf("%+v", full)
	}
	if !plain.Equal(read(tlsForClients, pair)) || plain.Equal(full) || plain.Equal(nil) || !(*TLS)(nil).Equal(nil) {
		t.Error("which blocks are equal")
	}
	renewed := ca.Server(t)
	for _, file := range [][2]string{{renewed.CertFile, cert.CertFile}, {renewed.KeyFile, cert.KeyFile}} {
		if err := os.Rename(file[0], file[1]); err != nil {
			t.Fatal(err)
		}
	}
	if plain.Equal(read(tlsForClients, pair)) {
		t.Error("a certificate was renewed in place, and the block is equal")
	}
}

// TestClientKeysBetweenServers: keys that do nothing between servers are accepted with a warning.
func TestClientKeysBetweenServers(t *testing.T) {
	cert := tlstest.NewCA(t, "ca").Server(t)
	c, err := Parse(fmt.Sprintf("cluster { port: -1, tls { cert_file: '%s', key_file: '%s', ocsp_peer: true, handshake_first: false, timeout: 5 } }",
		cert.CertFile, cert.KeyFile), "w.conf")
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Warnings) != 1 || c.Warnings[0].String() != `w.conf:1: key "ocsp_peer" has no effect between servers` {
		t.Errorf("%v", c.Warnings)
	}
	if c.Cluster.Authorization.Timeout != 6*time.Second {
		t.Errorf("authorization may take %v", c.Cluster.Authorization.Timeout)
	}
}

// posixText returns the text of an error, with the words of Unix for a missing file.
func posixText(err error) string {
	return strings.ReplaceAll(err.Error(), syscall.ENOENT.Error(), "no such file or directory")
}
