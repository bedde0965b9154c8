package resolver

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/base"
	"weir/internal/config"
)

func newKey(t testing.TB, prefix nkeys.PrefixByte) (nkeys.KeyPair, string) {
	t.Helper()
	pair, err := nkeys.CreatePair(prefix, nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	public, err := pair.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return pair, public
}

// signer is an operator key that signs account JWTs for tests.
type signer struct {
	t    testing.TB
	pair nkeys.KeyPair
	key  string
}

func newSigner(t testing.TB) *signer {
	pair, key := newKey(t, nkeys.PrefixByteOperator)
	return &signer{t, pair, key}
}

// account returns a signed JWT of an account. The library sets the issue time to the current
// second, so a test that needs a later time must wait for the next second.
func (s *signer) account(key string, change func(*jwt.AccountClaims)) string {
	s.t.Helper()
	c := jwt.NewAccountClaims(key)
	if change != nil {
		change(c)
	}
	token, err := c.Encode(s.pair)
	if err != nil {
		s.t.Fatal(err)
	}
	return token
}

// versions returns n JWTs of an account, whose recorded issue times are one second apart.
func (s *signer) versions(key string, n int) []*claims {
	var list []*claims
	start := time.Now().Unix() - 1000
	for i := range n {
		token := s.account(key, func(c *jwt.AccountClaims) { c.Name = fmt.Sprint("version ", i) })
		list = append(list, &claims{key: key, token: token, issued: start + int64(i)})
	}
	return list
}

func openTest(t testing.TB, fs vfs.FS, cfg config.Resolver) *directory {
	t.Helper()
	cfg.Dir = "accounts"
	if cfg.Type == "" {
		cfg.Type = config.ResolverFull
	}
	d, err := openDirectory(fs, base.SystemClock, base.NopLogger{}, &cfg)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func names(t testing.TB, fs vfs.FS) []string {
	t.Helper()
	list, err := fs.List("accounts")
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(list)
	return list
}

var (
	testClock = base.SystemClock
	testLog   = base.NopLogger{}
)
