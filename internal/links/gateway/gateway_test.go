package gateway

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/links/cluster"
	"weir/internal/router"
)

// site is the Gateways of one server of cluster CA, in an otherwise empty server.
type site struct {
	*Gateways
	t      testing.TB
	router *router.Router
	acc    *account.Account
	log    *logLines
}

// logLines keeps what is logged.
type logLines struct {
	base.NopLogger
	mu   sync.Mutex
	text strings.Builder
}

func (l *logLines) Errorf(format string, args ...any)  { l.add(format, args) }
func (l *logLines) Debugf(format string, args ...any)  { l.add(format, args) }
func (l *logLines) Noticef(format string, args ...any) { l.add(format, args) }
func (l *logLines) add(format string, args []any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(&l.text, format+"\n", args...)
}

func (l *logLines) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}

func (l *logLines) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

func startSite(t testing.TB, change func(*Config)) *site {
	t.Helper()
	x := &site{t: t, router: router.New(1), acc: account.New("A"), log: &logLines{}}
	limits := &config.Default().Limits
	cfg := Config{
		Settings: config.Gateway{Name: "CA", Host: "127.0.0.1", Port: -1, Authorization: config.Authorization{Timeout: basetest.Patience}},
		ServerID: "NA1", ServerName: "a1", Limits: func() *config.Limits { return limits }, TLS: tlsconf.New(nil), NewTLS: tlsconf.New,
		Router: x.router, Network: virtualtest.Host(t), Clock: base.SystemClock, Log: x.log, NextID: func() uint64 { return 7 },
		Nodes: func() []cluster.PeerInfo {
			return []cluster.PeerInfo{{Name: "a2", ID: "NA2", GatewayURL: "127.0.0.1:1"}}
		},
		Own:        func() cluster.PeerInfo { return cluster.PeerInfo{Name: "a1", ID: "NA1", Cluster: "CA"} },
		Link:       func(base.NodeID) router.Peer { return nil },
		Advertised: func(a net.Addr) string { return a.String() },
	}
	if change != nil {
		change(&cfg)
	}
	cfg.Authorize = func(_ net.Conn, user, password string) error {
		return account.AdmitServer(account.EntranceGateway, &config.Config{Gateway: cfg.Settings}, &account.Server{User: user, Password: password}, x.log.Debugf)
	}
	x.Gateways = New(cfg)
	x.router.ServeGateways(router.GatewayEnv{Clock: base.SystemClock, Cluster: x.hash, Gateway: x.Gateway, Node: x.Node})
	if err := x.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(x.Shutdown)
	return x
}

func (x *site) subscribe(subj, queue string) *router.Sub {
	x.t.Helper()
	s, err := x.router.Subscribe(x.acc, subj, queue, func(*router.Sub, router.Source, *router.Msg) {}, router.SubOptions{})
	if err != nil {
		x.t.Fatal(err)
	}
	return s
}

// wirePeer plays a server of another cluster by reading and writing the raw protocol.
type wirePeer struct {
	net.Conn
	t testing.TB
	r *bufio.Reader
}

func dialSite(x *site) *wirePeer {
	x.t.Helper()
	return newWirePeer(x.t, virtualtest.Dial(x.t, x.Addr().String()))
}

func newWirePeer(t testing.TB, conn net.Conn) *wirePeer {
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(basetest.Patience))
	return &wirePeer{conn, t, bufio.NewReader(conn)}
}

func (p *wirePeer) send(text string) {
	p.t.Helper()
	if _, err := io.WriteString(p, strings.ReplaceAll(text, "\n", "\r\n")); err != nil {
		p.t.Fatal(err)
	}
}

// line returns the next line other than PING. It returns "nothing" after a timeout and "closed"
// after any other error.
func (p *wirePeer) line() string {
	for {
		line, err := p.r.ReadString('\n')
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return "nothing"
		}
		if err != nil {
			return "closed"
		}
		if line = strings.TrimSpace(line); line != "PING" {
			return line
		}
	}
}

// expect reads lines and compares them with the given lines. A line that ends in an ellipsis only
// has to match as a prefix.
func (p *wirePeer) expect(lines ...string) {
	p.t.Helper()
	for _, want := range lines {
		got := p.line()
		if beginning, ok := strings.CutSuffix(want, "…"); got != want && !(ok && strings.HasPrefix(got, beginning)) {
			p.t.Fatalf("got %q, want %q", got, want)
		}
	}
}

const (
	helloB = `CONNECT {"name":"NB1","gateway":"CB"}` + "\n"
	infoB  = `INFO {"server_id":"NB1","server_name":"b1","headers":true,"gateway":"CB","gateway_nrp":true,"gateway_iom":true}` + "\n"
)

// accountInfo is the line with a command for an account, of cluster CA.
func accountInfo(c command, name string) string {
	return strings.TrimSpace(string((&info{Gateway: "CA", Command: c, Payload: []byte(name)}).line()))
}

// TestSetUp checks that an accepting server sends the INFO fields and the interest that nats-server
// expects.
func TestSetUp(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startSite(t, nil)
		x.subscribe("x.1", "")
		p := dialSite(x)
		text := p.line()
		var got map[string]any
		if err := json.Unmarshal([]byte(strings.TrimPrefix(text, "INFO ")), &got); err != nil {
			t.Fatal(err)
		}
		own := x.Addr().String()
		for key, want := range map[string]any{
			"server_id": "NA1", "server_name": "a1", "proto": 3.0, "headers": true, "gateway": "CA", "gateway_url": own,
			"gateway_nrp": true, "gateway_iom": true, "max_payload": 1048576.0,
		} {
			if got[key] != want {
				t.Errorf("%s is %v, not %v", key, got[key], want)
			}
		}
		if urls := fmt.Sprint(got["gateway_urls"]); !strings.Contains(urls, own) || !strings.Contains(urls, "127.0.0.1:1 ") && !strings.Contains(urls, "127.0.0.1:1]") {
			t.Errorf("gateway_urls: %s", urls)
		}
		p.send(helloB + infoB)
		p.expect(accountInfo(interestAll, "A"), "RS+ A x.1", accountInfo(interestDone, "A"))
	})
}

// TestRefusedAtTheListener checks which peers are refused, and the error that each receives.
func TestRefusedAtTheListener(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startSite(t, func(c *Config) {
			c.Settings.Authorization.Username, c.Settings.Authorization.Password = "u", "p"
			c.Settings.RejectUnknown = true
			c.Settings.Remotes = []config.GatewayRemote{{Name: "CB"}}
		})
		hello := func(gateway, password string) string {
			return fmt.Sprintf("CONNECT {\"user\":\"u\",\"pass\":%q,\"name\":\"N\",\"gateway\":%q}\n", password, gateway)
		}
		const violation = "-ERR 'Authorization Violation'"
		for name, c := range map[string]struct{ sent, want string }{
			"INFO before CONNECT":         {infoB, violation},
			"a message before CONNECT":    {"RMSG A x 1\nx\n", violation},
			"interest before CONNECT":     {"RS+ A x\n", violation},
			"interest of a leaf":          {"LS+ x\n", violation},
			"a message before INFO":       {hello("CB", "p") + "RMSG A x 1\nx\n", violation},
			"a client":                    {"CONNECT {\"verbose\":false}\nPING\n", "-ERR 'attempted to connect to gateway port'"},
			"wrong password":              {hello("CB", "x") + infoB, violation},
			"unknown cluster":             {hello("CX", "p") + strings.Replace(infoB, "CB", "CX", 1), `-ERR 'Connection to gateway "CX" rejected'`},
			"this cluster":                {hello("CA", "p") + strings.Replace(infoB, "CB", "CA", 1), `-ERR 'Connection to gateway "CA" rejected'`},
			"the name of this server":     {hello("CB", "p") + strings.Replace(infoB, "b1", "a1", 1), `-ERR 'Remote server has a duplicate name: "a1"'`},
			"the name of another node":    {hello("CB", "p") + strings.Replace(infoB, "b1", "a2", 1), `-ERR 'Remote server has a duplicate name: "a2"'`},
			"no protocol of servers":      {"GET / HTTP/1.1\n\n", violation},
			"an INFO that is no document": {hello("CB", "p") + "INFO {\n", "closed"},
		} {
			p := dialSite(x)
			p.expect("INFO …")
			p.send(c.sent)
			if got := p.line(); got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		}
	})
}

// TestHandshakeThatFails: the log names the certificate, whichever side has refused it.
func TestHandshakeThatFails(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ca, other := tlstest.NewCA(t, "ca"), tlstest.NewCA(t, "other")
		own := ca.Server(t)
		x := startSite(t, func(c *Config) {
			c.TLS = tlsconf.New(&config.TLS{Certificates: []config.Certificate{{Certificate: own.Certificate}}, CAs: []*x509.Certificate{ca.Cert}, Verify: true})
		})
		foreign := other.Client(t, "b1").Certificate
		show := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &foreign, nil }
		for want, config := range map[string]*tls.Config{
			"TLS handshake error: tls: failed to verify certificate: x509: certificate signed by unknown authority (CN=b1 ":  {RootCAs: ca.Pool, GetClientCertificate: show},
			"TLS handshake error: remote error: tls: bad certificate (the other side rejected this server's certificate CN=": {RootCAs: other.Pool},
		} {
			config.ServerName = "localhost"
			p := dialSite(x)
			tls.Client(p, config).Handshake()
			basetest.Until(t, want, func() bool { return x.log.has("Gateway connection refused: " + want) })
		}
	})
}

// TestHandover checks that a connection that begins with handoverMagic is passed to Config.Handover
// with no byte consumed.
func TestHandover(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		given := make(chan net.Conn, 1)
		x := startSite(t, func(c *Config) { c.Handover = func(conn net.Conn) { given <- conn } })
		p := dialSite(x)
		p.expect("INFO …")
		p.send("WEIR\x01")
		conn := <-given
		defer conn.Close()
		got := make([]byte, 5)
		if _, err := io.ReadFull(conn, got); err != nil || string(got) != "WEIR\x01" {
			t.Fatalf("%q, %v", got, err)
		}
	})
}

// TestInterestOfTheCluster checks that interest in a subject or queue group is announced once,
// however many subscribers it has.
func TestInterestOfTheCluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startSite(t, nil)
		first := x.subscribe("x", "")
		p := dialSite(x)
		p.expect("INFO …")
		p.send(helloB + infoB)
		p.expect(accountInfo(interestAll, "A"), "RS+ A x", accountInfo(interestDone, "A"))
		second := x.subscribe("x", "")
		members := []*router.Sub{x.subscribe("q", "g"), x.subscribe("q", "g")}
		p.expect("RS+ A q g 1")
		other := &otherNode{}
		count := func(subj, queue string, n int) {
			x.router.PeerInterest(other, router.Interest{Account: "A", Subject: subj, Queue: queue, Count: n})
		}
		count("x", "", 1)
		count("q", "g", 2)
		x.router.Unsubscribe(first)
		x.router.Unsubscribe(members[0])
		x.subscribe("y", "")
		p.expect("RS+ A y")
		x.router.Unsubscribe(second)
		x.router.Unsubscribe(members[1])
		x.subscribe("z", "")
		p.expect("RS+ A z") // the other node has subscribers left
		count("x", "", 0)
		count("q", "g", 0)
		p.expect("RS- A x", "RS- A q g")
	})
}

// otherNode is the link to another node of the site's cluster.
type otherNode struct{ router.Route }

func (*otherNode) Info() *router.PeerInfo {
	return &router.PeerInfo{Kind: router.KindRoute, Name: "a2"}
}

// TestWrongDirection checks that an inbound connection is closed if the other side sends interest
// or a second CONNECT on it.
func TestWrongDirection(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startSite(t, nil)
		for _, sent := range []string{"RS+ A x\n", "RS- A x\n", "A- A\n", helloB} {
			p := dialSite(x)
			p.expect("INFO …")
			p.send(helloB + infoB + sent)
			p.expect("closed")
		}
	})
}

// TestManyGroupsAtConnect announces 100,000 queue groups to a cluster that connects.
func TestManyGroupsAtConnect(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startSite(t, nil)
		const groups = 100_000
		for i := range groups {
			x.subscribe("q", fmt.Sprint("g", i))
		}
		p := dialSite(x)
		p.expect("INFO …")
		p.send(helloB + infoB)
		p.expect(accountInfo(interestAll, "A"))
		for i := range groups {
			if line := p.line(); !strings.HasPrefix(line, "RS+ A q g") {
				t.Fatalf("%d: %s", i, line)
			}
		}
		p.expect(accountInfo(interestDone, "A"))
		p.send("PING\n")
		p.expect("PONG")
	})
}

// remoteSite is a listener in the place of cluster CB, which the site dials.
type remoteSite struct {
	net.Listener
	t testing.TB
}

func listenAsRemote(t testing.TB) *remoteSite {
	t.Helper()
	return &remoteSite{virtualtest.Listen(t), t}
}

func (r *remoteSite) configured(name string) config.GatewayRemote {
	return config.GatewayRemote{Name: name, URLs: []*url.URL{{Scheme: "nats", Host: r.Addr().String()}}}
}

func (r *remoteSite) accept() *wirePeer {
	r.t.Helper()
	conn, err := r.Accept()
	if err != nil {
		r.t.Fatal(err)
	}
	return newWirePeer(r.t, conn)
}

// welcome accepts the site's connection up to its INFO.
func (r *remoteSite) welcome(text string) *wirePeer {
	p := r.accept()
	p.send(text)
	p.expect("CONNECT …", "INFO …")
	p.send("PONG\n")
	return p
}

// publish publishes as a client would.
func (x *site) publish(subj, reply string) {
	x.router.Publish(x.acc, router.Internal, &router.Msg{Subject: []byte(subj), Reply: []byte(reply), Payload: []byte("hi")})
}

// TestOnlyWhatIsWanted checks that a gateway sends only messages in which the other cluster has
// interest, and that it marks reply subjects whose subscriptions that cluster may not know yet.
func TestOnlyWhatIsWanted(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := listenAsRemote(t)
		x := startSite(t, func(c *Config) { c.Settings.Remotes = []config.GatewayRemote{r.configured("CB")} })
		p := r.welcome(infoB)
		for range 1000 {
			x.publish("x", "")
		}
		p.send("RS+ A x\nRS+ A q g 1\nPING\n")
		p.expect("PONG")
		basetest.Until(t, "the interest is known", func() bool { return x.router.HasInterest(x.acc, "q") })
		x.publish("x", "")
		p.expect("RMSG A x 2", "hi")
		x.publish("q", "old.inbox")
		p.expect("RMSG A q + old.inbox g 2", "hi")
		for _, pattern := range []string{"in.1.*", "in.2.>", "in.3.a", "in.*.4.a"} {
			x.subscribe(pattern, "")
		}
		for _, reply := range []string{"in.1.a", "in.2.a.b", "in.3.a", "in.9.4.a"} {
			x.publish("x", reply)
			p.expect("RMSG A x _GR_.DdEU99."+router.GatewayHash("NA1")+"."+reply+" 2", "hi")
		}
		p.send("RS- A x\nPING\n")
		p.expect("PONG")
		x.publish("x", "")
		x.publish("q", "")
		p.expect("RMSG A q | g 2", "hi")
	})
}

// TestNoDeliveryBeforeTheWayBack has a subscriber on nats-server, which has not dialled this server
// yet. Its ack would be dropped there.
func TestNoDeliveryBeforeTheWayBack(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := listenAsRemote(t)
		x := startSite(t, func(c *Config) { c.Settings.Remotes = []config.GatewayRemote{r.configured("CB")} })
		woken := make(chan bool, 2)
		x.router.SetInterestWatcher(func(string, string) { woken <- true })
		r.welcome(infoB).send("RS+ A work\n")
		<-woken
		time.Sleep(time.Second)
		if x.router.HasListener(x.acc, "work", "") {
			t.Error("consumers deliver before the other cluster has dialled")
		}
		time.Sleep(wayBackTime) // it may have dialled another node
		if len(woken) == 0 || !x.router.HasListener(x.acc, "work", "") {
			t.Errorf("consumers were woken %d times, or do not deliver", len(woken))
		}
		x.router.SetInterestWatcher(func(string, string) {})
	})
}

// TestOptimisticPeer checks that old servers receive all messages except those in which they
// announced no interest, until they switch to interest-only mode.
func TestOptimisticPeer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := listenAsRemote(t)
		x := startSite(t, func(c *Config) {
			c.Settings.Remotes = []config.GatewayRemote{r.configured("CB")}
			c.Accounts = func() []string { return []string{"A"} }
		})
		p := r.welcome(strings.Replace(infoB, `,"gateway_iom":true`, "", 1))
		basetest.Until(t, "all is wanted", func() bool { return x.router.HasInterest(x.acc, "x") })
		x.publish("x", "")
		p.expect("RMSG A x 2", "hi")
		p.send("RS- A x\nPING\n")
		p.expect("PONG")
		x.publish("x", "")
		x.publish("y", "")
		p.expect("RMSG A y 2", "hi")
		p.send(accountInfo(interestAll, "A") + "\nRS+ A z\n" + accountInfo(interestDone, "A") + "\nPING\n")
		p.expect("PONG")
		for _, subj := range []string{"x", "y", "z"} {
			x.publish(subj, "")
		}
		p.expect("RMSG A z 2", "hi")
		p.send("A- A\nPING\n")
		p.expect("PONG")
		if x.router.HasInterest(x.acc, "z") {
			t.Error("something is sent although nothing is wanted")
		}
	})
}

// TestUnaskedMessages checks that a message without interest from an old server switches its
// account to interest-only mode, once.
func TestUnaskedMessages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startSite(t, nil)
		p := dialSite(x)
		p.expect("INFO …")
		p.send(helloB + strings.Replace(infoB, `,"gateway_iom":true`, "", 1) + "RMSG Z foo 2\nhi\nRMSG Z foo 2\nhi\nPING\n")
		p.expect(accountInfo(interestAll, "Z"), accountInfo(interestDone, "Z"), "PONG")
	})
}

// TestWrongRemote checks the error that a server sends and logs when it has dialled the wrong
// server.
func TestWrongRemote(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := listenAsRemote(t)
		x := startSite(t, func(c *Config) { c.Settings.Remotes = []config.GatewayRemote{r.configured("CX")} })
		for _, c := range []struct{ info, want, logged string }{
			{infoB, `Connection from "CA" rejected, wanted to connect to "CX", this is "CB"`, `failing connection to gateway "CX", remote gateway name is "CB"`},
			{`INFO {"server_id":"N","server_name":"n"}` + "\n", `Attempt to connect to gateway "CX" using wrong port`, "using wrong port"},
			{strings.NewReplacer("CB", "CX", "b1", "a2").Replace(infoB), `Remote server has a duplicate name: "a2"`, "duplicate name"},
		} {
			p := r.accept()
			p.send(c.info)
			p.expect("-ERR '" + c.want + "'")
			p.Close()
			basetest.Until(t, c.logged, func() bool { return x.log.has(c.logged) })
		}
	})
}

// TestSilentPeer checks that a server that accepts a connection and sends nothing is dialled again.
func TestSilentPeer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := listenAsRemote(t)
		startSite(t, func(c *Config) {
			c.Settings.Remotes = []config.GatewayRemote{r.configured("CB")}
			c.Settings.Authorization.Timeout = 50 * time.Millisecond
		})
		first := r.accept()
		first.expect("closed")
		r.accept()
	})
}

// TestLearnedGatewayIsForgotten checks that a learned cluster is forgotten after connect_retries,
// and is learned again when it dials.
func TestLearnedGatewayIsForgotten(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startSite(t, func(c *Config) { c.Settings.ConnectRetries = 1 })
		gone := listenAsRemote(t)
		address := gone.Addr().String()
		gone.Close()
		come := func() *wirePeer {
			p := dialSite(x)
			p.expect("INFO …")
			p.send(helloB + strings.Replace(infoB, `"gateway":`, fmt.Sprintf(`"gateway_urls":[%q],"gateway":`, address), 1) + "PING\n")
			p.expect("PONG")
			return p
		}
		knows := func() bool { return len(x.Remotes()["CB"]) > 0 }
		for range 2 {
			tried := x.log.count("Connecting to implicit gateway")
			p := come()
			if !knows() {
				t.Fatal("the cluster is not known")
			}
			p.Close()
			basetest.Until(t, "the cluster is forgotten", func() bool { return !knows() })
			// One more attempt may have failed while the inbound connection was open.
			if n := x.log.count("Connecting to implicit gateway") - tried; n < 2 || n > 3 {
				t.Errorf("%d attempts, want 2", n)
			}
		}
	})
}

// TestNextServerOfTheCluster checks that a gateway that loses its server dials another server that
// the lost server reported, with the configured credentials.
func TestNextServerOfTheCluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		first, next := listenAsRemote(t), listenAsRemote(t)
		x := startSite(t, func(c *Config) {
			r := first.configured("CB")
			r.URLs[0].User = url.UserPassword("gate", "secret")
			c.Settings.Remotes = []config.GatewayRemote{r}
		})
		p := first.welcome(strings.Replace(infoB, `"gateway":`, fmt.Sprintf(`"gateway_urls":[%q],"gateway":`, next.Addr()), 1))
		basetest.Until(t, "the connection", func() bool { return len(x.Connected()) == 1 })
		first.Close()
		p.Close()
		p = next.accept()
		p.send(infoB)
		if line := p.line(); !strings.Contains(line, `"user":"gate","pass":"secret"`) {
			t.Errorf("got %s", line)
		}
	})
}

// TestUnknownClusters checks that gossip about an unknown cluster is ignored with
// reject_unknown_cluster, and only then.
func TestUnknownClusters(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		for _, rejects := range []bool{false, true} {
			r := listenAsRemote(t)
			x := startSite(t, func(c *Config) {
				c.Settings.RejectUnknown, c.Settings.Remotes = rejects, []config.GatewayRemote{r.configured("CB")}
			})
			p := r.welcome(infoB)
			p.send(`INFO {"gateway":"CX","gateway_urls":["127.0.0.1:1"],"gateway_cmd":1}` + "\nPING\n")
			p.expect("PONG")
			if learned := x.log.has(`Gateway "CX" was learned`); learned == rejects {
				t.Errorf("reject_unknown_cluster is %v, and the other cluster was learned: %v", rejects, learned)
			}
		}
	})
}
