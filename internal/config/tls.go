package config

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/config/syntax"
)

// TLS is a tls block, for a listener, for outgoing connections, or for both. Its files are read
// together with the configuration, so that a valid configuration is also usable.
type TLS struct {
	// Certificates are chosen by the server name that a client asks for; the first serves
	// all others. Without any, a listener fails every handshake.
	Certificates []Certificate
	CAFile       string
	// CAs are the certificates in CAFile, which verify the certificates of peers. Without a CAFile,
	// the system's authorities are used.
	CAs []*x509.Certificate
	// leftFile are those of CAs that CAFile has lost since the last reload; see Renewal.
	leftFile []*x509.Certificate

	// Verify requires peers to show a certificate that a CA signed. It is always set in blocks for
	// links between servers.
	Verify bool
	// VerifyOptional admits peers without a certificate. A certificate that a peer does send must
	// be valid.
	VerifyOptional bool
	VerifyAndMap   bool // the certificate also names the user
	// VerifyKnownURLs requires a peer's certificate to name the host of a configured URL.
	VerifyKnownURLs bool
	Insecure        bool // servers that are dialled are not verified
	// PinnedCerts, unless empty, lists the only peers that are allowed. Each entry is the SHA-256
	// of the public key info, in lower-case hex.
	PinnedCerts []string

	MinVersion       uint16
	CipherSuites     []uint16 // for TLS 1.2; nil means all secure suites
	CurvePreferences []tls.CurveID

	Timeout             time.Duration // for the handshake
	ConnectionRateLimit int           `read:"limit"` // new connections per second; 0 is unlimited

	// HandshakeFirst begins TLS before INFO. With a HandshakeFallback, a client that has sent
	// nothing for that long gets INFO unencrypted after all.
	HandshakeFirst    bool
	HandshakeFallback time.Duration

	OCSPPeer OCSPPeer

	// Given are the settings of a program that embeds the server; see Config.UseTLS. With them
	// the block has no certificates, authorities, versions, suites or curves of its own.
	Given *tls.Config
	// MustVerify is the block's own Verify from before Given replaced it.
	MustVerify bool

	fault error // the fault of a block that comes from flags or a program
}

// Certificate is a chain and its key, and the files that they were read from.
type Certificate struct {
	CertFile, KeyFile string
	tls.Certificate
}

// Equal reports whether two blocks mean the same and their files had the same certificates.
func (t *TLS) Equal(other *TLS) bool {
	if t == nil || other == nil {
		return t == other
	}
	sameCert := func(a, b Certificate) bool { return a.Equal(&b) }
	a, b := *t, *other
	if !slices.EqualFunc(a.Certificates, b.Certificates, sameCert) || !slices.EqualFunc(a.CAs, b.CAs, (*x509.Certificate).Equal) {
		return false
	}
	a.Certificates, a.CAs, b.Certificates, b.CAs = nil, nil, nil, nil
	return reflect.DeepEqual(a, b)
}

// Required reports whether clients need TLS, which allow_non_tls makes optional. It cannot do so
// where clients must begin with TLS.
func (t *TLS) Required(allowNonTLS bool) bool {
	return t != nil && (!allowNonTLS || t.HandshakeFirst && t.HandshakeFallback == 0)
}

// Asks reports whether clients are asked for a certificate.
func (t *TLS) Asks() bool { return t.Verify || t.VerifyOptional }

// VerifyOptional is the third value of the verify key and of its flag, besides true and false.
const VerifyOptional = "optional"

const (
	defaultTLSTimeout        = 2 * time.Second
	defaultHandshakeFallback = 50 * time.Millisecond
)

func newTLS() *TLS {
	return &TLS{Timeout: defaultTLSTimeout, MinVersion: tls.VersionTLS12, OCSPPeer: defaultOCSPPeer()}
}

// tlsUse is the purpose of a tls block's connections.
type tlsUse int

const (
	tlsForClients tlsUse = iota
	tlsForServers        // links between servers: both sides are always verified
	tlsOutgoing          // the client side alone
)

// readTLS returns the reader of a tls block.
func readTLS(use tlsUse) func(*decoder, *field) (*TLS, bool) {
	return func(d *decoder, f *field) (*TLS, bool) {
		if f.Value.IsOff() {
			return nil, true
		}
		if !d.is(f, syntax.KindBlock) {
			return nil, false
		}
		block := tlsDecoder{decoder: d, TLS: newTLS(), use: use, fields: f.Value.Fields}
		block.decode(f)
		return block.TLS, true
	}
}

// tlsDecoder reads one tls block.
type tlsDecoder struct {
	*decoder
	*TLS   `key:"/"`
	use    tlsUse
	fields *block

	CertFile, KeyFile         string
	AllowInsecureCipherSuites bool
	Store                     certStore `key:"/"`
}

func (t *tlsDecoder) decode(f *field) {
	faults := len(t.faults)
	tlsSchema().decode(t.decoder, t.knownFields(), t)
	if len(t.faults) > faults {
		return
	}
	t.checkSuites(f)
	t.checkFiles(f)
	if t.VerifyOptional && (t.VerifyAndMap || t.VerifyKnownURLs) {
		t.faults.Addf(f.Pos, "error parsing tls config, cannot combine 'verify: optional' with options requiring client certificates")
	}
	t.Verify = t.Verify || t.VerifyAndMap || t.VerifyKnownURLs || t.use == tlsForServers
	t.VerifyOptional = t.VerifyOptional && !t.Verify
	t.warnOfClientKeys()
	if t.OCSPPeer.Verify && t.use == tlsForClients && !t.Asks() {
		t.faults.Addf(f.Pos, "OCSP peer verification for client connections requires TLS verify (mTLS) to be enabled")
	}
	if t.use != tlsOutgoing && len(t.Certificates) == 0 && len(t.faults) == faults {
		t.warn(f, "has no certificate, so every handshake will fail")
		base.Put(&t.uncertified, t.TLS, t.warnings[len(t.warnings)-1])
	}
}

// warnOfClientKeys warns of keys that only concern clients, in a block for links between servers.
func (t *tlsDecoder) warnOfClientKeys() {
	for _, f := range t.fields.Fields {
		switch canonicalNames[blockTLS][strings.ToLower(f.Key)] {
		case "ocsp_peer", "handshake_first", "connection_rate_limit":
			if t.use == tlsForServers && !f.Value.IsOff() {
				t.warn(f, "has no effect between servers")
			}
		}
	}
}

// knownFields reports a fault for each unknown field of a tls block, and returns the other fields.
func (t *tlsDecoder) knownFields() *block {
	known := &block{}
	for _, f := range t.fields.Fields {
		if canonicalNames[blockTLS][strings.ToLower(f.Key)] == "" && !f.Used && f.After == "" {
			t.faults.Addf(f.Pos, "error parsing tls config, unknown field %q", f.Key)
			continue
		}
		known.Fields = append(known.Fields, f)
	}
	return known
}

func tlsSchema() schema[tlsDecoder] {
	own := map[string]handler[tlsDecoder]{
		"certs":                            decodeCertificates,
		"ca_file":                          func(d *decoder, f *field, t *tlsDecoder) { decodeCAs(d, f, &t.CAFile, &t.CAs) },
		"verify":                           decodeVerify,
		"verify_cert_and_check_known_urls": decodeKnownURLs,
		"pinned_certs":                     decodePins,
		"cipher_suites":                    decodeSuites,
		"curve_preferences":                decodeCurves,
		"min_version":                      decodeMinVersion,
		"timeout":                          decodeTLSTimeout,
		"handshake_first":                  decodeHandshakeFirst,
	}
	maps.Copy(own, storeKeys())
	return schemaOf(blockTLS, own)
}

func decodeVerify(d *decoder, f *field, t *tlsDecoder) {
	optional := f.Value.Kind == syntax.KindString && strings.EqualFold(f.Value.Text, VerifyOptional)
	if !optional && f.Value.Kind != syntax.KindBool {
		d.faults.Addf(f.Value.Pos, "error parsing tls config, expected 'verify' to be a boolean or 'optional'")
		return
	}
	t.Verify, t.VerifyOptional = f.Value.Bool, optional
}

func decodeKnownURLs(d *decoder, f *field, t *tlsDecoder) {
	if on, ok := readBool(d, f); ok {
		if on && t.use != tlsForServers {
			d.faults.Addf(f.Pos, "verify_cert_and_check_known_urls not supported in this context")
			return
		}
		t.VerifyKnownURLs = on
	}
}

func decodePins(d *decoder, f *field, t *tlsDecoder) {
	if !d.is(f, syntax.KindList) {
		return
	}
	pins, _ := readStrings(d, f)
	t.PinnedCerts = nil
	for _, pin := range pins {
		if raw, err := hex.DecodeString(pin); err != nil || len(raw) != sha256.Size {
			d.faults.Addf(f.Value.Pos, "error parsing tls config, 'pinned_certs' key %s does not look like hex-encoded sha256 of DER encoded SubjectPublicKeyInfo", pin)
			continue
		}
		t.PinnedCerts = append(t.PinnedCerts, strings.ToLower(pin))
	}
}

func decodeMinVersion(d *decoder, f *field, t *tlsDecoder) {
	if f.Value.Kind != syntax.KindString {
		d.faults.Addf(f.Value.Pos, "error parsing tls config: 'min_version' wrong type: %s", describeBare(f.Value))
		return
	}
	switch f.Value.Text {
	case "1.2":
		t.MinVersion = tls.VersionTLS12
	case "1.3":
		t.MinVersion = tls.VersionTLS13
	case "1.0", "1.1":
		d.faults.Addf(f.Value.Pos, "error parsing tls config: unsupported TLS version: TLS %s", f.Value.Text)
	default:
		d.faults.Addf(f.Value.Pos, "error parsing tls config: unknown version: %s", syntax.Conceal(f.Value, f.Value.Text))
	}
}

// describeBare returns the text of a value, or the kind of a list or block.
func describeBare(v *value) any {
	if v.Kind == syntax.KindList || v.Kind == syntax.KindBlock {
		return v.Kind
	}
	return syntax.Conceal(v, v.Text)
}

func decodeTLSTimeout(d *decoder, f *field, t *tlsDecoder) {
	switch f.Value.Kind {
	case syntax.KindInt, syntax.KindFloat, syntax.KindString:
	default:
		d.faults.Addf(f.Value.Pos, "error parsing tls config, 'timeout' wrong type")
		return
	}
	v, ok := readSeconds(d, f)
	switch {
	case !ok:
	case v < 0: // possible only with a quoted value
		d.fault(f, "must not be negative")
	case v > 0:
		t.Timeout = v
	}
}

func decodeHandshakeFirst(d *decoder, f *field, t *tlsDecoder) {
	set := func(on bool, fallback time.Duration) { t.HandshakeFirst, t.HandshakeFallback = on, fallback }
	if f.Value.Kind == syntax.KindBool {
		set(f.Value.Bool, 0)
		return
	}
	if f.Value.Kind != syntax.KindString {
		d.faults.Addf(f.Value.Pos, "field %q should be a boolean or a string, got %s", f.Key, f.Value.Kind)
		return
	}
	switch text := strings.ToLower(f.Value.Text); text {
	case "on", "true":
		set(true, 0)
	case "off", "false":
		set(false, 0)
	case "auto", "auto_fallback":
		set(true, defaultHandshakeFallback)
	default:
		delay, err := base.ParseDuration(text)
		if err != nil || delay < 0 {
			d.faults.Addf(f.Value.Pos, "field %q's value %q is invalid", f.Key, syntax.Conceal(f.Value, f.Value.Text))
			return
		}
		set(true, delay)
	}
}

// suites maps the names of all cipher suites, secure or not, to the suites.
var suites = func() map[string]*tls.CipherSuite {
	all := map[string]*tls.CipherSuite{}
	for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		all[s.Name] = s
	}
	return all
}()

// CipherSuites are the names of the cipher suites that a tls block may have.
func CipherSuites() []string { return slices.Sorted(maps.Keys(suites)) }

func decodeSuites(d *decoder, f *field, t *tlsDecoder) {
	t.CipherSuites = nil
	decodeNames(d, f, func(name string) bool {
		suite := suites[name]
		if suite != nil {
			t.CipherSuites = append(t.CipherSuites, suite.ID)
		}
		return suite != nil
	}, "unrecognized cipher %s")
}

// decodeNames reads a non-empty list of names, and calls add for each. add reports whether it knows
// the name.
func decodeNames(d *decoder, f *field, add func(string) bool, unknown string) {
	if !d.is(f, syntax.KindList) {
		return
	}
	names, ok := readStrings(d, f)
	if ok && len(names) == 0 {
		d.faults.Addf(f.Value.Pos, "error parsing tls config, '%s' cannot be empty", f.Key)
	}
	for _, name := range names {
		if !add(name) {
			d.faults.Addf(f.Value.Pos, unknown, name)
		}
	}
}

// checkSuites refuses insecure cipher suites without allow_insecure_cipher_suites.
func (t *tlsDecoder) checkSuites(f *field) {
	var insecure []string
	for _, id := range t.CipherSuites {
		if name := tls.CipherSuiteName(id); suites[name].Insecure {
			insecure = append(insecure, name)
		}
	}
	if len(insecure) > 0 && !t.AllowInsecureCipherSuites {
		t.faults.Addf(f.Pos, "insecure cipher suites configured without 'allow_insecure_cipher_suites' option set: %s", strings.Join(insecure, ", "))
	}
}

// curves are all that a tls block may name, the preferred ones first.
var curves = []tls.CurveID{
	tls.X25519MLKEM768, tls.SecP384r1MLKEM1024, tls.SecP256r1MLKEM768, tls.X25519, tls.CurveP256, tls.CurveP384, tls.CurveP521,
}

// CurvePreferences are the names of the curves that a tls block may have.
func CurvePreferences() []string {
	names := make([]string, len(curves))
	for i, id := range curves {
		names[i] = id.String()
	}
	return names
}

func decodeCurves(d *decoder, f *field, t *tlsDecoder) {
	t.CurvePreferences = nil
	decodeNames(d, f, func(name string) bool {
		i := slices.Index(CurvePreferences(), name)
		if i >= 0 {
			t.CurvePreferences = append(t.CurvePreferences, curves[i])
		}
		return i >= 0
	}, "unrecognized curve preference %s")
}

// errNoCA is the fault of a CA file without a certificate.
var errNoCA = errors.New("failed to parse root ca certificate")
