package conn

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
)

func parseConf(t *testing.T, text string) *config.Config {
	t.Helper()
	cfg, err := config.Parse(text, "")
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// connectAs returns a CONNECT line with the given additional fields.
func connectAs(fields string) string {
	return "CONNECT {" + strings.TrimSuffix(`"verbose":false,"headers":true,`+fields, ",") + "}\r\n"
}

const (
	noText    = "EOF"
	violation = "-ERR 'Authorization Violation'"
)

// TestRecheck changes the configured users while a client is connected. In the cases without
// expected lines, the client stays connected.
func TestRecheck(t *testing.T) {
	const (
		users       = `authorization { users [ {user: a, password: p}, {user: b, password: p} ] }`
		onlyB       = `authorization { users [ {user: b, password: p} ] }`
		newPassword = `authorization { users [ {user: a, password: q}, {user: b, password: p} ] }`
		single      = `authorization { user: a, password: p }`
		token       = `authorization { token: t }`
		accounts    = `accounts { A { users [ {user: a, password: p} ] }, B { users [ {user: b, password: p} ] } }`
		moved       = `accounts { A { users [ {user: b, password: p} ] }, B { users [ {user: a, password: p} ] } }`
		a           = `"user":"a","pass":"p"`
		withToken   = `"auth_token":"t"`
	)
	for _, c := range []struct {
		what, from, to, client string
		want                   []string
		reason                 Reason
	}{
		{"the same configuration", users, users, a, nil, ""},
		{"the same user elsewhere in the file", users, "\n\n" + users, a, nil, ""},
		{"another user removed", accounts, `accounts { A { users [ {user: a, password: p} ] } }`, a, nil, ""},
		{"the user removed", users, onlyB, a, []string{noText}, ReasonClientClosed},
		{"the user in another account", accounts, moved, a, []string{noText}, ReasonClientClosed},
		{"the account removed", accounts, `accounts { B { users [ {user: b, password: p} ] } }`, a, []string{noText}, ReasonClientClosed},
		{"another password", users, newPassword, a, []string{violation, "EOF"}, ReasonAuthFailure},
		{"another password of the single user", single, `authorization { user: a, password: q }`, a, []string{noText}, ReasonClientClosed},
		{"another token", token, `authorization { token: u }`, withToken, []string{violation, "EOF"}, ReasonAuthFailure},
		{"a hashed token", token, `authorization { token: "$2a$04$tcpOmTH9OJ4GHSPO70TuReMDZR7TQvo.SHVexoIvkDBu7HCqnH4nC" }`, withToken, []string{violation, "EOF"}, ReasonAuthFailure},
		{"no token any more", token, "", withToken, nil, ""},
		{"the single user among users", single, users, a, nil, ""},
		{"authorization removed", users, "", a, []string{noText}, ReasonClientClosed},
		{"authorization added", "", users, "", []string{violation, "EOF"}, ReasonAuthFailure},
		{"authorization added, with credentials that fit", "", users, a, nil, ""},
		{"no_auth_user removed", "no_auth_user: a\n" + users, users, "", []string{violation, "EOF"}, ReasonAuthFailure},
		{"no_auth_user removed, with credentials that fit", "no_auth_user: a\n" + users, users, a, nil, ""},
		{"another password of no_auth_user", "no_auth_user: a\n" + users, "no_auth_user: a\n" + newPassword, "", nil, ""},
		{"another kind of connection", users, `authorization { users [ {user: a, password: p, allowed_connection_types: [MQTT]} ] }`, a, []string{violation, "EOF"}, ReasonAuthFailure},
	} {
		virtualtest.Case(t, c.what, func(t *testing.T) {
			h := startServer(t, parseConf(t, c.from), nil)
			client := h.raw(t)
			client.expect(connectAs(c.client)+"PING\r\n", "PONG")
			if err := h.registry.Update(parseConf(t, c.to)); err != nil {
				t.Fatal(err)
			}
			h.Recheck()
			if c.want == nil {
				client.expect("PING\r\n", "PONG")
				return
			}
			client.expect("", c.want...)
			basetest.Until(t, "the connection is closed", func() bool { return len(h.ClosedConnections()) == 1 })
			if got := h.ClosedConnections()[0].Reason; got != c.reason {
				t.Errorf("reason %q, want %q", got, c.reason)
			}
		})
	}
}

// TestPermissionsChange checks that new permissions remove exactly the subscriptions that they
// forbid, and that they apply to the connected client's next publish.
func TestPermissionsChange(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		user := func(permissions string) *config.Config {
			return parseConf(t, `authorization { users [ {user: a, password: p, permissions: {`+permissions+`}} ] }`)
		}
		h := startServer(t, user(""), nil)
		change := func(permissions string) {
			t.Helper()
			if err := h.registry.Update(user(permissions)); err != nil {
				t.Fatal(err)
			}
			h.Recheck()
		}
		client := h.raw(t)
		client.expect(connectAs(`"user":"a","pass":"p"`)+"SUB foo 1\r\nSUB bar 2\r\nSUB foo q 3\r\nSUB * 4\r\nPING\r\n", "PONG")

		change("subscribe: {deny: foo}")
		client.expect("",
			`-ERR 'Permissions Violation for Subscription to "foo" (sid "1")'`,
			`-ERR 'Permissions Violation for Subscription to "foo" using queue "q" (sid "3")'`)
		client.expect("PUB foo 0\r\n\r\nPUB baz 0\r\n\r\nUNSUB 4\r\nPING\r\n", "MSG baz 4 0", "", "PONG")

		change("publish: {deny: bar}")
		client.expect("PUB bar 0\r\n\r\nSUB foo 5\r\nPUB foo 0\r\n\r\nPING\r\n",
			`-ERR 'Permissions Violation for Publish to "bar"'`, "MSG foo 5 0", "", "PONG")

		change("")
		client.expect("PUB bar 0\r\n\r\nPING\r\n", "MSG bar 2 0", "", "PONG")
	})
}

// TestAccountLimitsChange: new limits of an account hold for connected clients.
func TestAccountLimitsChange(t *testing.T) {
	limited := func(limits string) *config.Config {
		return parseConf(t, `accounts { A { users [ {user: a, password: p} ], limits {`+limits+`} } }`)
	}
	for _, c := range []struct {
		limits string
		want   [][]string // the lines that each client receives, in order of connection
	}{
		{"max_conn: 2", [][]string{{"PONG"}, {"PONG"}, {"-ERR 'maximum account active connections exceeded'", "EOF"}}},
		{"max_subs: 1", [][]string{{"-ERR 'maximum subscriptions exceeded'", "EOF"}, {"PONG"}, {"PONG"}}},
		{"max_payload: 4", [][]string{{"-ERR 'Maximum Payload Violation'", "EOF"}, {"PONG"}, {"PONG"}}},
	} {
		virtualtest.Case(t, c.limits, func(t *testing.T) {
			h := startServer(t, limited(""), nil)
			var clients []*rawClient
			for i := range c.want {
				client := h.raw(t)
				client.expect(connectAs(`"user":"a","pass":"p"`)+strings.Repeat("SUB x 1\r\nSUB x 2\r\n", max(0, 1-i))+"PING\r\n", "PONG")
				clients = append(clients, client)
			}
			if err := h.registry.Update(limited(c.limits)); err != nil {
				t.Fatal(err)
			}
			h.Recheck()
			for i, want := range c.want {
				send := "PING\r\n"
				switch {
				case strings.Contains(want[0], "Payload"):
					send = "PUB y 5\r\nabcde\r\n"
				case want[0] != "PONG":
					send = ""
				}
				clients[i].expect(send, want...)
			}
		})
	}
}

// TestServerLimitsChange: new limits of the server hold for connected clients, too.
func TestServerLimitsChange(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{}, nil)
		var clients []*rawClient
		for range 4 {
			client := h.raw(t)
			client.expect(plainConnect+"PING\r\n", "PONG")
			clients = append(clients, client)
		}
		h.Update(func(c *Config) { c.Limits.MaxConnections = 3 })
		clients[3].expect("", "-ERR 'maximum connections exceeded'", "EOF")
		h.Update(func(c *Config) { c.Limits.MaxPayload = 4 })
		clients[0].expect("PUB x 5\r\nabcde\r\n", "-ERR 'Maximum Payload Violation'", "EOF")
		h.Update(func(c *Config) { c.Limits.MaxControlLine = 10 })
		clients[1].expect("PUB x.x.x.x.x.x.x.x 1\r\na\r\n", "-ERR 'maximum control line exceeded'", "EOF")
		h.Update(func(c *Config) { c.Limits.MaxConnections = 0 })
		clients[2].expect("", "-ERR 'maximum connections exceeded'", "EOF")
	})
}

// TestTraceBegins: operations of a client that was connected before are traced.
func TestTraceBegins(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		log := &traceLog{}
		h := startServerWithLog(t, &config.Config{}, log, nil)
		client := h.raw(t)
		client.expect(plainConnect+"SUB before 1\r\nPING\r\n", "PONG")
		h.Update(func(c *Config) { c.Log.Trace = true })
		client.expect("SUB after 2\r\nPING\r\n", "PONG")
		h.Update(func(c *Config) { c.Log.Trace = false })
		client.expect("SUB again 3\r\nPING\r\n", "PONG")
		if log.has("before") || !log.has("[SUB after 2]") || log.has("again") {
			t.Errorf("traced: %q", log.lines)
		}
	})
}

// deciding is an authenticator whose user stays, ends or is replaced at a recheck, as the test
// sets.
type deciding struct {
	user *account.User
	now  *account.User
	end  account.End
}

func (d *deciding) Authenticate(context.Context, *account.Credentials) (*account.User, error) {
	return d.user, nil
}

func (d *deciding) Recheck(*account.User) (*account.User, account.End) { return d.now, d.end }

// TestDecidedUsers checks that a user that does not come from the configuration is disconnected
// with the error and the reason that its Rechecker chooses.
func TestDecidedUsers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		for _, c := range []struct {
			end    account.End
			want   []string
			reason Reason
		}{
			{account.Stays, nil, ""},
			{account.EndRemoved, []string{noText}, ReasonClientClosed},
			{account.EndCredentials, []string{violation, "EOF"}, ReasonAuthFailure},
			{account.EndUserExpired, []string{"-ERR 'User Authentication Expired'", "EOF"}, "Authentication Expired"},
			{account.EndAccountExpired, []string{"-ERR 'Account Authentication Expired'", "EOF"}, "Authentication Expired"},
			{account.EndRevoked, []string{"-ERR 'User Authentication Revoked'", "EOF"}, "Credentials Revoked"},
			{account.EndUndecided, []string{"EOF"}, ReasonAuthTimeout},
			{account.EndSigningKey, []string{noText}, ReasonAuthFailure},
		} {
			h := startServer(t, &config.Config{}, nil)
			d := &deciding{}
			d.user = &account.User{Name: "U", Account: h.registry.Global(), MaxSubscriptions: -1, MaxPayload: -1, Rechecker: d}
			d.now = d.user
			h.registry.SetAuthenticator(d)
			client := h.raw(t)
			client.expect(plainConnect+"PING\r\n", "PONG")
			d.end = c.end
			h.RecheckAccount(h.registry.System())
			client.expect("PING\r\n", "PONG")
			h.RecheckAccount(h.registry.Global())
			if c.want == nil {
				client.expect("PING\r\n", "PONG")
				continue
			}
			client.expect("", c.want...)
			basetest.Until(t, "the connection is closed", func() bool { return len(h.ClosedConnections()) == 1 })
			if got := h.ClosedConnections()[0].Reason; got != c.reason {
				t.Errorf("end %d: reason %q, want %q", c.end, got, c.reason)
			}
		}
	})
}

// TestUserExpires checks that a client is disconnected when its user expires, also after the expiry
// was extended.
func TestUserExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, &config.Config{}, base.NopLogger{}, nil)
		until := func(d time.Duration, r account.Rechecker) *account.User {
			return &account.User{Name: "U", Account: s.registry.Global(), Expires: time.Now().Add(d), MaxSubscriptions: -1, MaxPayload: -1, Rechecker: r}
		}
		d := &deciding{}
		d.user = until(time.Second, d)
		d.now = d.user
		s.registry.SetAuthenticator(d)
		client := greeted(t, must[net.Conn](t)(s.InProcessConn()))
		client.expect(plainConnect+"PING\r\n", "PONG")
		d.now = until(1800*time.Millisecond, d)
		s.Recheck()
		time.Sleep(1500 * time.Millisecond)
		client.expect("PING\r\n", "PONG")
		time.Sleep(400 * time.Millisecond)
		client.expect("", "-ERR 'User Authentication Expired'", "EOF")
		s.Shutdown()
	})
}

// TestUserExpiresWhenTheClockIsSet checks that a user expires by the wall clock, even if the clock
// is set while the client is connected.
func TestUserExpiresWhenTheClockIsSet(t *testing.T) {
	for _, c := range []struct{ expires, ahead, ends time.Duration }{
		{10 * time.Second, -5 * time.Second, 15 * time.Second},
		{100 * time.Second, 90 * time.Second, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newServer(t, &config.Config{}, base.NopLogger{}, nil)
			clock := basetest.NewClock()
			s.clock = clock
			d := &deciding{}
			d.user = &account.User{Name: "U", Account: s.registry.Global(), Expires: time.Now().Add(c.expires), MaxSubscriptions: -1, MaxPayload: -1, Rechecker: d}
			d.now = d.user
			s.registry.SetAuthenticator(d)
			client := greeted(t, must[net.Conn](t)(s.InProcessConn()))
			client.expect(plainConnect+"PING\r\n", "PONG")
			client.nc.SetReadDeadline(time.Time{})
			go io.Copy(io.Discard, client.nc)
			clock.Set(c.ahead)
			time.Sleep(c.ends - time.Second)
			if len(s.ClosedConnections()) > 0 {
				t.Errorf("clock set by %v: the client was disconnected too early", c.ahead)
			}
			time.Sleep(2 * time.Second)
			if len(s.ClosedConnections()) == 0 {
				t.Errorf("clock set by %v: the client is still connected", c.ahead)
			}
			s.Shutdown()
		})
	}
}
