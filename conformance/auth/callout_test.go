package auth

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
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

// calloutKeys holds the keys of a callout service.
type calloutKeys struct{ issuer, stranger, curve nkeys.KeyPair }

func newCalloutKeys() *calloutKeys {
	return &calloutKeys{issuer: trial.Must(nkeys.CreateAccount(nkeys.AlgEd25519)), stranger: trial.Must(nkeys.CreateAccount(nkeys.AlgEd25519)), curve: trial.Must(nkeys.CreateCurveKeys(nkeys.AlgX25519))}
}

// config is the same for every server: one account each for the service, its users and the system.
func (k *calloutKeys) config() string {
	return fmt.Sprintf(`
accounts {
  AUTH { users: [ { user: auth, password: p } ] }
  APP { users: [ { user: static, password: p } ] }
  SYS { users: [ { user: sys, password: p } ] }
}
system_account: SYS
authorization {
  timeout: 1
  auth_callout { issuer: %s, account: AUTH, auth_users: [ auth, sys ], xkey: %s }
}
`, creds.PublicKey(k.issuer), creds.PublicKey(k.curve))
}

// calloutAnswer is the service's answer about a client, before it is signed.
type calloutAnswer struct {
	response *jwt.AuthorizationResponseClaims
	user     *jwt.UserClaims
	signs    nkeys.KeyPair // the key that signs the response
	signsFor nkeys.KeyPair // the key that signs the user's claims
	raw      *string       // if set, this text is sent instead of the response
	silent   bool
}

// calloutCases maps the user name that a client presents to a change of the service's default
// answer.
func (k *calloutKeys) calloutCases() map[string]func(*calloutAnswer) {
	text := func(s string) func(*calloutAnswer) { return func(a *calloutAnswer) { a.raw = &s } }
	return map[string]func(*calloutAnswer){
		"good":    func(*calloutAnswer) {},
		"static":  func(*calloutAnswer) {},
		"unnamed": func(a *calloutAnswer) { a.user.Name = "" },
		"bound":   func(a *calloutAnswer) { a.user.Pub.Allow.Add("$SYS.REQ.USER.INFO"); a.user.Sub.Deny.Add("b") },
		"replies": func(a *calloutAnswer) { a.user.Resp = &jwt.ResponsePermission{MaxMsgs: 3, Expires: time.Minute} },
		"service": func(a *calloutAnswer) { a.user.Audience = "AUTH" },
		"global":  func(a *calloutAnswer) { a.user.Audience = "$G" },

		"silent":   func(a *calloutAnswer) { a.silent = true },
		"empty":    text(""),
		"no token": text("hello"),
		"refused":  func(a *calloutAnswer) { a.response.Error, a.user = "no thanks", nil },
		"both":     func(a *calloutAnswer) { a.response.Error = "no thanks" },
		"neither":  func(a *calloutAnswer) { a.user = nil },
		"other user": func(a *calloutAnswer) {
			a.response.Subject = creds.PublicKey(trial.Must(nkeys.CreateUser(nkeys.AlgEd25519)))
		},
		"other server": func(a *calloutAnswer) {
			a.response.Audience = creds.PublicKey(trial.Must(nkeys.CreateServer(nkeys.AlgEd25519)))
		},
		"stranger":      func(a *calloutAnswer) { a.signs = k.stranger },
		"user's signer": func(a *calloutAnswer) { a.signsFor = k.stranger },
		"user's subject": func(a *calloutAnswer) {
			a.user.Subject = creds.PublicKey(trial.Must(nkeys.CreateUser(nkeys.AlgEd25519)))
		},
		"expired": func(a *calloutAnswer) { a.user.Expires = time.Now().Add(-time.Hour).Unix() },
		"not yet": func(a *calloutAnswer) { a.user.NotBefore = time.Now().Add(time.Hour).Unix() },
		"hours": func(a *calloutAnswer) {
			from := time.Now().UTC().Add(2 * time.Hour)
			a.user.Locale, a.user.Times = "UTC", []jwt.TimeRange{{Start: from.Format(time.TimeOnly), End: from.Add(time.Hour).Format(time.TimeOnly)}}
		},
		"websocket only": func(a *calloutAnswer) { a.user.AllowedConnectionTypes.Add("WEBSOCKET") },
		"issuer account": func(a *calloutAnswer) { a.user.IssuerAccount = creds.PublicKey(k.stranger) },
		"no account":     func(a *calloutAnswer) { a.user.Audience = "NONE" },
	}
}

// serveCallout answers each request according to the case for the client's user name. It subscribes
// in a queue group, as a service with several instances does.
func (k *calloutKeys) serveCallout(t *testing.T, nc *nats.Conn, cases map[string]func(*calloutAnswer)) {
	t.Helper()
	_, err := nc.QueueSubscribe("$SYS.REQ.USER.AUTH", "callout", func(m *nats.Msg) {
		server := m.Header.Get("Nats-Server-Xkey")
		token, err := k.curve.Open(m.Data, server)
		if err != nil {
			t.Errorf("the request is not encrypted for the service: %v", err)
			return
		}
		request := trial.Must(jwt.DecodeAuthorizationRequestClaims(string(token)))
		if request.Issuer != request.Server.ID {
			t.Errorf("the request is signed by %s, not by the server", request.Issuer)
		}
		change := cases[request.ConnectOptions.Username]
		if change == nil {
			t.Errorf("asked about %q", request.ConnectOptions.Username)
			return
		}
		if answer := k.answer(request, change); answer != nil {
			_ = m.Respond(trial.Must(k.curve.Seal(answer, server)))
		}
	})
	if err != nil || nc.Flush() != nil {
		t.Fatalf("subscribe the service: %v", err)
	}
}

func (k *calloutKeys) answer(r *jwt.AuthorizationRequestClaims, change func(*calloutAnswer)) []byte {
	a := &calloutAnswer{
		response: jwt.NewAuthorizationResponseClaims(r.UserNkey), user: jwt.NewUserClaims(r.UserNkey), signs: k.issuer, signsFor: k.issuer,
	}
	a.response.Audience, a.user.Audience, a.user.Name = r.Server.ID, "APP", "known as "+r.ConnectOptions.Username
	change(a)
	switch {
	case a.silent:
		return nil
	case a.raw != nil:
		return []byte(*a.raw)
	case a.user != nil:
		a.response.Jwt = trial.Must(a.user.Encode(a.signsFor))
	}
	return []byte(trial.Must(a.response.Encode(a.signs)))
}

func connectAs(t *testing.T, url, user string) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(url, nats.UserInfo(user, "p"), nats.Name("trial"))
	if err != nil {
		t.Fatalf("connect as %s: %v", user, err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// login connects as a user, and returns the client's user info or the error.
func login(url, user string) string {
	nc, err := nats.Connect(url, nats.UserInfo(user, "p"), nats.Name("trial"), nats.NoReconnect())
	if err != nil {
		return err.Error()
	}
	defer nc.Close()
	info, err := userInfo(nc)
	if err != nil {
		return err.Error()
	}
	return info
}

// userInfo requests $SYS.REQ.USER.INFO, and returns the data of the answer with its lists sorted.
func userInfo(nc *nats.Conn) (string, error) {
	m, err := nc.Request("$SYS.REQ.USER.INFO", nil, 5*time.Second)
	if err != nil {
		return "", fmt.Errorf("info: %w", err)
	}
	var info struct{ Data map[string]any }
	if err := json.Unmarshal(m.Data, &info); err != nil {
		return "", err
	}
	sortLists(info.Data) // nats-server lists permissions in any order
	text, err := json.Marshal(info.Data)
	return string(text), err
}

// sortLists puts the texts of all lists in a document in order.
func sortLists(doc any) {
	switch v := doc.(type) {
	case map[string]any:
		for _, field := range v {
			sortLists(field)
		}
	case []any:
		slices.SortFunc(v, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	}
}

// seenEvent holds the fields of the event about a refused client that both servers must agree on.
type seenEvent struct {
	Type   string
	Client struct {
		Acc, User, Name, Lang, Kind string
		NameTag                     string `json:"name_tag"`
		ClientType                  string `json:"client_type"`
	}
	Reason string
}

var someKey = regexp.MustCompile(`\b([ANU])[A-Z2-7]{55}\b`)

func withoutKeys(text string) string { return someKey.ReplaceAllString(text, "$1-key") }

// calloutTrial logs in the client of each case at a server of the given program. It returns each
// client's result and, for a refused client, the events about it.
func calloutTrial(ctx context.Context, t *testing.T, program string, k *calloutKeys) map[string][]string {
	t.Helper()
	c, err := procs.New(procs.Spec{Bin: program, Dir: filepath.Join(t.TempDir(), "one"), Nodes: 1, Extra: k.config()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Kill)
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
	url := c.URLs()
	k.serveCallout(t, connectAs(t, url, "auth"), k.calloutCases())
	var events []*nats.Subscription
	for user, subject := range map[string]string{"auth": "$SYS.ACCOUNT.CLIENT.AUTH.ERR", "sys": "$SYS.SERVER.*.CLIENT.AUTH.ERR"} {
		nc := connectAs(t, url, user)
		events = append(events, trial.Must(nc.SubscribeSync(subject)))
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	seen := map[string][]string{}
	for name := range k.calloutCases() {
		seen[name] = []string{login(url, name)}
		if strings.HasPrefix(seen[name][0], "{") {
			continue
		}
		for _, sub := range events {
			seen[name] = append(seen[name], describeEvent(t, sub, withoutKeys))
		}
		slices.Sort(seen[name])
	}
	return seen
}

func describeEvent(t *testing.T, sub *nats.Subscription, hideKeys func(string) string) string {
	t.Helper()
	m, err := sub.NextMsg(5 * time.Second)
	if err != nil {
		return err.Error()
	}
	var e seenEvent
	if err := json.Unmarshal(m.Data, &e); err != nil {
		return err.Error()
	}
	return hideKeys(fmt.Sprintf("%s: %+v", m.Subject, e))
}

// unjudged turns Weir's words for a login without an answer into those of nats-server.
var unjudged = strings.NewReplacer("Login Unavailable", "Authorization Violation", "Auth Callout Unavailable", "Authentication Failure")

func TestCalloutAsNatsServer(t *testing.T) {
	ctx, k := trial.Context(t), newCalloutKeys()
	want := calloutTrial(ctx, t, trial.Need(t, procs.NatsServer), k)
	got := calloutTrial(ctx, t, trial.Weir, k)
	delete(want, "user's signer") // Weir's reason names both keys, and nats-server's names none
	for i, line := range got["silent"] {
		got["silent"][i] = unjudged.Replace(line)
	}
	for name := range want {
		if !slices.Equal(got[name], want[name]) {
			t.Errorf("%s:\n got %s\nwant %s", name, strings.Join(got[name], "\n     "), strings.Join(want[name], "\n     "))
		}
	}
}

// TestCalloutServiceOnAnotherNode checks that all servers of a cluster use a callout service that
// is connected to only one of them.
func TestCalloutServiceOnAnotherNode(t *testing.T) {
	k := newCalloutKeys()
	c := trial.StartCluster(trial.Context(t), t, 3, k.config())
	k.serveCallout(t, connectAs(t, c.Nodes[2].URL(), "auth"), k.calloutCases())
	for _, n := range c.Nodes {
		if seen := login(n.URL(), "good"); !strings.Contains(seen, `"user":"known as good"`) {
			t.Errorf("%s: %s", n.Name, seen)
		}
		if seen := login(n.URL(), "refused"); !strings.EqualFold(seen, nats.ErrAuthorization.Error()) {
			t.Errorf("%s: %s", n.Name, seen)
		}
	}
}
