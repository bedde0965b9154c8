package auth

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/conformance/internal/creds"
	"weir/conformance/internal/fleet"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// people holds all certificates and credentials that visitors present, both known and unknown to
// the sites.
type people struct {
	tls          *tls.Config
	files        string // the file options of a tls block
	certificates map[string]*tls.Certificate
	key          nkeys.KeyPair
	public       string // the public half of key
	other        string // the public key of another user
	credentials  string
}

// logins are names with passwords, tokens, and keys.
var logins = []string{
	"", "pass:pw", "pass:wrong", "cert.test:", "cert.test:pw", "both.test:", "both.test:pw", "top:pw", "device:pw", "token secret", "token wrong", "nkey", "creds",
}

func newPeople(t *testing.T) *people {
	t.Helper()
	ca, dir := creds.NewAuthority(t), t.TempDir()
	issue := func(name string) *tls.Certificate {
		cert, key := ca.Certify(t, &x509.Certificate{
			DNSNames: []string{name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		})
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			t.Fatal(err)
		}
		creds.WritePEM(t, filepath.Join(dir, name+".crt"), "CERTIFICATE", cert.Raw)
		creds.WritePEM(t, filepath.Join(dir, name+".key"), "PRIVATE KEY", der)
		return &tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}
	}
	issue("localhost")
	roots := x509.NewCertPool()
	roots.AddCert(ca.Cert)
	p := &people{tls: &tls.Config{RootCAs: roots, ServerName: "localhost"}, certificates: map[string]*tls.Certificate{}}
	p.files = fmt.Sprintf("cert_file: '%s/localhost.crt', key_file: '%[1]s/localhost.key', ca_file: %q", dir, ca.File)
	for _, name := range []string{"cert.test", "both.test", "nobody.test"} {
		p.certificates[name] = issue(name)
	}
	account, err := nkeys.CreateAccount(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	user := func() (key nkeys.KeyPair, public string) {
		key, err := nkeys.CreateUser(nkeys.AlgEd25519)
		if err == nil {
			public, err = key.PublicKey()
		}
		if err != nil {
			t.Fatal(err)
		}
		return key, public
	}
	p.key, p.public = user()
	_, p.other = user()
	p.credentials, err = jwt.NewUserClaims(p.public).Encode(account)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// visitor returns the visitor with the named certificate and login.
func (p *people) visitor(certificate, login string) *visitor {
	v := &visitor{certificate: p.certificates[certificate]}
	if token, ok := strings.CutPrefix(login, "token "); ok {
		v.token = token
		return v
	}
	switch login {
	case "creds":
		v.key, v.jwt = p.key, p.credentials
	case "nkey":
		v.key = p.key
	default:
		v.user, v.password, _ = strings.Cut(login, ":")
	}
	return v
}

// visit starts a server for a site, and tries every visitor at every entrance. It returns a line
// for each visitor that is admitted at some entrance.
func (p *people) visit(t *testing.T, program string, s *site) (lines []string) {
	f := fleet.New(t, [2]string{program, program})
	ways := userEntrances
	config := fmt.Sprintf("%s\n%s\njetstream { store_dir: %q }\nwebsocket { listen: '{s.websocket}'\n%s\n}\nmqtt { listen: '{s.mqtt}'\n%s\n}\nleafnodes { listen: '{s.leafnodes}'\n%s\n}\n",
		s.client, s.top, t.TempDir(), s.web, s.mqtt, s.leaf)
	if !strings.Contains(p.block(s.web), "tls {") {
		config = strings.Replace(config, "websocket {", "websocket { no_tls: true\n", 1)
	}
	if s.gateway != "" {
		ways, config = gatewayEntrances, fmt.Sprintf("gateway { name: here, listen: '{s.gateway}'\n%s\n}\n", s.gateway)
	}
	if s.cluster != "" {
		ways, config = routes, fmt.Sprintf("cluster { name: here, listen: '{s.cluster}'\n%s\n}\n", s.cluster)
		if program != trial.Weir {
			ways = otherRoutes
		}
	}
	blocks := map[string]string{"client": s.client, "websocket": s.web, "mqtt": s.mqtt, "leafnodes": s.leaf, "gateway": s.gateway, "cluster": s.cluster}
	node := f.Start("s", program, p.block(config))
	f.Addresses["{s.client}"] = strings.TrimPrefix(node.URL(), "nats://")
	for _, w := range ways {
		trial.Eventually(f.Ctx, t, w.name+" is there", func(context.Context) error {
			nc, err := net.Dial("tcp", f.Address("{s."+w.listener+"}"))
			if err == nil {
				nc.Close()
			}
			return err
		})
	}
	certificates := []string{"-"}
	if strings.Contains(p.block(config), "tls {") {
		certificates = []string{"-", "cert.test", "both.test", "nobody.test"}
	}
	for _, certificate := range certificates {
		for _, login := range logins {
			v := p.visitor(certificate, login)
			v.accountOf = func(id string) (string, error) { return deviceAccount(t.Context(), node, id) }
			line := ""
			for _, w := range ways {
				if v.key != nil && strings.HasPrefix(w.name, "mqtt") {
					continue
				}
				secure := p.tls
				if !strings.Contains(p.block(blocks[w.listener]), "tls {") {
					secure = nil
				}
				if is := w.enter(f.Address("{s."+w.listener+"}"), secure, v); is != "-" {
					line += " " + w.name + "=" + is
				}
			}
			if line != "" {
				lines = append(lines, visitorLine(certificate, login, line))
			}
		}
	}
	return lines
}

// block expands the lines tls, verify and map to tls blocks, and fills in the placeholders for
// files and keys.
func (p *people) block(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		switch line {
		case "tls":
			lines[i] = "tls { FILES }"
		case "verify":
			lines[i] = "tls { FILES, verify: true }"
		case "map":
			lines[i] = "tls { FILES, verify_and_map: true }"
		}
	}
	pin := sha256.Sum256(p.certificates["cert.test"].Leaf.RawSubjectPublicKeyInfo)
	return strings.NewReplacer("FILES", p.files, "PINNED", hex.EncodeToString(pin[:]), "OWNKEY", p.public, "OTHERKEY", p.other).Replace(strings.Join(lines, "\n"))
}

func deviceAccount(ctx context.Context, node *procs.Node, id string) (string, error) {
	var z struct{ Connections []struct{ Account string } }
	if err := node.Get(ctx, "/connz?auth=1&mqtt_client="+id, &z); err != nil {
		return "", err
	}
	if len(z.Connections) != 1 {
		return fmt.Sprint(len(z.Connections), " connections"), nil
	}
	return cmp.Or(z.Connections[0].Account, "$G"), nil
}

func visitorLine(certificate, login, in string) string {
	return fmt.Sprintf("%-11s %-12s%s", certificate, cmp.Or(login, "-"), in)
}
