package conn

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
)

func login(user string) string {
	return fmt.Sprintf(`CONNECT {"verbose":false,"headers":true,"no_responders":true,"protocol":1,"user":%q,"pass":%q}`+"\r\n", user, user)
}

// closedReason waits until a connection has closed and returns the reason.
func (h *harness) closedReason(t *testing.T) Reason {
	t.Helper()
	basetest.Until(t, "a closed connection", func() bool { return len(h.ClosedConnections()) > 0 })
	return h.ClosedConnections()[0].Reason
}

func usersConfig() *config.Config {
	responses := config.ResponsePermission{MaxMsgs: 2, Expires: time.Hour}
	return &config.Config{Authorization: config.Authorization{Users: []config.User{
		{Username: "a", Password: "a"},
		{Username: "p", Password: "p", Permissions: &config.Permissions{
			Publish:   config.SubjectPermission{Allow: []string{"ok.>", "x.*"}, Deny: []string{"ok.no"}},
			Subscribe: config.SubjectPermission{Allow: []string{"ok.>", "q.> q1"}, Deny: []string{"ok.no", "ok.deny.*", "ok.work slow"}},
		}},
		{Username: "r", Password: "r", Permissions: &config.Permissions{
			Subscribe: config.SubjectPermission{Allow: []string{"svc"}}, Responses: &responses,
		}},
	}}}
}

func TestPermissionTexts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, usersConfig(), nil)
		c := h.raw(t)
		c.expect(login("p")+"PUB no.x 1\r\na\r\n", `-ERR 'Permissions Violation for Publish to "no.x"'`)
		c.expect("PUB ok.no 1\r\na\r\n", `-ERR 'Permissions Violation for Publish to "ok.no"'`)
		c.expect("CONNECT {\"pedantic\":false}\r\nPUB no..x 1\r\na\r\n", `-ERR 'Permissions Violation for Publish to "no..x"'`)
		c.expect("SUB bad 1\r\n", `-ERR 'Permissions Violation for Subscription to "bad"'`)
		c.expect("SUB q.a q2 1\r\n", `-ERR 'Permissions Violation for Subscription to "q.a" using queue "q2"'`)
		c.expect("SUB ok.> 2\r\nPUB ok.deny.a 1\r\na\r\nPUB ok.yes bad.reply 1\r\na\r\n", "MSG ok.yes 2 bad.reply 1", "a")
		c.expect("PUB ok.yes 0\r\n\r\nPUB ok.no 0\r\n\r\nPUB ok.yes 0\r\n\r\n",
			"MSG ok.yes 2 0", "", `-ERR 'Permissions Violation for Publish to "ok.no"'`, "MSG ok.yes 2 0", "")
	})
}

// A subject that is denied for a queue group is not delivered through a wildcard subscription in
// that group either.
func TestDeniedQueueBesideWildcard(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, usersConfig(), nil)
		c := h.raw(t)
		c.expect(login("p")+"SUB ok.work slow 1\r\n", `-ERR 'Permissions Violation for Subscription to "ok.work" using queue "slow"'`)
		c.expect("SUB ok.* slow 1\r\nPUB ok.work 0\r\n\r\nPUB ok.other 0\r\n\r\n", "MSG ok.other 1 0", "")
		c.expect("SUB ok.* quick 2\r\nPUB ok.work 0\r\n\r\n", "MSG ok.work 2 0", "")
	})
}

func TestAllowResponses(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, usersConfig(), nil)
		requestor, responder := h.raw(t), h.raw(t)
		responder.expect(login("r")+"SUB svc 1\r\nPING\r\n", "PONG")
		requestor.expect(login("a")+"SUB rep 1\r\nPUB svc rep 1\r\na\r\nPING\r\n", "PONG")
		responder.expect("", "MSG svc 1 rep 1", "a")
		responder.expect("PUB rep 1\r\n1\r\nPUB rep 1\r\n2\r\nPUB rep 1\r\n3\r\n", `-ERR 'Permissions Violation for Publish to "rep"'`)
		requestor.expect("PING\r\n", "MSG rep 1 1", "1", "MSG rep 1 1", "2", "PONG")
	})
}

func TestAuthentication(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, usersConfig(), nil)
		for _, first := range []string{
			login("nobody"), "CONNECT {}\r\n", "PING\r\n", "PUB a 1\r\na\r\n", "SUB a 1\r\n",
			`CONNECT {"user":"a","pass":"b"}` + "\r\n",
			"PUB a 1000000\r\n", // the server does not wait for the payload
		} {
			h.raw(t).expect(first, "-ERR 'Authorization Violation'", "EOF")
		}
		if r := h.closedReason(t); r != ReasonAuthFailure {
			t.Fatal(r)
		}
		nc := h.connect(t, nats.UserInfo("a", "a"))
		m := must[*nats.Msg](t)(nc.Request("$SYS.REQ.USER.INFO", nil, basetest.Patience))
		if !strings.Contains(string(m.Data), `"data":{"user":"a","account":"$G","account_name":"$G"}`) {
			t.Fatalf("%s", m.Data)
		}
	})
}

func TestNoAuthUser(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		cfg := usersConfig()
		cfg.NoAuthUser = "p"
		h := startServer(t, cfg, nil)
		h.raw(t).expect("PUB no.x 0\r\n\r\n", `-ERR 'Permissions Violation for Publish to "no.x"'`)
		h.raw(t).expect(login("nobody"), "-ERR 'Authorization Violation'", "EOF")
		h.raw(t).expect(login("a")+"PUB no.x 0\r\n\r\nPING\r\n", "PONG")
	})
}

func TestNKey(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		kp := must[nkeys.KeyPair](t)(nkeys.CreateUser(nkeys.AlgEd25519))
		pub := must[string](t)(kp.PublicKey())
		h := startServer(t, &config.Config{Accounts: []config.Account{{
			Name: "A", Users: []config.User{{NKey: pub}},
			Limits: config.AccountLimits{MaxConnections: -1, MaxSubscriptions: -1, MaxPayload: -1},
		}}}, nil)
		nc := h.connect(t, nats.Nkey(pub, kp.Sign))
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		if c := h.Connections(); len(c) != 1 || c[0].Account != "A" || c[0].AuthorizedUser != pub {
			t.Fatalf("%+v", c[0])
		}
	})
}

func TestAuthTimeout(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, usersConfig(), func(c *Config) { c.AuthTimeout = time.Millisecond })
		h.raw(t).expect("", "-ERR 'Authentication Timeout'", "EOF")
		if r := h.closedReason(t); r != ReasonAuthTimeout {
			t.Fatal(r)
		}
	})
}

// busy is an authenticator that is too busy to compare passwords.
type busy struct{}

func (busy) Authenticate(context.Context, *account.Credentials) (*account.User, error) {
	return nil, account.ErrBusy
}

// TestBusyLogin checks that a server that is too busy to check credentials reports no
// violation. Stock clients stop reconnecting when their credentials are refused twice.
func TestBusyLogin(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, usersConfig(), nil)
		h.registry.SetAuthenticator(busy{})
		h.raw(t).expect(login("a"), "-ERR 'Login Unavailable'", "EOF")
		if r := h.closedReason(t); r != ReasonAuthTimeout {
			t.Error(r)
		}
	})
}

// TestSlowClientIsNotStale checks that a client on a slow link stays connected while it reads. It
// cannot answer a ping before it has read the messages that are queued ahead of the ping.
func TestSlowClientIsNotStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, &config.Config{}, base.NopLogger{}, func(c *Config) {
			c.Limits.PingInterval, c.Limits.PingMax = 5*time.Second, 2
		})
		connect := func() *rawClient { return greeted(t, must[net.Conn](t)(s.InProcessConn())) }
		slow, publisher := connect(), connect()
		slow.send(plainConnect + "SUB a 1\r\n")
		synctest.Wait()
		publisher.send(plainConnect + strings.Repeat("PUB a 1000000\r\n"+strings.Repeat("x", 1_000_000)+"\r\n", 8))
		for second := range 30 {
			time.Sleep(time.Second)
			if _, err := io.CopyN(io.Discard, slow.r, 250_000); err != nil {
				t.Fatalf("after %d s: %v", second, err)
			}
		}
	})
}

// TestClientsShareWhatMayWait checks that a client that does not read is disconnected when it
// exhausts the limit on pending bytes of all clients, long before it reaches its own limit.
func TestClientsShareWhatMayWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, &config.Config{}, base.NopLogger{}, func(c *Config) { c.PendingOfAll = 2 << 20 })
		connect := func() *rawClient { return greeted(t, must[net.Conn](t)(s.InProcessConn())) }
		silent, publisher := connect(), connect()
		silent.send(plainConnect + "SUB a 1\r\n")
		synctest.Wait()
		publisher.send(plainConnect + strings.Repeat("PUB a 100000\r\n"+strings.Repeat("x", 100_000)+"\r\n", 20))
		time.Sleep(time.Second)
		if n, err := io.Copy(io.Discard, silent.r); err != nil || n > 2<<20 {
			t.Errorf("read %d bytes: %v", n, err)
		}
		if n := s.Stats().SlowConsumers; n != 1 {
			t.Errorf("%d slow consumers", n)
		}
	})
}

// A client that does not answer pings is disconnected, and a client that answers stays connected.
func TestStaleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, &config.Config{}, base.NopLogger{}, func(c *Config) {
			c.Limits.PingInterval, c.Limits.PingMax = 5*time.Second, 2
		})
		connect := func() *rawClient { return greeted(t, must[net.Conn](t)(s.InProcessConn())) }
		for i, first := range []string{plainConnect + "SUB a 1\r\n", ""} {
			c := connect()
			c.send(first)
			for _, want := range []string{"PING", "PING", "-ERR 'Stale Connection'", "EOF"} {
				if got := c.lineOrPing(); got != want {
					t.Fatalf("after %q: got %q, want %q", first, got, want)
				}
			}
			synctest.Wait()
			if closed := s.ClosedConnections(); len(closed) != i+1 || closed[i].Reason != ReasonStale || s.Stats().StaleConnections != int64(i+1) {
				t.Fatalf("after %q: %+v", first, closed)
			}
		}
		alive := connect()
		alive.send(plainConnect)
		for range 10 {
			if got := alive.lineOrPing(); got != "PING" {
				t.Fatal(got)
			}
			time.Sleep(time.Millisecond)
			alive.send("PONG\r\n")
		}
		synctest.Wait()
		if all := s.Connections(); len(all) != 1 || all[0].RTT != time.Millisecond {
			t.Errorf("%d connections: %+v", len(all), all)
		}
	})
}

// skippingClock shows a later time than the timers know, as after a server was suspended.
type skippingClock struct {
	base.Clock
	skipped atomic.Int64
}

func (c *skippingClock) Now() time.Time { return c.Clock.Now().Add(time.Duration(c.skipped.Load())) }

func (c *skippingClock) Elapsed() time.Duration {
	return c.Clock.Elapsed() + time.Duration(c.skipped.Load())
}

// TestSuspendedServerReadsFirst checks that a server that was suspended reads the data that clients
// have sent meanwhile, before it disconnects clients for being silent too long.
func TestSuspendedServerReadsFirst(t *testing.T) {
	const limit = 10 * time.Second
	for _, hasSent := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			clock := &skippingClock{Clock: base.SystemClock}
			s := newServer(t, &config.Config{}, base.NopLogger{}, nil)
			s.clock = clock
			c := greeted(t, must[net.Conn](t)(s.InProcessConn()))
			c.send(plainConnect)
			synctest.Wait()
			for _, connection := range s.connections {
				connection.attached().EndWhenSilent(limit)
			}
			clock.skipped.Store(int64(2 * lateTimer))
			time.Sleep(limit)
			synctest.Wait()
			if hasSent {
				c.send("PUB a 0\r\n\r\n")
			}
			time.Sleep(secondLook)
			synctest.Wait()
			if ended := len(s.Connections()) == 0; ended == hasSent {
				t.Errorf("the client has sent something: %t, ended: %t", hasSent, ended)
			}
		})
	}
}

func TestMaxConnections(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{}, func(c *Config) { c.Limits.MaxConnections = 1 })
		first := h.connect(t)
		h.raw(t).expect(plainConnect+"PUB a 0\r\n\r\n", "-ERR 'maximum connections exceeded'", "EOF")
		if r := h.closedReason(t); r != ReasonMaxConnections {
			t.Fatal(r)
		}
		if n := h.Stats().InMsgs; n != 0 {
			t.Errorf("%d messages of a client that was sent away were taken", n)
		}
		first.Close()
		basetest.Until(t, "no connection", func() bool { return h.Stats().Connections == 0 })
		h.connect(t)
	})
}

func TestAccountLimits(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{Accounts: []config.Account{{
			Name: "A", Users: []config.User{{Username: "u", Password: "u"}},
			Limits: config.AccountLimits{MaxConnections: 1, MaxSubscriptions: 1, MaxPayload: 10},
		}}}, nil)
		c := h.raw(t)
		// Stock clients keep the connection after this error only if it has exactly this text.
		c.expect(login("u")+"SUB a 1\r\nSUB a 2\r\nPING\r\n", "-ERR 'maximum subscriptions exceeded'", "PONG")
		h.raw(t).expect(login("u"), "-ERR 'maximum account active connections exceeded'", "EOF")
		h.closedReason(t)
		if refused := h.ClosedConnections()[0]; refused.Account != "A" || refused.AuthorizedUser != "u" {
			t.Errorf("monitoring shows user %q of account %q for a client that the account has no room for", refused.AuthorizedUser, refused.Account)
		}
		c.expect("UNSUB 1\r\nSUB a 3\r\nPING\r\nPUB x 11\r\n", "PONG", "-ERR 'Maximum Payload Violation'", "EOF")
		basetest.Until(t, "nothing left of the account", func() bool {
			s := h.AccountStats()
			return len(s) == 1 && s[0].Connections == 0 && s[0].Subscriptions == 0
		})
	})
}

// As in nats-server, an account's max_subscriptions applies to each connection separately.
func TestAccountMaxSubscriptions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{Accounts: []config.Account{{
			Name: "A", Users: []config.User{{Username: "u", Password: "u"}},
			Limits: config.AccountLimits{MaxConnections: -1, MaxSubscriptions: 2, MaxPayload: -1},
		}}}, nil)
		for range 2 {
			h.raw(t).expect(login("u")+"SUB a 1\r\nSUB a 2\r\nPING\r\n", "PONG")
		}
	})
}

func TestAccountMaxPayloadIsTold(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{Accounts: []config.Account{{
			Name: "A", Users: []config.User{{Username: "u", Password: "u"}},
			Limits: config.AccountLimits{MaxConnections: -1, MaxSubscriptions: -1, MaxPayload: 10},
		}}}, nil)
		nc := h.connect(t, nats.UserInfo("u", "u"))
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		if got := nc.MaxPayload(); got != 10 {
			t.Errorf("max_payload is %d", got)
		}
	})
}

func TestAccountWithoutPayloads(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{Accounts: []config.Account{{
			Name: "A", Users: []config.User{{Username: "u", Password: "u"}},
			Limits: config.AccountLimits{MaxConnections: -1, MaxSubscriptions: -1, MaxPayload: 0},
		}}}, nil)
		h.raw(t).expect(login("u")+"PUB x 0\r\n\r\nPING\r\nPUB x 1\r\n", "PONG", "-ERR 'Maximum Payload Violation'", "EOF")
	})
}

// arrivals is an Observer that records the IDs of the clients that connect and disconnect.
type arrivals struct {
	mu   sync.Mutex
	came []uint64
	left []uint64
}

func (a *arrivals) Connected(c *ConnInfo) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.came = append(a.came, c.CID)
}

func (a *arrivals) Disconnected(c *ConnInfo) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.left = append(a.left, c.CID)
}

// An account's connection limit holds however many clients connect at once. The observer also sees
// the refused clients disconnect, because they had authenticated.
func TestAccountConnectionsAtOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const limit, clients = 3, 64
		cfg := usersConfig()
		cfg.Accounts = []config.Account{{
			Name: "A", Users: []config.User{{Username: "few", Password: "few"}},
			Limits: config.AccountLimits{MaxConnections: limit, MaxSubscriptions: -1, MaxPayload: -1},
		}}
		seen := new(arrivals)
		h := startServer(t, cfg, func(c *Config) { c.Observer = seen })
		var all []*rawClient
		for range clients {
			all = append(all, h.raw(t))
		}
		var asking sync.WaitGroup
		var taken atomic.Int32
		for _, c := range all {
			asking.Go(func() {
				c.send(login("few") + "PING\r\n")
				if c.line() == "PONG" {
					taken.Add(1)
				}
			})
		}
		asking.Wait()
		if n := taken.Load(); n != limit {
			t.Errorf("%d clients of an account that may have %d", n, limit)
		}
		h.Shutdown()
		if len(seen.came) != limit || len(seen.left) != clients {
			t.Errorf("came: %v, left: %v", seen.came, seen.left)
		}
	})
}

// A subscriber that does not read is disconnected, and other subscribers keep receiving messages.
func TestSlowConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{}, func(c *Config) { c.Limits.MaxPending = 1 << 20 })
		slow := h.raw(t)
		slow.expect(plainConnect+"SUB a 1\r\nPING\r\n", "PONG")
		pub, good := h.connect(t), h.connect(t)
		var got atomic.Int64
		good.Subscribe("a", func(*nats.Msg) { got.Add(1) })
		good.Flush()
		data := make([]byte, 32<<10)
		sent := int64(0)
		caughtUp := func() bool { return got.Load() == sent }
		for h.Stats().SlowConsumers == 0 {
			if err := pub.Publish("a", data); err != nil {
				t.Fatal(err)
			}
			// Keep the other subscriber's pending bytes below half of its limit.
			sent++
			if sent%8 == 0 {
				basetest.Until(t, "the other subscriber got all so far", caughtUp)
			}
		}
		if r := h.closedReason(t); r != ReasonSlowPending {
			t.Fatal(r)
		}
		if h.Stats().StalledClients != 1 {
			t.Fatal("the publisher was not slowed down")
		}
		basetest.Until(t, "the other subscriber got all", caughtUp)
		if n := h.Stats().SlowConsumers; n != 1 {
			t.Errorf("%d slow consumers", n)
		}
	})
}

func TestWriteDeadline(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{}, func(c *Config) { c.Limits.NoFastProducerStall = true })
		h.raw(t).expect(plainConnect+"SUB a 1\r\nPING\r\n", "PONG")
		pub := h.connect(t)
		h.Update(func(c *Config) { c.Limits.WriteDeadline = 20 * time.Millisecond })
		data := make([]byte, 512<<10)
		for h.Stats().SlowConsumers == 0 {
			pub.Publish("a", data)
			pub.Flush()
		}
		if r := h.closedReason(t); r != ReasonSlowWrite {
			t.Fatal(r)
		}
	})
}

// With write_timeout set to retry, a client that does not read for longer than write_deadline still
// receives all messages later.
func TestWriteTimeoutRetry(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{}, func(c *Config) {
			c.Limits.NoFastProducerStall = true
			c.Limits.WriteDeadline, c.Limits.WriteTimeout = 10*time.Millisecond, config.WriteTimeoutRetry
		})
		slow := h.raw(t)
		slow.expect(plainConnect+"SUB a 1\r\nPING\r\n", "PONG")
		pub := h.connect(t)
		const size, count = 512 << 10, 40 // more than the socket buffers hold
		for range count {
			pub.Publish("a", make([]byte, size))
		}
		pub.Flush()
		time.Sleep(20 * time.Millisecond)
		for range count {
			slow.expect("", fmt.Sprintf("MSG a 1 %d", size), string(make([]byte, size)))
		}
		if n := h.Stats().SlowConsumers; n == 0 {
			t.Error("no slow consumer is counted")
		}
		slow.expect("PING\r\n", "PONG")
	})
}

func TestConnectionFacts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{}, nil)
		moved := make(chan struct{})
		nc := h.connect(t, nats.SetCustomDialer(virtualtest.Dialer(t)), nats.Name("me"), nats.LameDuckModeHandler(func(*nats.Conn) { close(moved) }))
		nc.QueueSubscribe("foo", "q", func(*nats.Msg) {})
		nc.Publish("foo", []byte("12345"))
		nc.Flush()
		basetest.Until(t, "the message is counted", func() bool { return h.Connections()[0].InMsgs > 0 })
		facts := h.Connections()[0]
		if facts.Name != "me" || facts.Lang != "go" || facts.InMsgs != 1 || facts.OutBytes != 5 || facts.NumSubs != 1 || facts.IP != "127.0.0.1" || facts.RTT <= 0 {
			t.Fatalf("%+v", facts)
		}
		if s := facts.Detail[0]; s.Subject != "foo" || s.Queue != "q" || s.Msgs != 1 {
			t.Fatalf("%+v", s)
		}
		if !h.SendAway(facts.CID) || h.SendAway(12345) {
			t.Fatal("send away")
		}
		<-moved
		if !h.Kick(facts.CID) || h.Kick(12345) {
			t.Fatal("kick")
		}
		if r := h.closedReason(t); r != ReasonKicked {
			t.Fatal(r)
		}
		closed := h.ClosedConnections()[0]
		if closed.Stop == nil || closed.NumSubs != 1 || closed.OutMsgs != 1 {
			t.Fatalf("%+v", closed)
		}
	})
}

func TestClosedRing(t *testing.T) {
	r := closedRing{limit: 3}
	for i := range uint64(5) {
		r.add(&ConnInfo{CID: i})
	}
	if all := r.all(); len(all) != 3 || all[0].CID != 2 || all[2].CID != 4 {
		t.Fatalf("%v", all)
	}
}

func TestUpdate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{}, nil)
		nc := h.connect(t)
		nc.Flush()
		h.Update(func(c *Config) { c.Limits.MaxPayload = 1000; c.Limits.MaxSubscriptions = 1 })
		basetest.Until(t, "the client knows the new limit", func() bool { return nc.MaxPayload() == 1000 })
		h.raw(t).expect(plainConnect+"SUB a 1\r\nSUB a 2\r\nPING\r\n", "-ERR 'maximum subscriptions exceeded'", "PONG")
	})
}

// The subscriptions that are remembered for closed connections have a limit in bytes. The most
// recently closed connections keep theirs.
func TestSubscriptionsOfClosedConnections(t *testing.T) {
	t.Parallel()
	const limit, each = 100, 10_000
	r, subs := closedRing{limit: limit}, slices.Repeat([]SubInfo{{Subject: "a subject of some length"}}, each)
	for i := range 3 * limit {
		c := &ConnInfo{CID: uint64(i), NumSubs: each, Detail: subs}
		r.add(c)
		all, bytes, bare := r.all(), 0, true
		for _, c := range all {
			if bare = bare && c.Detail == nil; !bare && len(c.Detail) != each {
				t.Fatalf("connection %d has no subscriptions, one before it has", c.CID)
			}
			bytes += bytesOf(c.Detail)
		}
		if last := all[len(all)-1]; last != c || len(all) != min(i+1, limit) || bytes > maxClosedSubs {
			t.Fatalf("%d bytes of %d connections up to %d, the last is %d", bytes, len(all), last.CID, i)
		}
	}
}

// TestNoClients checks that a server with a connection limit of zero refuses every client.
func TestNoClients(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, &config.Config{}, func(c *Config) { c.Limits.MaxConnections = 0 })
		h.raw(t).expect("", "-ERR 'maximum connections exceeded'", "EOF")
	})
}
