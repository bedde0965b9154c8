package conn

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/auth/account"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/links/websocket"
)

// startWebSocket starts a server from a configuration text with a websocket block, and returns the
// URL for WebSocket clients.
func startWebSocket(t *testing.T, text string, endpoint *tlsconf.Endpoint) (*harness, string) {
	t.Helper()
	return startWebSocketWithLog(t, text, endpoint, &traceLog{})
}

func startWebSocketWithLog(t *testing.T, text string, endpoint *tlsconf.Endpoint, log *traceLog) (*harness, string) {
	t.Helper()
	cfg, err := config.Parse(text, "")
	if err != nil {
		t.Fatal(err)
	}
	if endpoint == nil {
		endpoint = tlsconf.New(nil)
	}
	cfg.WebSocket.TLS = endpoint.Block()
	s := startServerWithLog(t, cfg, log, nil)
	if err := s.ListenWebSocket(&cfg.WebSocket, endpoint); err != nil {
		t.Fatal(err)
	}
	scheme := "ws://"
	if endpoint.Block() != nil {
		scheme = "wss://"
	}
	return s, scheme + s.AddrAt(account.EntranceWebSocket).String()
}

func TestWebSocketClients(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ca := tlstest.NewCA(t, "ca")
		for name, c := range map[string]struct {
			keys     string
			endpoint *tlsconf.Endpoint
			options  []nats.Option
		}{
			"plain":      {"", nil, nil},
			"compressed": {"compression: true", nil, []nats.Option{nats.Compression(true)}},
			"encrypted":  {"", tlsconf.New(serverBlock(t, ca)), []nats.Option{nats.Secure(&tls.Config{RootCAs: ca.Pool})}},
		} {
			virtualtest.Step(t, name, func() {
				s, to := startWebSocket(t, `websocket { listen: "127.0.0.1:-1", no_tls: true, `+c.keys+` }`, c.endpoint)
				nc := must[*nats.Conn](t)(virtualtest.Connect(t, to, c.options...))
				defer nc.Close()
				sub := must[*nats.Subscription](t)(nc.SubscribeSync("a"))
				payload := strings.Repeat("0123456789", 100_000)
				nc.Publish("a", []byte(payload))
				if m, err := sub.NextMsg(basetest.Patience); err != nil || string(m.Data) != payload {
					t.Errorf("the message does not come back: %v", err)
				}
				if info := s.Connections()[0]; info.Type != "websocket" {
					t.Errorf("%+v", info)
				}
			})
		}
	})
}

// The client only reads INFO. A stock client might dial the advertised addresses, which are outside
// this machine.
func TestWebSocketInfo(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, to := startWebSocket(t, `websocket { listen: "127.0.0.1:-1", no_tls: true }`, nil)
		s.SetConnectURLs([]string{"tcp.example:80"}, []string{"ws.example:80"})
		info := infoOf(t, dialWebSocket(t, to))
		if at := fmt.Sprintf("ws://%s:%d", info.Host, info.Port); at != to || !slices.Equal(info.ConnectURLs, []string{"ws.example:80"}) {
			t.Errorf("%+v", info)
		}
	})
}

// A browser sends the cookies of a site whichever page connects to it.
func TestCookiesCountOnlyFromTheSameOrAListedOrigin(t *testing.T) {
	const user = "authorization { user: a, password: pa }\nwebsocket { %s, user_cookie: u, pass_cookie: p }"
	const token = "authorization { token: s3cr3t }\nwebsocket { %s, token_cookie: t }"
	for name, c := range map[string]struct {
		keys, origin string // HOST in origin is the listener's address
		counts       bool
	}{
		"no browser":            {"", "", true},
		"the same origin":       {"", "http://HOST", true},
		"a proxy that encrypts": {"", "https://HOST", true},
		"a listed origin":       {`, allowed_origins: ["https://app.example"]`, "https://app.example", true},
		"another site":          {"", "https://other.example", false},
		"another port":          {"", "http://127.0.0.1:1", false},
		"a sandboxed page":      {"", "null", false},
	} {
		for config, own := range map[string]nats.Option{user: nats.UserInfo("a", "pa"), token: nats.Token("s3cr3t")} {
			virtualtest.Case(t, name, func(t *testing.T) {
				log := &traceLog{}
				_, to := startWebSocketWithLog(t, fmt.Sprintf(config, `listen: "127.0.0.1:-1", no_tls: true`+c.keys), nil, log)
				page := nats.WebSocketConnectionHeaders(http.Header{
					"Cookie": {"u=a; p=pa; t=s3cr3t"}, "Origin": {strings.ReplaceAll(c.origin, "HOST", strings.TrimPrefix(to, "ws://"))},
				})
				nc, err := virtualtest.Connect(t, to, page)
				if err == nil {
					nc.Close()
				}
				if (err == nil) != c.counts {
					t.Errorf("the login ends with %v", err)
				}
				if warns := log.has("add it to websocket.allowed_origins"); warns == c.counts {
					t.Errorf("a warning in the log: %v", warns)
				}
				// Each page can log in with credentials of its own.
				must[*nats.Conn](t)(virtualtest.Connect(t, to, page, own)).Close()
			})
		}
	}
}

func TestWebSocketCredentials(t *testing.T) {
	const users = "accounts { A { users: [ { user: a, password: pa }, { user: only, password: po, allowed_connection_types: [STANDARD] } ] } }\n"
	for name, c := range map[string]struct {
		config       string
		user, cookie string
		want         string // the expected user; empty if the client is refused
	}{
		"those of the server":        {users + "websocket { %s }", "a:pa", "", "a"},
		"none":                       {users + "websocket { %s }", "", "", ""},
		"nobody in particular":       {users + "websocket { %s, no_auth_user: a }", "", "", "a"},
		"none, as elsewhere":         {"no_auth_user: a\n" + users + "websocket { %s }", "", "", "a"},
		"none, not as elsewhere":     {"no_auth_user: only\n" + users + "websocket { %s, no_auth_user: a }", "", "", "a"},
		"of CONNECT before cookies":  {users + "websocket { %s, user_cookie: u, pass_cookie: p }", "a:pa", "u=only; p=x", "a"},
		"half of cookies":            {users + "websocket { %s, pass_cookie: p }", "a:", "p=pa", "a"},
		"of cookies":                 {users + "websocket { %s, user_cookie: u, pass_cookie: p }", "", "u=a; p=pa", "a"},
		"of cookies, wrong":          {users + "websocket { %s, user_cookie: u, pass_cookie: p }", "", "u=a; p=x", ""},
		"cookies are not asked":      {users + "websocket { %s }", "", "u=a; p=pa", ""},
		"others than elsewhere":      {"authorization { user: a, pass: pa }\nwebsocket { %s, authorization { user: w, pass: pw } }", "w:pw", "", "w"},
		"not those of elsewhere":     {"authorization { user: a, pass: pa }\nwebsocket { %s, authorization { user: w, pass: pw } }", "a:pa", "", ""},
		"of who may not use this":    {users + "websocket { %s }", "only:po", "", ""},
		"a token of its own":         {"websocket { %s, authorization { token: s3cr3t }, token_cookie: t }", "", "t=s3cr3t", "[REDACTED]"},
		"without the listener's own": {"websocket { %s, authorization { token: s3cr3t } }", "", "", ""},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s, to := startWebSocket(t, strings.ReplaceAll(c.config, "%s", `listen: "127.0.0.1:-1", no_tls: true`), nil)
			options := []nats.Option{nats.WebSocketConnectionHeaders(http.Header{"Cookie": {c.cookie}})}
			if user, password, ok := strings.Cut(c.user, ":"); ok {
				options = append(options, nats.UserInfo(user, password))
			}
			nc, err := virtualtest.Connect(t, to, options...)
			if err != nil {
				if c.want != "" {
					t.Error(err)
				}
				return
			}
			defer nc.Close()
			if got := s.Connections()[0].AuthorizedUser; got != c.want || c.want == "" {
				t.Errorf("it connects as %q, want %q", got, c.want)
			}
		})
	}
}

// A client that is disconnected receives its pending messages, then the reason as a NATS error, and
// then the reason in a WebSocket close frame.
func TestWebSocketSaysWhyItCloses(t *testing.T) {
	const hello = "CONNECT {}\r\n"
	for name, c := range map[string]struct {
		config string
		send   string
		text   string
		want   websocket.CloseError
	}{
		"payload":        {"", hello + "PUB a 11\r\n", "-ERR 'Maximum Payload Violation'\r\n", websocket.CloseError{Code: 1009, Text: "Maximum Message Payload Exceeded"}},
		"after messages": {"", hello + "SUB a 1\r\nPUB a 2\r\nhi\r\nPUB a 11\r\n", "MSG a 1 2\r\nhi\r\n-ERR 'Maximum Payload Violation'\r\n", websocket.CloseError{Code: 1009, Text: "Maximum Message Payload Exceeded"}},
		"login":          {", authorization { token: x }", hello, "-ERR 'Authorization Violation'\r\n", websocket.CloseError{Code: 1008, Text: "Authentication Failure"}},
		"late login":     {", authorization { token: x, timeout: 0.01 }", "", "-ERR 'Authentication Timeout'\r\n", websocket.CloseError{Code: 1008, Text: "Authentication Timeout"}},
		"silence":        {", ping_interval: '10ms'", hello, "-ERR 'Stale Connection'\r\n", websocket.CloseError{Code: 1001, Text: "Stale Connection"}},
		"shutdown":       {"", hello + "PING\r\n", "PONG\r\n", websocket.CloseError{Code: 1001, Text: "Server Shutdown"}},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s, to := startWebSocket(t, `websocket { listen: "127.0.0.1:-1", no_tls: true`+c.config+` }`, nil)
			s.Update(func(c *Config) { c.Limits.MaxPayload = 10 })
			client := dialWebSocket(t, to)
			io.WriteString(client, c.send)
			got, buf := "", make([]byte, 1024)
			for !strings.HasSuffix(got, c.text) {
				got += string(buf[:must[int](t)(client.Read(buf))])
			}
			go s.Shutdown()
			if rest, err := io.ReadAll(client); err != nil || len(rest) > 0 {
				t.Errorf("after that comes %q, %v", rest, err)
			}
			if why := client.Why(); why == nil || *why != c.want {
				t.Errorf("it says %v, want %v", why, c.want)
			}
		})
	}
}

// A client that sends a close frame receives the answers to its earlier commands, and then a close
// frame with the same code and text.
func TestWebSocketClientLeaves(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, to := startWebSocket(t, `websocket { listen: "127.0.0.1:-1", no_tls: true }`, nil)
		client := dialWebSocket(t, to)
		io.WriteString(client, "CONNECT {\"verbose\":false}\r\nPING\r\n")
		bye := websocket.CloseError{Code: websocket.CloseNormal, Text: "bye"}
		if err := client.CloseWrite(bye); err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(client)
		if why := client.Why(); err != nil || !strings.HasSuffix(string(text), "PONG\r\n") || why == nil || *why != bye {
			t.Errorf("it gets %q, %v, %v", text, why, err)
		}
	})
}

// A frame that violates the WebSocket protocol is logged with the cause.
func TestWebSocketBrokenFrameIsLogged(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		log := &traceLog{}
		s, to := startWebSocketWithLog(t, `websocket { listen: "127.0.0.1:-1", no_tls: true }`, nil, log)
		client := dialWebSocket(t, to)
		if _, err := client.NetConn().Write([]byte("\x82\x01x")); err != nil {
			t.Fatal(err)
		}
		io.Copy(io.Discard, client)
		basetest.Until(t, "the client is gone", func() bool { return len(s.Connections()) == 0 })
		if !log.has("Read error: websocket: mask bit missing (1002)") {
			t.Errorf("%q", log.lines)
		}
	})
}

// Disconnections because of a client's credentials or limits use close code 1008, policy violation.
func TestWebSocketCodes(t *testing.T) {
	for code, reasons := range map[int][]Reason{
		1008: {ReasonAuthExpired, ReasonCredentialsRevoked, ReasonMaxSubscriptions, ReasonMaxAccountConns}, 1002: {ReasonParseError}, 1011: {ReasonKicked},
	} {
		for _, r := range reasons {
			if got := r.closeCode(); got != code {
				t.Errorf("%s: %d, want %d", r, got, code)
			}
		}
	}
}

// dialWebSocket connects a client that speaks the protocol by hand.
func dialWebSocket(t *testing.T, to string) *websocket.Conn {
	t.Helper()
	u := must[*url.URL](t)(url.Parse(to))
	nc := virtualtest.Dial(t, u.Host)
	t.Cleanup(func() { nc.Close() })
	return must[*websocket.Conn](t)(websocket.Client(nc, u, websocket.Wishes{}))
}

// A client that sends half of an HTTP request is disconnected at the handshake timeout, and does
// not block other clients meanwhile.
func TestSlowWebSocketRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, config.Default(), &traceLog{}, nil)
		w := &webSocketListener{server: s, block: &config.WebSocket{HandshakeTimeout: time.Minute}, tls: tlsconf.New(nil)}
		connect := func() net.Conn {
			ours, theirs := net.Pipe()
			s.admit(&Listener{Handshake: w.handshake}, ours)
			return theirs
		}
		begun, slow := time.Now(), connect()
		io.WriteString(slow, "GET / HTTP/1.1\r\nHost:")
		client := must[*websocket.Conn](t)(websocket.Client(connect(), &url.URL{Host: "localhost"}, websocket.Wishes{}))
		greeted(t, client).expect("PING\r\n", "PONG")
		if text, err := io.ReadAll(slow); err != nil || len(text) > 0 || time.Since(begun) != time.Minute {
			t.Errorf("the slow client gets %q after %v, %v", text, time.Since(begun), err)
		}
	})
}

// The address in X-Forwarded-For appears in the log, but monitoring shows the proxy's address.
func TestWebSocketBehindProxy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		for header, want := range map[string]string{
			"10.1.2.3": "10.1.2.3/127.0.0.1:", "2001:db8::1": "[2001:db8::1]/127.0.0.1:", "": "127.0.0.1:", "10.1.2.3, 10.2.3.4": "127.0.0.1:", "nobody\t%s": "127.0.0.1:",
		} {
			s, to := startWebSocket(t, `websocket { listen: "127.0.0.1:-1", no_tls: true }`, nil)
			nc := must[*nats.Conn](t)(virtualtest.Connect(t, to, nats.WebSocketConnectionHeaders(http.Header{"X-Forwarded-For": {header}})))
			defer nc.Close()
			if got := s.snapshot()[0].prefix(); !strings.HasPrefix(got, want) {
				t.Errorf("%q: the log says %s", header, got)
			}
			if ip := s.Connections()[0].IP; ip != "127.0.0.1" {
				t.Errorf("%q: monitoring says %s", header, ip)
			}
		}
	})
}

// The handshake refuses the paths of protocols that are not enabled on the server.
func TestWebSocketPathsOfOtherProtocols(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, to := startWebSocket(t, `websocket { listen: "127.0.0.1:-1", no_tls: true }`, nil)
		for path, ok := range map[string]bool{"/any/path": true, "/mqtt": false, "/leafnode": false, "/pre/fix/leafnode": false} {
			nc, err := virtualtest.Connect(t, to, nats.ProxyPath(path))
			if (err == nil) != ok {
				t.Errorf("%s: %v", path, err)
			}
			if err == nil {
				nc.Close()
			}
		}
	})
}

// WebSocket clients are notified of lame duck mode, so that they can disconnect by themselves.
func TestWebSocketClientsLeaveInLameDuckMode(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, to := startWebSocket(t, `websocket { listen: "127.0.0.1:-1", no_tls: true }`, nil)
		nc := must[*nats.Conn](t)(virtualtest.Connect(t, to, nats.LameDuckModeHandler((*nats.Conn).Close)))
		defer nc.Close()
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), basetest.Patience)
		defer cancel()
		if err := s.LameDuck(ctx, time.Hour, 2*time.Hour, Leaving.End); err != nil {
			t.Errorf("the client stays: %v", err)
		}
	})
}

// A WebSocket client that does not read is disconnected like any other slow consumer.
func TestSlowWebSocketConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, to := startWebSocket(t, `websocket { listen: "127.0.0.1:-1", no_tls: true }`, nil)
		s.Update(func(c *Config) { c.Limits.WriteDeadline = 50 * time.Millisecond })
		greeted(t, dialWebSocket(t, to)).expect(plainConnect+"SUB a 1\r\nPING\r\n", "PONG")
		pub := s.connect(t)
		for range 200 {
			if err := pub.Publish("a", make([]byte, 64<<10)); err != nil {
				t.Fatal(err)
			}
		}
		basetest.Until(t, "the client to be gone", func() bool {
			closed := s.ClosedConnections()
			return len(closed) == 1 && closed[0].Reason == ReasonSlowWrite
		})
		if err := pub.Flush(); err != nil {
			t.Errorf("the publisher: %v", err)
		}
	})
}

// TestHealthChecksAreNoErrors checks that a connection that closes without sending, like a load
// balancer's probe, is not logged, and that a client of another protocol is.
func TestHealthChecksAreNoErrors(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		log := &traceLog{}
		s, _ := startWebSocketWithLog(t, `websocket { listen: "127.0.0.1:-1", no_tls: true }`, nil, log)
		for i, text := range []string{"", "hello\r\n"} {
			c := virtualtest.Dial(t, s.AddrAt(account.EntranceWebSocket).String())
			must[int](t)(io.WriteString(c, text))
			c.Close()
			basetest.Until(t, "the connection has ended", func() bool { return len(s.ClosedConnections()) > i })
			if log.has("websocket") != (text != "") {
				t.Errorf("the log after %q: %q", text, log.lines)
			}
		}
	})
}
