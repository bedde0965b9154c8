package callout

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/router"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func publicKey(pair nkeys.KeyPair) string { return must(pair.PublicKey()) }

// world is a server with an auth callout, and the keys that a service needs to answer it.
type world struct {
	configured *Configured
	issuer     nkeys.KeyPair
	stranger   nkeys.KeyPair
	xkey       nkeys.KeyPair // the service's X key
	asked      *asked
	client     *account.Credentials
	mu         sync.Mutex
	reasons    []string // the reasons of the events in the service's account
}

// reason returns the reasons of all events so far, joined by semicolons, or "none".
func (w *world) reason() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.reasons) == 0 {
		return "none"
	}
	return strings.Join(w.reasons, "; ")
}

func newWorld(t *testing.T) *world {
	w := &world{issuer: must(nkeys.CreateAccount(nkeys.AlgEd25519)), stranger: must(nkeys.CreateAccount(nkeys.AlgEd25519)), xkey: must(nkeys.CreateCurveKeys(nkeys.AlgX25519))}
	cfg, err := config.Parse(`
		accounts { AUTH { users: [ { user: auth, password: p } ] }, APP { users: [ { user: app, password: p } ] }, OTHER { users: [ { user: other, password: p } ] } }
		authorization { auth_callout { issuer: `+publicKey(w.issuer)+`, account: AUTH, auth_users: [ auth ], xkey: `+publicKey(w.xkey)+` } }`, "")
	if err != nil {
		t.Fatal(err)
	}
	accounts, err := account.NewRegistry(cfg)
	if err != nil {
		t.Fatal(err)
	}
	keys := must(NewKeys())
	requester := NewRequester(Config{
		Keys: keys, Server: jwt.ServerID{Name: "here", ID: keys.ID}, Router: router.New(1), Clock: base.SystemClock, Logger: base.NopLogger{},
		Timeout: func() time.Duration { return 2 * time.Second },
		Refused: func(_ *account.Account, _ *account.Credentials, reason string) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.reasons = append(w.reasons, reason)
		},
	})
	w.configured = NewConfigured(requester, accounts, func() *config.Config { return cfg })
	w.asked = &asked{service: "AUTH", userKey: publicKey(must(nkeys.CreateUser(nkeys.AlgEd25519))), server: keys.ID, xkey: publicKey(w.xkey)}
	w.client = &account.Credentials{User: "joe", ConnectionType: "STANDARD", Client: account.ClientFacts{Host: "192.0.2.7"}}
	return w
}

// answer holds the claims that the service sends, before they are signed.
type answer struct {
	response *jwt.AuthorizationResponseClaims
	user     *jwt.UserClaims
	signs    nkeys.KeyPair // signs the response
	signsFor nkeys.KeyPair // signs the user's claims
}

func (w *world) answer() *answer {
	a := &answer{response: jwt.NewAuthorizationResponseClaims(w.asked.userKey), user: jwt.NewUserClaims(w.asked.userKey), signs: w.issuer, signsFor: w.issuer}
	a.response.Audience, a.user.Audience = w.asked.server, "APP"
	return a
}

func (a *answer) encode() []byte {
	if a.user != nil {
		a.response.Jwt = must(a.user.Encode(a.signsFor))
	}
	return []byte(must(a.response.Encode(a.signs)))
}

func TestAnswersThatLetNobodyIn(t *testing.T) {
	w := newWorld(t)
	now, otherUser := time.Now(), publicKey(must(nkeys.CreateUser(nkeys.AlgEd25519)))
	clock := func(d time.Duration) string { return now.UTC().Add(d).Format(time.TimeOnly) }
	for want, change := range map[string]func(*answer){
		`Auth callout service returned an error: not you`:                            func(a *answer) { a.user, a.response.Error = nil, "not you" },
		`Authorization response had validation errors: Error or Jwt is required`:     func(a *answer) { a.user = nil },
		`Authorization response had validation errors: Only Error or Jwt can be set`: func(a *answer) { a.response.Error = "x" },
		`Authorization response had validation errors: claim is expired`:             func(a *answer) { a.response.Expires = now.Unix() - 9 },
		`Auth callout violation: auth callout response is not for expected user`: func(a *answer) {
			a.response.Subject = publicKey(must(nkeys.CreateUser(nkeys.AlgEd25519)))
		},
		`Auth callout violation: auth callout response is not for server`: func(a *answer) {
			a.response.Audience = publicKey(must(nkeys.CreateServer(nkeys.AlgEd25519)))
		},
		`Auth callout signing key is unknown`: func(a *answer) { a.signs = w.stranger },
		`Expected authorized user of "` + w.asked.userKey + `" but got "` + otherUser + `" on account "AUTH"`: func(a *answer) {
			a.user.Subject = otherUser
		},
		`Error validating user JWT: claim is expired`:                                   func(a *answer) { a.user.Expires = now.Unix() - 9 },
		`Error validating user JWT: claim is not yet valid`:                             func(a *answer) { a.user.NotBefore = now.Unix() + 9 },
		`Error validating user JWT: subject "a..b" cannot contain consecutive ` + "`.`": func(a *answer) { a.user.Pub.Allow.Add("a..b") },
		`Authorized user on account "AUTH" outside of valid connect times`: func(a *answer) {
			a.user.Locale, a.user.Times = "UTC", []jwt.TimeRange{{Start: clock(time.Hour), End: clock(2 * time.Hour)}}
		},
		`Authorized user on account "AUTH" not allowed to use connection type`: func(a *answer) {
			a.user.AllowedConnectionTypes = jwt.StringList{"WEBSOCKET", "FOO"}
		},
		`Bad src Ip 192.0.2.7`:      func(a *answer) { a.user.Src = jwt.CIDRList{"10.0.0.0/8"} },
		`Proxy connection required`: func(a *answer) { a.user.ProxyRequired = true },
		`Wrong issuer for auth callout response on account "AUTH", expected "` + publicKey(w.issuer) + `" got "` + publicKey(w.stranger) + `"`: func(a *answer) {
			a.signsFor = w.stranger
		},
		`Error non operator mode account "AUTH": attempted to use issuer_account`:              func(a *answer) { a.user.IssuerAccount = publicKey(w.stranger) },
		`No valid account "NONE" for auth callout response on account "AUTH": account missing`: func(a *answer) { a.user.Audience = "NONE" },
		`No valid account "" for auth callout response on account "AUTH": account missing`:     func(a *answer) { a.user.Audience = "" },
	} {
		a := w.answer()
		change(a)
		if u, err := w.configured.requester.read(w.asked, a.encode(), w.client, w.configured.judge); err == nil || err.Error() != want {
			t.Errorf("got %v, %v; want %s", u, err, want)
		}
	}
}

func TestAnswersThatAreNoToken(t *testing.T) {
	w := newWorld(t)
	sealed := func(by nkeys.KeyPair) []byte {
		return must(by.Seal(w.answer().encode(), w.configured.requester.cfg.Keys.XKey))
	}
	good := string(w.answer().encode())
	stripped := good[:strings.LastIndexByte(good, '.')+1]
	for _, c := range []struct {
		answer []byte
		want   string // empty: the client is let in
	}{
		{nil, `Auth callout violation: "no reason supplied" on account "AUTH"`},
		{[]byte("hello"), "Expected 3 chunks"},
		{[]byte(stripped), "Claim failed V2 signature verification"},
		{[]byte(good), ""},
		{sealed(w.xkey), ""},
		{sealed(must(nkeys.CreateCurveKeys(nkeys.AlgX25519))), `Error decrypting auth callout response on account "AUTH": nkeys: could not decrypt input`},
	} {
		_, err := w.configured.requester.read(w.asked, c.answer, w.client, w.configured.judge)
		if got := errorText(err); got != c.want {
			t.Errorf("%.20q: got %q, want %q", c.answer, got, c.want)
		}
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestAnswerDecidesWhatTheUserMay(t *testing.T) {
	w := newWorld(t)
	a := w.answer()
	exp := time.Now().Add(time.Hour).Truncate(time.Second)
	a.user.Name, a.user.Expires, a.user.Subs, a.user.Limits.Payload = "Joe", exp.Unix(), 3, 99
	a.user.Pub.Allow.Add("a")
	a.user.Src = jwt.CIDRList{"10.0.0.0/8", "192.0.2.0/24"}
	a.user.AllowedConnectionTypes = jwt.StringList{"FOO", "standard"}
	u, err := w.configured.requester.read(w.asked, a.encode(), w.client, w.configured.judge)
	if err != nil {
		t.Fatal(err)
	}
	if u.Name != "Joe" || u.Account.Name() != "APP" || !u.Expires.Equal(exp.Add(time.Second)) || u.MaxSubscriptions != 3 || u.MaxPayload != 99 {
		t.Errorf("got %+v", u)
	}
	if !u.Permissions.CanPublish("a") || u.Permissions.CanPublish("b") || !u.Permissions.CanSubscribe("b", "") {
		t.Error("permissions are not those of the answer")
	}

	a = w.answer()
	a.user.Audience = "AUTH"
	if u, err = w.configured.requester.read(w.asked, a.encode(), w.client, w.configured.judge); err != nil {
		t.Fatal(err)
	}
	if u.Name != "joe" || u.Permissions.CanPublish(requestSubject) || !u.Permissions.CanPublish("a") {
		t.Errorf("a user of the service's account: %+v", u)
	}
}
