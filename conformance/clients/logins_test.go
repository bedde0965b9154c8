package clients

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/conformance/procs"
)

// keys are those that a login takes, in a directory that the clients read:
//
//	ca.pem, app.pem, app.key  TLS; the certificate is of CN=app
//	user.seed                 an NKey; NKEY is its public key
//	NAME.creds                users in operator mode: user, bearer, expired, limited, stranger, and
//	                          expiring, which ends after expiry
type keys struct {
	dir   string
	certs *procs.Certificates
	nkey  string // public key of user.seed
	// operator is the configuration that knows the users of the .creds files.
	operator string
	account  nkeys.KeyPair // signs those users
}

// expiry is the lifetime of expiring.creds. It is long enough for a client program to start and log
// in.
const expiry = 15 * time.Second

// timeToSign is for the servers that ask for a signature. On a busy machine, the JavaScript client
// may need more than the default of two seconds for its login.
const timeToSign = "authorization { timeout: 10 }\n"

// startLogins starts a server for each way to log in.
func startLogins(ctx context.Context, t *testing.T, bin string) site {
	t.Helper()
	k := newKeys(t)
	users := fmt.Sprintf(`accounts {
  APP { jetstream: enabled, users: [
    { user: app, password: secret }
    { user: hashed, password: "$2a$04$Fbsvhys6vHoCSsWVnt2rpe29bGUT/nwzhAKyKcrre76hUeoRot1wi" }
    { nkey: %s }
    { user: limited, password: secret, permissions: {
      publish: { allow: ["open.>", "_INBOX.>"], deny: "open.not" }, subscribe: { allow: ["open.>", "_INBOX.>", "queue workers"] }, allow_responses: true } }
    { user: web, password: secret, allowed_connection_types: [WEBSOCKET] }
  ] }
}
`, k.nkey)
	s := site{env: []string{"LOGINS=" + k.dir, "NKEY=" + k.nkey, "NODE_EXTRA_CA_CERTS=" + filepath.Join(k.dir, "ca.pem")}}
	for name, config := range map[string]string{
		"users":    users + timeToSign + "websocket { listen: \"127.0.0.1:{mqtt}\", no_tls: true }\n",
		"token":    `authorization { token: "a token" }`,
		"tls":      fmt.Sprintf("tls { %s, verify: true }", k.certs.Files),
		"map":      fmt.Sprintf("tls { %s, verify_and_map: true }\nauthorization { users: [ { user: app } ] }", k.certs.Files),
		"wss":      fmt.Sprintf("websocket { listen: \"127.0.0.1:{mqtt}\", tls { %s } }", k.certs.Files),
		"first":    fmt.Sprintf("tls { %s, handshake_first: true }", k.certs.Files),
		"operator": k.operator + timeToSign,
		"limits":   "max_connections: 2\nmax_payload: 1000\nmax_subscriptions: 3\n",
	} {
		c := procs.Run(ctx, t, procs.Spec{Bin: bin, Nodes: 1, Extra: config})
		s.env = append(s.env, fmt.Sprintf("URL_%s=127.0.0.1:%d", strings.ToUpper(name), c.Nodes[0].Client),
			fmt.Sprintf("WEB_%s=127.0.0.1:%d", strings.ToUpper(name), c.Nodes[0].MQTT))
	}
	// The lifetime of these credentials begins only after the servers have started.
	k.creds(t, k.account, "expiring", func(c *jwt.UserClaims) { c.Expires = time.Now().Add(expiry).Unix() })
	return s
}

func newKeys(t *testing.T) *keys {
	t.Helper()
	k := &keys{dir: t.TempDir()}
	var err error
	k.certs, err = procs.NewCertificates(k.dir)
	if err != nil {
		t.Fatal(err)
	}
	user := newPair(t, nkeys.CreateUser)
	k.nkey = public(t, user)
	k.write(t, "user.seed", seed(t, user))

	operator, account, stranger := newPair(t, nkeys.CreateOperator), newPair(t, nkeys.CreateAccount), newPair(t, nkeys.CreateAccount)
	claims := jwt.NewAccountClaims(public(t, account))
	claims.Name = "APP"
	claims.Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: -1, DiskStorage: -1, Streams: -1, Consumer: -1}
	system := jwt.NewAccountClaims(public(t, newPair(t, nkeys.CreateAccount)))
	head := jwt.NewOperatorClaims(public(t, operator))
	head.SystemAccount = system.Subject
	k.operator = fmt.Sprintf("operator: %s\nresolver: MEMORY\nresolver_preload { %s: %s, %s: %s }\n",
		signed(t, operator, head), claims.Subject, signed(t, operator, claims), system.Subject, signed(t, operator, system))

	k.creds(t, account, "user", nil)
	k.creds(t, account, "bearer", func(c *jwt.UserClaims) { c.BearerToken = true })
	k.creds(t, account, "expired", func(c *jwt.UserClaims) { c.Expires = time.Now().Add(-time.Hour).Unix() })
	k.account = account
	k.creds(t, account, "limited", func(c *jwt.UserClaims) {
		c.Pub.Allow, c.Sub.Allow = jwt.StringList{"open.>"}, jwt.StringList{"open.>", "_INBOX.>"}
		c.Limits.Subs, c.Limits.Payload = 2, 10
	})
	k.creds(t, stranger, "stranger", nil)
	return k
}

// creds writes the file of a new user of an account.
func (k *keys) creds(t *testing.T, account nkeys.KeyPair, name string, change func(*jwt.UserClaims)) {
	t.Helper()
	user := newPair(t, nkeys.CreateUser)
	claims := jwt.NewUserClaims(public(t, user))
	claims.Name = name
	if change != nil {
		change(claims)
	}
	text, err := jwt.FormatUserConfig(signed(t, account, claims), seed(t, user))
	if err != nil {
		t.Fatal(err)
	}
	k.write(t, name+".creds", text)
}

func (k *keys) write(t *testing.T, name string, text []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(k.dir, name), text, 0o600); err != nil {
		t.Fatal(err)
	}
}

func newPair(t *testing.T, create func(nkeys.Alg) (nkeys.KeyPair, error)) nkeys.KeyPair {
	t.Helper()
	pair, err := create(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

func public(t *testing.T, pair nkeys.KeyPair) string {
	t.Helper()
	key, err := pair.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func seed(t *testing.T, pair nkeys.KeyPair) []byte {
	t.Helper()
	text, err := pair.Seed()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func signed(t *testing.T, pair nkeys.KeyPair, c jwt.Claims) string {
	t.Helper()
	text, err := c.Encode(pair)
	if err != nil {
		t.Fatal(err)
	}
	return text
}
