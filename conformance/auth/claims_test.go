package auth

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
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

// claimsCase is a user of an account of its own.
type claimsCase struct {
	account func(*jwt.AccountClaims)
	user    func(*jwt.UserClaims)
	// signer selects the key that signs the user: signingKey, scopedKey, strangeKey, or empty for
	// the account's identity key.
	signer string
	// change modifies the account's claims, which are then pushed while the user is connected. If
	// ends is set, the push must end the connection.
	change func(c *jwt.AccountClaims, user string)
	ends   bool
}

const (
	signingKey = "signing"
	// Users of this key may request their user info, and publish to subjects with their name and
	// tags.
	scopedKey  = "scoped"
	strangeKey = "stranger"
)

var claimsCases = map[string]claimsCase{
	"plain":               {},
	"own permissions":     {account: denyByDefault, user: func(c *jwt.UserClaims) { c.Pub.Allow.Add("$SYS.REQ.USER.INFO", "x"); c.Sub.Deny.Add("y") }},
	"default permissions": {account: denyByDefault},
	"replies": {user: func(c *jwt.UserClaims) {
		c.Pub.Allow.Add("$SYS.REQ.USER.INFO")
		c.Resp = &jwt.ResponsePermission{MaxMsgs: 1, Expires: time.Second}
	}},
	"template":             {signer: scopedKey, user: func(c *jwt.UserClaims) { c.SetScoped(true); c.Tags.Add("team:x") }},
	"template without tag": {signer: scopedKey, user: func(c *jwt.UserClaims) { c.SetScoped(true) }},
	"template and limits":  {signer: scopedKey},
	"stranger":             {signer: strangeKey},
	"expired":              {user: func(c *jwt.UserClaims) { c.Expires = 1 }},
	"not yet":              {user: func(c *jwt.UserClaims) { c.NotBefore = time.Now().Unix() + 1000 }},
	"network":              {user: func(c *jwt.UserClaims) { c.Src.Add("192.0.2.0/24") }},
	"connection type":      {user: func(c *jwt.UserClaims) { c.AllowedConnectionTypes.Add("MQTT") }},
	"bearer":               {user: isBearer},
	"bearer not allowed":   {user: isBearer, account: noBearer},
	"no connections":       {account: func(c *jwt.AccountClaims) { c.Limits.Conn = 0 }},
	"expired account":      {account: func(c *jwt.AccountClaims) { c.Expires = 1 }},

	"same again":       {change: func(*jwt.AccountClaims, string) {}},
	"subscriptions":    {change: func(c *jwt.AccountClaims, _ string) { c.Limits.Subs = 1 }, ends: true},
	"connections":      {change: func(c *jwt.AccountClaims, _ string) { c.Limits.Conn = 0 }, ends: true},
	"bearer no longer": {user: isBearer, change: func(c *jwt.AccountClaims, _ string) { noBearer(c) }, ends: true},
	"key removed":      {signer: signingKey, change: func(c *jwt.AccountClaims, _ string) { clear(c.SigningKeys) }, ends: true},
	"revoked":          {change: func(c *jwt.AccountClaims, user string) { c.Revoke(user) }, ends: true},
	"all revoked":      {change: func(c *jwt.AccountClaims, _ string) { c.Revoke(jwt.All) }, ends: true},
	"subject denied":   {change: func(c *jwt.AccountClaims, _ string) { c.DefaultPermissions.Sub.Deny.Add("a") }},
	"account expires":  {change: func(c *jwt.AccountClaims, _ string) { c.Expires = time.Now().Unix() + 1 }, ends: true},
	"logins are left": {change: func(c *jwt.AccountClaims, _ string) {
		c.Authorization.AuthUsers.Add(creds.PublicKey(trial.Must(nkeys.CreateUser(nkeys.AlgEd25519))))
	}},
	"mapping":             {change: func(c *jwt.AccountClaims, _ string) { c.Mappings = jwt.Mapping{"a": {{Subject: "b"}}} }},
	"template has a role": {signer: scopedKey, user: func(c *jwt.UserClaims) { c.SetScoped(true) }, change: describeScopes, ends: true},
}

func denyByDefault(c *jwt.AccountClaims) { c.DefaultPermissions.Pub.Deny.Add("no") }

func isBearer(c *jwt.UserClaims) { c.BearerToken = true }

func noBearer(c *jwt.AccountClaims) { c.Limits.DisallowBearer = true }

func describeScopes(c *jwt.AccountClaims, _ string) {
	for _, scope := range c.SigningKeys {
		if s, ok := scope.(*jwt.UserScope); ok {
			s.Role = "writer"
		}
	}
}

// claimsUser is a case with its keys.
type claimsUser struct {
	claimsCase
	name   string
	claims *jwt.AccountClaims
	option nats.Option
	key    string
}

func newClaimsUser(name string, c claimsCase) *claimsUser {
	account, pair := trial.Must(nkeys.CreateAccount(nkeys.AlgEd25519)), trial.Must(nkeys.CreateUser(nkeys.AlgEd25519))
	u := &claimsUser{claimsCase: c, name: name, claims: jwt.NewAccountClaims(creds.PublicKey(account)), key: creds.PublicKey(pair)}
	u.claims.Name = name
	if c.account != nil {
		c.account(u.claims)
	}
	signer := account
	user := jwt.NewUserClaims(u.key)
	user.Name = "joe"
	if c.signer != "" {
		signer, user.IssuerAccount = trial.Must(nkeys.CreateAccount(nkeys.AlgEd25519)), u.claims.Subject
	}
	switch c.signer {
	case signingKey:
		u.claims.SigningKeys.Add(creds.PublicKey(signer))
	case scopedKey:
		scope := jwt.NewUserScope()
		scope.Key = creds.PublicKey(signer)
		scope.Template.Pub.Allow.Add("$SYS.REQ.USER.INFO", "to.{{name()}}.{{tag(team)}}")
		u.claims.SigningKeys.AddScopedSigner(scope)
	}
	if c.user != nil {
		c.user(user)
	}
	u.option = nats.UserJWTAndSeed(trial.Must(user.Encode(signer)), string(trial.Must(pair.Seed())))
	return u
}

// stringLists matches JSON lists of strings. They are sorted, because nats-server lists permissions
// in any order.
var stringLists = regexp.MustCompile(`\["[^]]*"\]`)

func sortList(list string) string {
	items := strings.Split(strings.Trim(list, "[]"), ",")
	slices.Sort(items)
	return "[" + strings.Join(items, ",") + "]"
}

// trial logs the user in, pushes the change, and describes the result as the client sees it.
func (u *claimsUser) trial(url string, push func(*jwt.AccountClaims) string) string {
	var errs []string
	ended := make(chan struct{})
	nc, err := nats.Connect(url, u.option, nats.NoReconnect(), nats.ClosedHandler(func(*nats.Conn) { close(ended) }),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { errs = append(errs, err.Error()) }))
	if err != nil {
		return err.Error()
	}
	defer nc.Close()
	info, err := userInfo(nc)
	if err != nil {
		return err.Error()
	}
	if u.change == nil {
		return stringLists.ReplaceAllStringFunc(withoutKeys(info), sortList)
	}
	a, b := trial.Must(nc.SubscribeSync("a")), trial.Must(nc.SubscribeSync("b"))
	if err := nc.Flush(); err != nil {
		return err.Error()
	}
	u.change(u.claims, u.key)
	answer := push(u.claims)
	if u.ends {
		select {
		case <-ended:
			return fmt.Sprintf("%s; ended with %q, %v", answer, errs, nc.LastError())
		case <-time.After(5 * time.Second):
			return "stays connected"
		}
	}
	if err := nc.Flush(); err != nil {
		return err.Error()
	}
	told := nc.LastError()
	if nc.Publish("a", nil) != nil || nc.Flush() != nil {
		return "is disconnected"
	}
	atA, _, _ := a.Pending()
	atB, _, _ := b.Pending()
	return fmt.Sprintf("%s; %v; %d messages at a, %d at b", answer, told, atA, atB)
}

func claimsTrial(ctx context.Context, t *testing.T, program string) map[string]string {
	t.Helper()
	operator, system, admin := trial.Must(nkeys.CreateOperator(nkeys.AlgEd25519)), trial.Must(nkeys.CreateAccount(nkeys.AlgEd25519)), trial.Must(nkeys.CreateUser(nkeys.AlgEd25519))
	claims := jwt.NewOperatorClaims(creds.PublicKey(operator))
	claims.SystemAccount = creds.PublicKey(system)
	config := &strings.Builder{}
	fmt.Fprintf(config, "operator: %s\nresolver: MEMORY\nresolver_preload {\n", trial.Must(claims.Encode(operator)))
	preload := func(c *jwt.AccountClaims) { fmt.Fprintf(config, "%s: %s\n", c.Subject, trial.Must(c.Encode(operator))) }
	preload(jwt.NewAccountClaims(claims.SystemAccount))
	var users []*claimsUser
	for _, name := range slices.Sorted(maps.Keys(claimsCases)) {
		u := newClaimsUser(name, claimsCases[name])
		preload(u.claims)
		users = append(users, u)
	}
	config.WriteString("}\n")
	c, err := procs.New(procs.Spec{Bin: program, Dir: filepath.Join(t.TempDir(), "one"), Nodes: 1, Extra: config.String()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Kill)
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
	token := trial.Must(jwt.NewUserClaims(creds.PublicKey(admin)).Encode(system))
	nc := trial.Must(nats.Connect(c.URLs(), nats.UserJWTAndSeed(token, string(trial.Must(admin.Seed())))))
	t.Cleanup(nc.Close)
	push := func(c *jwt.AccountClaims) string {
		m, err := nc.Request("$SYS.REQ.ACCOUNT."+c.Subject+".CLAIMS.UPDATE", []byte(trial.Must(c.Encode(operator))), 5*time.Second)
		if err != nil {
			return err.Error()
		}
		var answer struct {
			Data, Error struct{ Message, Description string }
		}
		if err := json.Unmarshal(m.Data, &answer); err != nil {
			return err.Error()
		}
		return answer.Data.Message + answer.Error.Description
	}
	seen := map[string]string{}
	for _, u := range users {
		seen[u.name] = u.trial(c.URLs(), push)
	}
	return seen
}

// TestClaimsAsNatsServer logs in users of accounts that an operator signed, and changes the
// accounts while the users are connected. Both servers must treat them alike.
func TestClaimsAsNatsServer(t *testing.T) {
	ctx := trial.Context(t)
	want := claimsTrial(ctx, t, trial.Need(t, procs.NatsServer))
	got := claimsTrial(ctx, t, trial.Weir)
	for name := range want {
		if got[name] != want[name] {
			t.Errorf("%s:\n got %s\nwant %s", name, got[name], want[name])
		}
	}
}
