package leaf

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/router"
)

// logLines keeps what was logged.
type logLines struct {
	base.NopLogger
	mu    sync.Mutex
	lines []string
}

func (l *logLines) Errorf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, fmt.Sprintf(format, args...))
}

func (l *logLines) has(text string) func() bool {
	return func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return strings.Contains(strings.Join(l.lines, "\n"), text)
	}
}

// start runs the leaf node part of a server, without its other parts.
func start(t *testing.T, text string, options ...func(*Config)) (*Server, *logLines) {
	t.Helper()
	cfg, err := config.Parse(text, "")
	if err != nil {
		t.Fatal(err)
	}
	accounts, err := account.NewRegistry(cfg)
	if err != nil {
		t.Fatal(err)
	}
	log, id := &logLines{}, uint64(0)
	var mu sync.Mutex
	c := Config{
		JetStream: func() bool { return false }, FollowOnly: func(bool) {},
		ServerID: "NHUB", ServerName: "hub", Cluster: cfg.Cluster.Name,
		Settings: func() *config.LeafNodes { return &cfg.LeafNodes }, Limits: func() *config.Limits { return &cfg.Limits },
		TLS: tlsconf.New(cfg.LeafNodes.TLS), NewTLS: tlsconf.New, Accounts: accounts, Router: router.New(1),
		Network: virtualtest.Host(t), Clock: base.SystemClock, Log: log,
		Seed:     2256, // this seed makes the pauses after a loop short
		NextID:   func() uint64 { mu.Lock(); defer mu.Unlock(); id++; return id },
		ReadFile: os.ReadFile,
	}
	for _, option := range options {
		option(&c)
	}
	s := New(c)
	if err := s.Listen(); err != nil {
		t.Fatal(err)
	}
	s.Dial()
	t.Cleanup(s.Shutdown)
	return s, log
}

// peer is the other end of a connection, which the test drives line by line.
type peer struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

func dialPeer(t *testing.T, s *Server) *peer {
	t.Helper()
	return newPeer(t, virtualtest.Dial(t, s.Addr().String()))
}

func newPeer(t *testing.T, nc net.Conn) *peer {
	t.Cleanup(func() { nc.Close() })
	nc.SetDeadline(time.Now().Add(basetest.Patience))
	return &peer{nc, t, bufio.NewReader(nc)}
}

func (p *peer) say(lines ...string) {
	for _, line := range lines {
		io.WriteString(p, line+"\r\n")
	}
}

// hears reads up to a line that begins with a text, and returns it.
func (p *peer) hears(begin string) string {
	p.t.Helper()
	var before []string
	for {
		line, err := p.in.ReadString('\n')
		if strings.HasPrefix(line, begin) {
			return strings.TrimSpace(line)
		}
		if err != nil {
			if p.t.Context().Err() != nil {
				runtime.Goexit() // the test is over, and the leaf had dialled again
			}
			p.t.Fatalf("%v instead of %s, after %q", err, begin, before)
		}
		before = append(before, line)
	}
}

// rest reads until the connection is closed.
func (p *peer) rest() string {
	text, err := io.ReadAll(p.in)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		p.t.Error("the connection stays open")
	}
	return string(text)
}

const hubConfig = "leafnodes { listen: '127.0.0.1:-1', compression: off }\n"

// The hub sends INFO, receives CONNECT, and answers with another INFO before it announces interest.
func TestOrderOfMessages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, _ := start(t, hubConfig)
		p := dialPeer(t, s)
		var first, second info
		if err := json.Unmarshal([]byte(strings.TrimPrefix(p.hears("INFO"), "INFO ")), &first); err != nil {
			t.Fatal(err)
		}
		if first.ClientID == 0 || first.Nonce == "" || !first.InfoOnConnect || first.Compression != "off" || first.ConnectInfo {
			t.Errorf("the first INFO is %+v", first)
		}
		p.say(`CONNECT {"server_id":"NLEAF","name":"leaf","cluster":"leaf","version":"2.15.2","headers":true,"protocol":3}`)
		line, err := p.in.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &second); err != nil {
			t.Fatalf("%v in %q", err, line)
		}
		if !second.ConnectInfo || second.RemoteAccount != "$G" || second.Nonce != "" || second.ClientID != first.ClientID {
			t.Errorf("the second INFO is %+v", second)
		}
		if loop := p.hears("LS+"); !strings.HasPrefix(loop, "LS+ $LDS.") {
			t.Errorf("the first interest is %s", loop)
		}
	})
}

// A peer that sends no acceptable CONNECT receives the reason for its refusal, and the server keeps
// running.
func TestPeersThatAreRefused(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, _ := start(t, hubConfig+`
		cluster { name: same, listen: "127.0.0.1:-1" }
		leafnodes { listen: '127.0.0.1:-1', compression: off, min_version: "2.10.0", authorization { user: u, password: secret, timeout: 1 } }`)
		for name, c := range map[string]struct{ say, want string }{
			"client":           {`CONNECT {"lang":"go","version":"1.0"}`, "attempted to connect to leaf node port"},
			"gateway":          {`CONNECT {"gateway":"GW1"}`, `Rejecting connection from gateway "GW1" on the leafnode port`},
			"spaces":           {`CONNECT {"cluster":"a b","version":"2.15.0"}`, "cluster name cannot contain spaces"},
			"same cluster":     {`CONNECT {"cluster":"same","version":"2.15.0"}`, "remote leafnode has same cluster name"},
			"old":              {`CONNECT {"version":"2.9.1"}`, `connection rejected since minimum version required is "2.10.0"`},
			"itself":           {`CONNECT {"server_id":"NHUB","remote_account":"$G","user":"u","pass":"secret","version":"2.15.0"}`, "remote leafnode has same cluster name"},
			"without version":  {`CONNECT {}`, `connection rejected since minimum version required is "2.10.0"`},
			"wrong password":   {`CONNECT {"user":"u","pass":"x","version":"2.15.0"}`, "Authorization Violation"},
			"interest first":   {"LS+ a", "Authorization Violation"},
			"message first":    {"LMSG a 1", "Authorization Violation"},
			"ping first":       {"PING", "Authorization Violation"},
			"error first":      {"-ERR 'Loop detected'", "Authorization Violation"},
			"two INFOs":        {"INFO {}\r\nINFO {}", "Authorization Violation"},
			"document is none": {"CONNECT 1", "Authorization Violation"},
			"nothing":          {"", "Authentication Timeout"},
		} {
			virtualtest.Step(t, name, func() {
				p := dialPeer(t, s)
				p.hears("INFO")
				if c.say != "" {
					p.say(c.say)
				}
				if got, want := p.hears("-ERR"), "-ERR '"+c.want+"'"; got != want {
					t.Errorf("got %s, want %s", got, want)
				}
				p.rest()
			})
		}
	})
}

// A leaf that violates its permissions is disconnected. It may answer the requests that it
// received, if its user has allow_responses.
func TestLeafThatIgnoresItsPermissions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const config = hubConfig + `authorization { users: [ { user: u, password: p, permissions: { publish: good, subscribe: "mine.>" } }, { user: r, password: p, permissions: { subscribe: "mine.>", allow_responses: true } } ] }`
		connect := func(t *testing.T, user string) (*Server, *peer) {
			s, _ := start(t, config)
			p := dialPeer(t, s)
			p.say(fmt.Sprintf(`CONNECT {"user":%q,"pass":"p","server_id":"NLEAF","cluster":"leaf","headers":true}`, user))
			p.hears("LS+")
			return s, p
		}
		for _, c := range []struct{ say, want string }{
			{"LS+ mine.a\r\nLS+ >\r\nLS+ other", `-ERR 'Permissions Violation for Subscription to "other"'`},
			{"LMSG good 1\r\na\r\nLMSG bad 1\r\na", `-ERR 'Permissions Violation for Publish to "bad"'`},
			{"LS+ a b c d", ""},
		} {
			_, p := connect(t, "u")
			p.say(c.say)
			if got := p.rest(); !strings.Contains(got, c.want) || c.want == "" && strings.Contains(got, "-ERR") {
				t.Errorf("%q: got %q", c.say, got)
			}
		}
		s, p := connect(t, "r")
		p.say("LS+ mine.a")
		global := s.cfg.Accounts.Global()
		basetest.Until(t, "interest", func() bool { return s.cfg.Router.HasInterest(global, "mine.a") })
		s.cfg.Router.Publish(global, router.Internal, &router.Msg{Subject: []byte("mine.a"), Reply: []byte("answer.1")})
		p.hears("LMSG mine.a answer.1 0")
		p.say("LMSG answer.1 2\r\nok", "LMSG answer.2 2\r\nok")
		if got := p.rest(); !strings.Contains(got, `Permissions Violation for Publish to "answer.2"`) {
			t.Errorf("got %q", got)
		}
	})
}

// fakeHub accepts the connections of a leaf. talk plays the hub on connection number n.
func fakeHub(t *testing.T, talk func(n int, p *peer)) (address string) {
	listener := virtualtest.Listen(t)
	go func() {
		for n := 0; ; n++ {
			nc, err := listener.Accept()
			if err != nil {
				return
			}
			go talk(n, newPeer(t, nc))
		}
	}()
	return listener.Addr().String()
}

const fakeInfo = `INFO {"server_id":"NHUB","server_name":"h","client_id":5,"nonce":"abc","headers":true,"leafnode_urls":["127.0.0.1:1"],"info_on_connect":true,"proto":1}`

func remoteConfig(address, more string) string {
	return fmt.Sprintf("leafnodes { reconnect: '5ms', remotes: [ { url: 'nats-leaf://u:p@%s', ignore_discovered_servers: true, first_info_timeout: '50ms' %s } ] }", address, more)
}

// A leaf closes the connection and dials again if the hub sends nothing or no valid INFO.
func TestHubsThatAreLeft(t *testing.T) {
	for name, c := range map[string]struct{ say, log string }{
		"silent":      {"", "wait for INFO"},
		"client port": {`INFO {"server_id":"N","client_id":5,"proto":1}`, "attempted to connect to wrong port"},
		"route port":  {`INFO {"server_id":"N","leafnode_urls":null,"import":null}`, "attempted to connect to wrong port"},
		"other lines": {"HELLO", "attempted to connect to wrong port"},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			again := make(chan struct{}, 100)
			address := fakeHub(t, func(n int, p *peer) {
				if c.say != "" {
					p.say(c.say)
				}
				if n > 0 {
					again <- struct{}{}
				}
				io.Copy(io.Discard, p)
			})
			_, log := start(t, remoteConfig(address, ""))
			<-again
			basetest.Until(t, "a line in the log", log.has(c.log))
			if log.has("u:p@")() {
				t.Errorf("the log shows a password: %v", log.lines)
			}
		})
	}
}

// A leaf that one server of the hub refuses tries the next server. No link is reported until a
// server accepts the leaf, and each reason is logged once.
func TestLeafThatIsRefused(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const refusals = 5
		var open atomic.Bool
		refusing := fakeHub(t, func(_ int, p *peer) {
			p.say(fakeInfo)
			p.hears("CONNECT")
			p.say("-ERR 'Authorization Violation'")
			p.Close()
		})
		other := fakeHub(t, func(n int, p *peer) {
			if n < refusals {
				p.Close()
				return
			}
			open.Store(true)
			p.say(fakeInfo)
			p.hears("CONNECT")
			p.say(`INFO {"connect_info":true,"client_id":5,"remote_account":"A"}`)
			io.Copy(io.Discard, p)
		})
		s, log := start(t, fmt.Sprintf("leafnodes { reconnect: '5ms', remotes: [ { urls: ['nats-leaf://u:p@%s', 'nats-leaf://u:p@%s'], no_randomize: true, ignore_discovered_servers: true } ] }", refusing, other))
		basetest.Until(t, "a link", func() bool {
			n := len(s.Links())
			if n > 0 && !open.Load() {
				t.Fatal("there is a link to a hub that refuses")
			}
			return n == 1
		})
		log.mu.Lock()
		defer log.mu.Unlock()
		if len(log.lines) != 2 || !strings.Contains(log.lines[0], "Authorization Violation") {
			t.Errorf("the log has %q", log.lines)
		}
	})
}

// A server that dials itself joins two of its accounts.
func TestServerLinksItsAccounts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, _ := start(t, "leafnodes { listen: '127.0.0.1:-1', compression: off }")
		p := dialPeer(t, s)
		p.say(`CONNECT {"server_id":"NHUB","remote_account":"A","version":"2.15.0"}`)
		p.hears("LS+")
	})
}

// Two servers that dial each other keep the link that came first. Loop detection subjects alone
// would find the loop too late or, between clusters, not at all.
func TestSecondLinkTheOtherWay(t *testing.T) {
	const loop, theirs = "-ERR 'Loop detected", "LS+ $LDS.theirs"
	for name, isFirst := range map[string]bool{"the leaf comes first": true, "the hub comes first": false} {
		virtualtest.Case(t, name, func(t *testing.T) {
			proceed, heard := make(chan struct{}), make(chan string, 1)
			address := fakeHub(t, func(n int, p *peer) {
				<-proceed
				p.say(fakeInfo)
				p.hears("CONNECT")
				p.say(`INFO {"connect_info":true,"client_id":5,"remote_account":"$G"}`, theirs)
				if isFirst {
					heard <- p.hears(loop)
				}
				io.Copy(io.Discard, p)
			})
			s, _ := start(t, fmt.Sprintf("leafnodes { listen: '127.0.0.1:-1', compression: off, reconnect: '5ms', remotes: [ { url: 'nats-leaf://%s' } ] }", address))
			link := func() {
				basetest.Until(t, "a link that is known", func() bool {
					links := s.Links()
					return len(links) == 1 && s.cfg.Router.HasInterest(s.cfg.Accounts.Global(), "$LDS.theirs")
				})
			}
			leaf := func() *peer {
				p := dialPeer(t, s)
				p.say(`CONNECT {"server_id":"NOTHER","cluster":"c","headers":true}`, theirs)
				return p
			}
			if isFirst {
				leaf()
				link()
				close(proceed)
				<-heard
			} else {
				close(proceed)
				link()
				leaf().hears(loop)
			}
			link()
		})
	}
}

// A leaf that is refused because it belongs to the hub's cluster, as when it dials itself, waits
// for pauseAfterCluster before it dials again.
func TestLeafOfTheSameCluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var dials atomic.Int64
		address := fakeHub(t, func(_ int, p *peer) {
			p.say(fakeInfo)
			p.hears("CONNECT")
			if dials.Add(1) == 1 { // the second dial ends the test
				p.say("-ERR '" + sameCluster + "'")
			}
			p.Close()
		})
		began := time.Now()
		start(t, fmt.Sprintf("leafnodes { reconnect: '5ms', remotes: [ { url: 'nats-leaf://%s', first_info_timeout: '1m' } ] }", address))
		for dials.Load() < 2 {
			time.Sleep(time.Second)
		}
		if after := time.Since(began); after < pauseAfterCluster {
			t.Errorf("it dials again after %v", after)
		}
	})
}

// The leaf announces interest only after the second INFO, and within the permissions of that INFO.
func TestLeafWaitsForItsPermissions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		// If a subject is allowed only for a queue group, the leaf must not announce members of
		// that group, because nats-server would end the connection.
		for _, rules := range []string{`{"deny":["secret"]}`, `{"allow":["open","secret workers"]}`} {
			testPermissionsOfHub(t, rules)
		}
	})
}

func testPermissionsOfHub(t *testing.T, rules string) {
	t.Helper()
	got := make(chan string, 1)
	address := fakeHub(t, func(n int, p *peer) {
		if n > 0 {
			return
		}
		p.say(fakeInfo)
		p.hears("CONNECT")
		p.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
		if b, err := p.in.Peek(1); err == nil {
			got <- "something too early: " + string(b)
			return
		}
		p.SetReadDeadline(time.Now().Add(basetest.Patience))
		p.say(`INFO {"connect_info":true,"client_id":5,"remote_account":"A","import":` + rules + `}`)
		var all []string
		for len(all) < 2 {
			all = append(all, p.hears("LS+"))
		}
		got <- strings.Join(all, " ")
	})
	s, _ := start(t, remoteConfig(address, ""))
	nobody := func(*router.Sub, router.Source, *router.Msg) {}
	for _, sub := range [][2]string{{"secret", ""}, {"secret", "workers"}, {"open", ""}} {
		if _, err := s.cfg.Router.Subscribe(s.cfg.Accounts.Global(), sub[0], sub[1], nobody, router.SubOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if text := <-got; !strings.Contains(text, "LS+ open") || !strings.Contains(text, "LS+ $LDS.") || strings.Contains(text, "secret") {
		t.Errorf("the hub hears %s", text)
	}
}

// The hub announces the number of a queue group's members whenever it changes, and the current
// number to a leaf that connects later.
func TestLeavesHearTheWeightOfQueueGroups(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, _ := start(t, hubConfig)
		join := func(name string) *peer {
			p := dialPeer(t, s)
			p.say(fmt.Sprintf(`CONNECT {"server_id":"N%s","name":%[1]q,"cluster":%[1]q,"headers":true}`, name))
			return p
		}
		first := join("first")
		first.hears("LS+ $LDS.")
		nobody := func(*router.Sub, router.Source, *router.Msg) {}
		var members []*router.Sub
		for i := range 3 {
			sub, err := s.cfg.Router.Subscribe(s.cfg.Accounts.Global(), "jobs", "workers", nobody, router.SubOptions{})
			if err != nil {
				t.Fatal(err)
			}
			members = append(members, sub)
			first.hears(fmt.Sprintf("LS+ jobs workers %d", i+1))
		}
		s.cfg.Router.Unsubscribe(members[0])
		first.hears("LS+ jobs workers 2")
		late := join("late")
		late.hears("LS+ jobs workers 2")
		for _, sub := range members[1:] {
			s.cfg.Router.Unsubscribe(sub)
		}
		first.hears("LS- jobs workers")
		late.hears("LS- jobs workers")
	})
}

// A file of credentials may come from Windows, and have other banners. Its key signs the nonce of
// the first INFO.
func TestCredentialsWithAnyLineEnds(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		account, _ := nkeys.CreateAccount(nkeys.AlgEd25519)
		user, _ := nkeys.CreateUser(nkeys.AlgEd25519)
		public, _ := user.PublicKey()
		seed, _ := user.Seed()
		token, err := jwt.NewUserClaims(public).Encode(account)
		if err != nil {
			t.Fatal(err)
		}
		text, err := jwt.FormatUserConfig(token, seed)
		if err != nil {
			t.Fatal(err)
		}
		text = bytes.ReplaceAll(text, []byte("NATS USER JWT"), []byte("USER CREDENTIALS"))
		file := filepath.Join(t.TempDir(), "user.creds")
		if err := os.WriteFile(file, bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		said := make(chan string, 100)
		address := fakeHub(t, func(_ int, p *peer) {
			p.say(fakeInfo)
			said <- p.hears("CONNECT")
		})
		start(t, fmt.Sprintf("leafnodes { remotes: [ { url: 'nats-leaf://%s', credentials: %q } ] }", address, file))
		var c connect
		if err := json.Unmarshal([]byte(strings.TrimPrefix(<-said, "CONNECT ")), &c); err != nil {
			t.Fatal(err)
		}
		signature, err := base64.RawURLEncoding.DecodeString(c.Signature)
		if err != nil || c.JWT != token || user.Verify([]byte("abc"), signature) != nil {
			t.Errorf("the leaf says %+v, %v", c, err)
		}
	})
}

// A hub that never answers CONNECT is stale after two seconds.
func TestHubWithoutASecondInfo(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		got := make(chan string, 1)
		address := fakeHub(t, func(n int, p *peer) {
			if n == 0 {
				p.say(fakeInfo)
				got <- p.hears("-ERR")
			}
		})
		start(t, remoteConfig(address, ""))
		if text := <-got; text != "-ERR 'Stale Leaf Node Connection - Closing'" {
			t.Errorf("the hub hears %s", text)
		}
	})
}

// A leaf that receives its own loop detection subject is part of a loop, and pauses before it dials
// the hub again.
func TestLeafThatFindsALoop(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		address := fakeHub(t, func(_ int, p *peer) {
			p.say(fakeInfo)
			p.hears("CONNECT")
			p.say(`INFO {"connect_info":true,"client_id":5,"remote_account":"A"}`)
			p.say(p.hears("LS+ $LDS."))
			p.rest()
		})
		s, _ := start(t, remoteConfig(address, ""))
		basetest.Until(t, "a pause", s.Paused)
	})
}

// A leaf whose attempt fails tries the next server of its hub at once, without the reconnect pause.
func TestLeafTriesAllServersAtOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var urls []string
		for _, address := range virtualtest.FreeAddresses(t, 20) {
			urls = append(urls, "'nats-leaf://"+address+"'")
		}
		reached := make(chan bool, 1)
		urls = append(urls, "'nats-leaf://"+fakeHub(t, func(n int, p *peer) {
			if n == 0 {
				reached <- true
			}
		})+"'")
		start(t, "leafnodes { reconnect: '1h', remotes: [ { urls: ["+strings.Join(urls, ", ")+"], no_randomize: true } ] }")
		select {
		case <-reached:
		case <-time.After(basetest.Patience):
			t.Error("the last server is not reached")
		}
	})
}

// FuzzSetup sends a hub arbitrary bytes in place of the handshake.
func FuzzSetup(f *testing.F) {
	for _, seed := range []string{"LS+ a\r\n", "INFO {\"compression\":\"s2_fast\"}\r\nCONNECT {}\r\n", "INFO {}\r\nINFO {}\r\n", "CONNECT {}\r\nLS+ a\r\nLMSG a 1\r\nx\r\n", "\x16\x03"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		virtualtest.Run(t, func(t *testing.T) {
			s, _ := start(t, "leafnodes { listen: '127.0.0.1:-1' }")
			p := dialPeer(t, s)
			io.WriteString(p, text)
			p.Conn.(interface{ CloseWrite() error }).CloseWrite()
			p.rest()
		})
	})
}
