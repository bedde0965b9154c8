package auth

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/conformance/internal/creds"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// delegation is an operator with three accounts. A callout service decides on the logins of AUTH.
// It may place users in APP, but not in OTHER.
type delegation struct {
	operator nkeys.KeyPair
	accounts map[string]nkeys.KeyPair
	signing  map[string]nkeys.KeyPair // a signing key of each account
	// A scoped signing key of APP; its users may only request their user info.
	scoped   nkeys.KeyPair
	service  nkeys.KeyPair // the service's user in AUTH, which logs in without a callout
	curve    nkeys.KeyPair
	stranger nkeys.KeyPair
}

func newDelegation() *delegation {
	d := &delegation{
		operator: trial.Must(nkeys.CreateOperator(nkeys.AlgEd25519)), accounts: map[string]nkeys.KeyPair{}, signing: map[string]nkeys.KeyPair{},
		scoped: trial.Must(nkeys.CreateAccount(nkeys.AlgEd25519)), service: trial.Must(nkeys.CreateUser(nkeys.AlgEd25519)), curve: trial.Must(nkeys.CreateCurveKeys(nkeys.AlgX25519)), stranger: trial.Must(nkeys.CreateAccount(nkeys.AlgEd25519)),
	}
	for _, name := range []string{"AUTH", "APP", "OTHER", "SYS"} {
		d.accounts[name], d.signing[name] = trial.Must(nkeys.CreateAccount(nkeys.AlgEd25519)), trial.Must(nkeys.CreateAccount(nkeys.AlgEd25519))
	}
	return d
}

func (d *delegation) key(account string) string { return creds.PublicKey(d.accounts[account]) }

func (d *delegation) config() string {
	operator := jwt.NewOperatorClaims(creds.PublicKey(d.operator))
	operator.Name, operator.SystemAccount = "O", d.key("SYS")
	text := "operator: " + trial.Must(operator.Encode(d.operator)) + "\nauthorization { timeout: 1 }\nresolver: MEMORY\nresolver_preload {\n"
	for name, pair := range d.accounts {
		claims := jwt.NewAccountClaims(creds.PublicKey(pair))
		claims.Name = name
		claims.SigningKeys.Add(creds.PublicKey(d.signing[name]))
		switch name {
		case "AUTH":
			claims.Authorization.AuthUsers.Add(creds.PublicKey(d.service))
			claims.Authorization.AllowedAccounts.Add(d.key("APP"))
			claims.Authorization.XKey = creds.PublicKey(d.curve)
		case "APP":
			scope := jwt.NewUserScope()
			scope.Key, scope.Role = creds.PublicKey(d.scoped), "writer"
			scope.Template.Pub.Allow.Add("$SYS.REQ.USER.INFO")
			claims.SigningKeys.AddScopedSigner(scope)
		}
		text += fmt.Sprintf("  %s: %s\n", creds.PublicKey(pair), trial.Must(claims.Encode(d.operator)))
	}
	return text + "}\n"
}

// connectService connects the callout service.
func (d *delegation) connectService(t *testing.T, url string) *nats.Conn {
	t.Helper()
	claims := jwt.NewUserClaims(creds.PublicKey(d.service))
	claims.Name = "service"
	nc, err := nats.Connect(url, nats.UserJWTAndSeed(trial.Must(claims.Encode(d.accounts["AUTH"])), string(trial.Must(d.service.Seed()))), nats.Name("trial"))
	if err != nil {
		t.Fatalf("connect the service: %v", err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// login connects with a sentinel token, which all clients share and which allows nothing. It
// returns the client's user info, or the error.
func (d *delegation) login(url, user string) string {
	sentinel := jwt.NewUserClaims(creds.PublicKey(trial.Must(nkeys.CreateUser(nkeys.AlgEd25519))))
	sentinel.Name, sentinel.BearerToken = "sentinel", true
	sentinel.Pub.Deny.Add(">")
	sentinel.Sub.Deny.Add(">")
	token := trial.Must(sentinel.Encode(d.accounts["AUTH"]))
	sign := func([]byte) ([]byte, error) { return nil, nil }
	nc, err := nats.Connect(url, nats.UserJWT(func() (string, error) { return token, nil }, sign), nats.UserInfo(user, "p"), nats.Name("trial"), nats.NoReconnect())
	if err != nil {
		return err.Error()
	}
	defer nc.Close()
	info, err := userInfo(nc)
	if err != nil {
		return err.Error()
	}
	return d.named(info)
}

// named replaces the accounts' keys in a text with their names. It also removes the sentinel's
// name, which nats-server shows as the user's name whatever name the service returns.
func (d *delegation) named(text string) string {
	text = strings.ReplaceAll(text, `,"user_name":"sentinel"`, "")
	for name, pair := range d.accounts {
		text = strings.ReplaceAll(text, creds.PublicKey(pair), name+"-key")
		text = strings.ReplaceAll(text, creds.PublicKey(d.signing[name]), name+"-key")
	}
	return withoutKeys(text)
}

func (d *delegation) cases() map[string]func(*calloutAnswer) {
	placed := func(signer nkeys.KeyPair, issuer string) func(*calloutAnswer) {
		return func(a *calloutAnswer) { a.signsFor, a.user.IssuerAccount = signer, issuer }
	}
	return map[string]func(*calloutAnswer){
		"own account":                   func(*calloutAnswer) {},
		"own account by signing key":    placed(d.signing["AUTH"], d.key("AUTH")),
		"allowed account":               placed(d.accounts["APP"], ""),
		"allowed account, signing key":  placed(d.signing["APP"], d.key("APP")),
		"signing key without account":   placed(d.signing["APP"], ""),
		"signing key of another":        placed(d.signing["OTHER"], d.key("APP")),
		"scoped key":                    func(a *calloutAnswer) { placed(d.scoped, d.key("APP"))(a); a.user.SetScoped(true) },
		"scoped key and own limits":     placed(d.scoped, d.key("APP")),
		"unlisted account":              placed(d.accounts["OTHER"], ""),
		"unlisted account, signing key": placed(d.signing["OTHER"], d.key("OTHER")),
		"unknown account":               placed(d.stranger, ""),
		"response by signing key": func(a *calloutAnswer) {
			a.signs, a.response.IssuerAccount = d.signing["AUTH"], d.key("AUTH")
		},
		"response by signing key without account": func(a *calloutAnswer) { a.signs = d.signing["AUTH"] },
		"response and user by another account": func(a *calloutAnswer) {
			a.signs, a.signsFor = d.accounts["APP"], d.accounts["APP"]
		},
		"refused":        func(a *calloutAnswer) { a.response.Error, a.user = "no thanks", nil },
		"silent":         func(a *calloutAnswer) { a.silent = true },
		"expired":        func(a *calloutAnswer) { a.user.Expires = time.Now().Add(-time.Hour).Unix() },
		"websocket only": func(a *calloutAnswer) { a.user.AllowedConnectionTypes.Add("WEBSOCKET") },
		"bound":          func(a *calloutAnswer) { a.user.Pub.Allow.Add("$SYS.REQ.USER.INFO") },
	}
}

func (d *delegation) trial(ctx context.Context, t *testing.T, program string) map[string][]string {
	t.Helper()
	c, err := procs.New(procs.Spec{Bin: program, Dir: filepath.Join(t.TempDir(), "one"), Nodes: 1, Extra: d.config()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Kill)
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
	nc, cases := d.connectService(t, c.URLs()), d.cases()
	k := &calloutKeys{issuer: d.accounts["AUTH"], stranger: d.stranger, curve: d.curve}
	k.serveCallout(t, nc, cases)
	events := trial.Must(nc.SubscribeSync("$SYS.ACCOUNT.CLIENT.AUTH.ERR"))
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	seen := map[string][]string{}
	for name := range cases {
		seen[name] = []string{d.login(c.URLs(), name)}
		if !strings.HasPrefix(seen[name][0], "{") {
			seen[name] = append(seen[name], describeEvent(t, events, d.named))
		}
	}
	return seen
}

func TestCalloutInOperatorModeAsNatsServer(t *testing.T) {
	ctx, d := trial.Context(t), newDelegation()
	want := d.trial(ctx, t, trial.Need(t, procs.NatsServer))
	got := d.trial(ctx, t, trial.Weir)
	got["silent"][0] = unjudged.Replace(got["silent"][0])
	for name := range want {
		if name == "signing key of another" { // Weir names the key in its reason
			got[name], want[name] = got[name][:1], want[name][:1]
		}
		if !slices.Equal(got[name], want[name]) {
			t.Errorf("%s:\n got %s\nwant %s", name, strings.Join(got[name], "\n     "), strings.Join(want[name], "\n     "))
		}
	}
}
