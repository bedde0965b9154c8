package sysaccount

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/account"
	"weir/internal/auth/resolver"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/monitoring/monitor"
	"weir/internal/router"
)

// claimsTest runs a transcript against one server. The transcript refers to keys and JWTs by names.
type claimsTest struct {
	t     *testing.T
	pairs map[string]nkeys.KeyPair
	names map[string]string // the key or JWT that each name stands for
	inUse map[string]bool

	service  *Service
	resolver *resolver.Resolver
	fs       vfs.FS
	router   *router.Router
	log      strings.Builder
}

func TestClaimsRequests(t *testing.T) {
	datadriven.Walk(t, "testdata/claims", func(t *testing.T, path string) {
		synctest.Test(t, func(t *testing.T) {
			h := &claimsTest{t: t, pairs: map[string]nkeys.KeyPair{}, names: map[string]string{}, inUse: map[string]bool{}, fs: vfs.NewMem()}
			defer h.stop()
			datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string { return h.run(d) })
		})
	})
}

func (h *claimsTest) run(d *datadriven.TestData) string {
	h.log.Reset()
	switch d.Cmd {
	case "server":
		h.stop()
		h.start(d.Input)
	case "keys":
		for _, arg := range d.CmdArgs {
			h.newKey(arg.Key)
		}
	case "use":
		for _, arg := range d.CmdArgs {
			h.inUse[h.names[arg.Key]] = true
		}
	case "sign":
		h.sign(d)
	case "sign-deletion":
		h.signDeletion(d)
	case "state":
		h.state(d)
	case "request":
		h.request(h.expand(d.CmdArgs[0].Key), h.expand(d.Input))
	case "files":
		names, err := h.fs.List("jwt")
		h.must(err)
		slices.Sort(names)
		h.log.WriteString(strings.Join(names, "\n"))
	default:
		h.t.Fatalf("unknown command %s", d.Cmd)
	}
	return h.shorten(h.log.String())
}

func (h *claimsTest) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *claimsTest) stop() {
	if h.service != nil {
		h.resolver.Stop()
		h.service.Stop()
	}
}

func (h *claimsTest) start(text string) {
	cfg, err := config.Parse("resolver: "+text, "")
	h.must(err)
	accounts, err := account.NewRegistry(cfg)
	h.must(err)
	h.router = router.New(1)
	h.resolver, err = resolver.New(resolver.Config{Conf: cfg.Resolver, FS: h.fs, Clock: base.SystemClock, Logger: base.NopLogger{}})
	h.must(err)
	h.service = New(Config{
		JetStream: func() bool { return true },
		Identity:  Identity{ID: "ID"}, Accounts: accounts, Router: h.router, Clock: base.SystemClock, Logger: base.NopLogger{},
		Monitor: monitor.New(idle(), monitor.Options{Clock: base.SystemClock, Logger: base.NopLogger{}}), Resolver: h.resolver, Servers: func() []string { return nil },
	})
	h.must(h.service.Start())
	h.resolver.Start(h, h.service)
}

func (h *claimsTest) newKey(name string) {
	prefix := map[string]nkeys.PrefixByte{"O": nkeys.PrefixByteOperator, "A": nkeys.PrefixByteAccount}[name[:1]]
	seed := sha256.Sum256([]byte(name)) // the same keys in every run: they are sorted in answers
	pair, err := nkeys.FromRawSeed(prefix, nkeys.AlgEd25519, seed[:])
	h.must(err)
	public, err := pair.PublicKey()
	h.must(err)
	h.pairs[name], h.names[name] = pair, public
}

// sign makes a JWT: sign TOKEN account=A1 by=O1.
func (h *claimsTest) sign(d *datadriven.TestData) {
	var acc, by string
	d.ScanArgs(h.t, "account", &acc)
	d.ScanArgs(h.t, "by", &by)
	claims := jwt.NewAccountClaims(h.names[acc])
	claims.Name = d.CmdArgs[0].Key
	if d.HasArg("broken") {
		claims.Imports = jwt.Imports{{Subject: "a", Type: jwt.Stream}}
	}
	if d.HasArg("expired") {
		claims.Expires = 1
	}
	token, err := claims.Encode(h.pairs[by])
	h.must(err)
	h.names[claims.Name] = token
	time.Sleep(time.Second)
}

// signDeletion makes a request to delete accounts: sign-deletion TOKEN of=O1 by=O1
// accounts=(A1,A2).
func (h *claimsTest) signDeletion(d *datadriven.TestData) {
	var of, by string
	d.ScanArgs(h.t, "of", &of)
	d.ScanArgs(h.t, "by", &by)
	claims := jwt.NewGenericClaims(h.names[of])
	for _, arg := range d.CmdArgs {
		if arg.Key == "accounts" {
			var keys []string
			for _, name := range arg.Vals {
				keys = append(keys, h.expand(name))
			}
			claims.Data["accounts"] = keys
		}
	}
	token, err := claims.Encode(h.pairs[by])
	h.must(err)
	h.names[d.CmdArgs[0].Key] = token
}

// state computes the hash that a server sends to say which JWTs it already has: state NAME SYS ONE.
func (h *claimsTest) state(d *datadriven.TestData) {
	var all [sha256.Size]byte
	for _, arg := range d.CmdArgs[1:] {
		for i, b := range sha256.Sum256([]byte(h.names[arg.Key])) {
			all[i] ^= b
		}
	}
	h.names[d.CmdArgs[0].Key] = string(all[:])
}

func (h *claimsTest) request(subject, body string) {
	answers := make(chan string, 100)
	sub, err := h.router.Subscribe(h.service.acc, "answer", "", func(_ *router.Sub, _ router.Source, m *router.Msg) {
		answers <- string(m.Payload)
	}, router.SubOptions{})
	h.must(err)
	defer h.router.Unsubscribe(sub)
	n := h.router.Publish(h.service.acc, router.Requesting, &router.Msg{Subject: []byte(subject), Reply: []byte("answer"), Payload: []byte(body)})
	if n == 0 {
		h.log.WriteString("no responders\n")
	}
	synctest.Wait()
	for len(answers) > 0 {
		h.log.WriteString(h.show(<-answers) + "\n")
	}
}

// show returns an answer without the server's identity, which differs in every run.
func (h *claimsTest) show(answer string) string {
	var doc map[string]json.RawMessage
	if json.Unmarshal([]byte(answer), &doc) != nil || doc["server"] == nil {
		return fmt.Sprintf("%q", answer)
	}
	delete(doc, "server")
	text, err := json.Marshal(doc)
	h.must(err)
	return string(text)
}

func (h *claimsTest) expand(text string) string {
	for name, value := range h.names {
		text = strings.ReplaceAll(text, "$"+name+"$", value)
	}
	return text
}

func (h *claimsTest) shorten(text string) string {
	for _, name := range slices.Sorted(maps.Keys(h.names)) {
		text = strings.ReplaceAll(text, h.names[name], name)
	}
	return text
}

// The operator of the test has the key O1. Its system account is A0.

func (h *claimsTest) Check(key, token string) error {
	claims, err := jwt.DecodeAccountClaims(token)
	h.must(err)
	if claims.Issuer != h.names["O1"] {
		return fmt.Errorf("signed by a stranger")
	}
	return nil
}

func (h *claimsTest) Verify(key, token string) error {
	claims, err := jwt.DecodeAccountClaims(token)
	h.must(err)
	if claims.Expires != 0 {
		return fmt.Errorf("expired")
	}
	return h.Check(key, token)
}

func (h *claimsTest) Trusts(key string) bool { return key == h.names["O1"] }
func (h *claimsTest) SystemAccount() string  { return h.names["A0"] }
func (h *claimsTest) InUse(key string) bool  { return h.inUse[key] }
func (h *claimsTest) Updated(key, token string) error {
	fmt.Fprintf(&h.log, "updated: %s %s\n", key, token)
	return nil
}
func (h *claimsTest) Removed(key string) { fmt.Fprintf(&h.log, "removed: %s\n", key) }
