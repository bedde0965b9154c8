package cluster

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/router"
)

func TestFullMeshFromOneSeed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		nodes := threeNodes(t)
		for _, n := range nodes {
			for _, to := range nodes {
				if to != n {
					n.fence(to)
				}
			}
		}
		for _, n := range nodes {
			if peers := n.mesh.Peers(); len(peers) != 2 || peers[0].Cluster != "C" || peers[0].Addr == "" {
				t.Errorf("peers of n%d: %+v", n.id, peers)
			}
			stats := n.mesh.Stats()
			if len(stats) != 4 {
				t.Fatalf("links of n%d: %+v", n.id, stats)
			}
			for _, s := range stats {
				if s.OutFrames == 0 && s.Kind == "data" {
					t.Errorf("nothing sent: %+v", s)
				}
			}
		}
	})
}

func TestMessagesGoToEachInterestedPeer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		nodes := threeNodes(t)
		a, b, c := nodes[0], nodes[1], nodes[2]
		sub := b.subscribe("orders.*", "")
		b.subscribe("orders.eu", "")
		c.subscribe(">", "")
		b.fence(a)
		c.fence(a)
		header := []byte("NATS/1.0\r\nA: 1\r\n\r\n")
		if n := a.router.Publish(a.acc, router.Internal, &router.Msg{Subject: []byte("orders.eu"), Header: header, Payload: []byte("1")}); n != 2 {
			t.Errorf("delivered to %d", n)
		}
		a.publish("orders.us", "2")
		a.publish("other", "3")
		a.fence(b)
		a.fence(c)
		h := string(header)
		wantMessages(t, b, "n1 orders.eu "+h+"1", "n1 orders.eu "+h+"1", "n1 orders.us 2")
		wantMessages(t, c, "n3 orders.eu "+h+"1", "n3 orders.us 2", "n3 other 3")

		b.router.Unsubscribe(sub)
		b.fence(a)
		a.publish("orders.us", "4")
		a.fence(b)
		if got := b.numMessages(); got != 3 {
			t.Errorf("%d messages after the subscription's end", got)
		}
	})
}

func wantMessages(t *testing.T, n *node, want ...string) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Equal(n.messages, want) {
		t.Errorf("n%d got %q, want %q", n.id, n.messages, want)
	}
}

func TestQueueGroupGetsOneCopy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		nodes := threeNodes(t)
		a, b, c := nodes[0], nodes[1], nodes[2]
		// Three members at b, one at c.
		var members []*router.Sub
		for range 3 {
			members = append(members, b.subscribe("jobs", "workers"))
		}
		c.subscribe("jobs", "workers")
		c.subscribe("jobs", "others")
		b.fence(a)
		c.fence(a)
		const published = 400
		for range published {
			if n := a.publish("jobs", "x"); n < 1 {
				t.Fatalf("delivered to %d", n)
			}
		}
		a.fence(b)
		a.fence(c)
		atB, atC := b.numMessages(), c.numMessages()-published
		if atB+atC != published {
			t.Fatalf("%d and %d messages of %d", atB, atC, published)
		}
		if atB < atC {
			t.Errorf("three members got %d, one got %d", atB, atC)
		}
		for _, s := range members {
			b.router.Unsubscribe(s)
		}
		b.fence(a)
		a.publish("jobs", "x")
		a.fence(b)
		if b.numMessages() != atB {
			t.Error("a group without members got a message")
		}
	})
}

func TestRequestsComeAfterInterest(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := startNode(t, 1)
		b := newNode(t, 2, routeTo(a))
		var missing []string
		b.onRequest = func(_ byte, payload []byte) {
			if !b.router.HasInterest(b.acc, string(payload)) {
				missing = append(missing, string(payload))
			}
		}
		if err := b.mesh.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(b.mesh.Shutdown)
		a.awaitUp(b)
		for i := range 500 {
			subj := fmt.Sprintf("reply.%d", i)
			a.subscribe(subj, "")
			if err := a.mesh.SendRequest(b.id, 'x', []byte(subj)); err != nil {
				t.Fatal(err)
			}
		}
		b.await(t, "500 requests", func() bool { return len(b.requests) == 500 })
		if len(missing) > 0 {
			t.Errorf("requests before the interest: %q", missing)
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		if !slices.IsSortedFunc(b.requests, func(x, y string) int {
			return len(x) - len(y)
		}) {
			t.Error("requests out of order")
		}
	})
}

func TestInterestThatStoodBeforeTheLink(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := startNode(t, 1)
		for i := range 1000 {
			a.subscribe(fmt.Sprintf("s.%d", i), "")
		}
		b := startNode(t, 2, routeTo(a))
		b.awaitUp(a)
		for i := range 1000 {
			if !b.router.HasInterest(b.acc, fmt.Sprintf("s.%d", i)) {
				t.Fatalf("up without the interest in s.%d", i)
			}
		}
	})
}

func TestRaftFrames(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := startNode(t, 1)
		b := startNode(t, 2, routeTo(a))
		a.awaitUp(b)
		b.awaitUp(a)
		large := strings.Repeat("x", 3<<20)
		for _, frame := range []string{"one", large, "two"} {
			if !a.mesh.SendRaft(b.id, []byte(frame)) {
				t.Fatal("dropped")
			}
		}
		b.await(t, "three frames", func() bool { return len(b.raft) == 3 })
		if b.raft[0] != "1 one" || b.raft[1] != "1 "+large || b.raft[2] != "1 two" {
			t.Error("frames differ")
		}
		if a.mesh.SendRaft(99, nil) {
			t.Error("sent to nobody")
		}
		if err := a.mesh.SendRequest(99, 1, nil); !errors.Is(err, ErrNoLink) {
			t.Errorf("SendRequest = %v", err)
		}
		if err := a.mesh.SendRequest(b.id, 1, make([]byte, maxFrame)); !errors.Is(err, ErrTooLarge) {
			t.Errorf("SendRequest = %v", err)
		}
	})
}

func TestPeerDownAndBackUp(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		nodes := threeNodes(t)
		a, b, c := nodes[0], nodes[1], nodes[2]
		b.subscribe("x", "")
		b.fence(a)
		b.mesh.Shutdown()
		a.awaitUp(c)
		c.awaitUp(a)
		a.awaitLog(`data link to "n1" ended`)
		if a.router.HasInterest(a.acc, "x") {
			t.Error("interest of a peer that is gone")
		}
		// The same node is started again, elsewhere.
		again := startNode(t, b.id, routeTo(c))
		again.awaitUp(a, c)
		a.awaitUp(again, c)
		c.awaitUp(again, a)
	})
}

func TestRouteThatIsNotThereYet(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		b := hostNode(t, 2, "host1")
		b.awaitLog("Route to host1:6222: cannot connect:")
		if got := fmt.Sprint(b.mesh.Problems()); !strings.Contains(got, "no route to server host1:6222: cannot connect:") {
			t.Errorf("problems: %s", got)
		}
		a := hostNode(t, 1)
		b.awaitUp(a)
		if got := b.mesh.Problems(); len(got) > 0 {
			t.Errorf("problems: %v", got)
		}
		a.mesh.Shutdown()
		b.mesh.Shutdown()
	})
}

func TestRefusals(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := startNode(t, 5, func(cfg *Config) {
			cfg.Authorize = func(_ net.Conn, user, password string) error { return allowIf(user == "u" && password == "p") }
		})
		login := func(cfg *Config) { cfg.User, cfg.Password = "u", "p" }
		b := startNode(t, 6, routeTo(a), login)
		b.awaitUp(a)
		for _, c := range []struct {
			what   string
			option func(*Config)
			log    string
		}{
			{"our name", func(cfg *Config) { cfg.Name = "n5" }, `duplicate server name "n5" in the cluster`},
			{"a peer's name", func(cfg *Config) { cfg.Name = "n6" }, `duplicate server name "n6" in the cluster`},
			{"another cluster", func(cfg *Config) { cfg.Cluster = "D" }, `cluster names differ: "D" of server "n4" and "C" of server "n5"`},
			{"a release that is too old", func(cfg *Config) {
				cfg.Describe = func(info *PeerInfo) { info.Protocol = base.OldestProtocol - 1 }
			}, `server "n4" is too old for a cluster with server "n5", which runs Weir ` + base.Version + `. Upgrade all servers to ` + base.OldestPeer + ` first`},
			{"our node id", func(cfg *Config) { cfg.Node = 5 }, `have the same node id 5`},
			{"a wrong password", func(cfg *Config) { cfg.Password = "x" }, `authorization violation by server "n4": the user or password of its route is wrong. Set the same cluster.authorization on all servers`},
			{"a wrong password and another cluster", func(cfg *Config) { cfg.Name, cfg.Password, cfg.Cluster = "n7", "x", "D" }, `authorization violation by server "n7"`},
		} {
			virtualtest.Step(t, c.what, func() {
				x := startNode(t, 4, routeTo(a), login, c.option)
				x.awaitLog(c.log)
				a.awaitLog(c.log)
				for _, n := range []*node{a, x} {
					basetest.Until(t, "both sides report it", func() bool { return strings.Contains(fmt.Sprint(n.mesh.Problems()), c.log) })
				}
				if peers := x.mesh.Peers(); len(peers) > 0 {
					t.Errorf("peers: %+v", peers)
				}
				x.mesh.Shutdown()
			})
		}
		a.awaitUp(b)
	})
}

// TestCopiedStore starts a server with a copy of the store of a running server. The copy is
// refused, and does not take the original's place when the original is restarted.
func TestCopiedStore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hosts := []string{"host1", "host2", "host3"}
		a, b, c := hostNode(t, 1, hosts...), hostNode(t, 2, hosts...), hostNode(t, 3, hosts...)
		a.awaitUp(b, c)
		b.awaitUp(a, c)
		deliver()
		before := len(a.events) + len(b.events)
		copied := startNode(t, 2, onHost(t, 9, hosts...), func(cfg *Config) { cfg.Node, cfg.Name, cfg.Seed = 2, "n2", 99 })
		copied.awaitLog(`server "n2" runs twice, at host2:6222 and at host9:6222`)
		deliver()
		// The first refusal ends the copy's attempts to join, so only one server may have logged
		// it.
		if log := strings.Join(append(a.log, c.log...), "\n"); !strings.Contains(log, `server "n2" runs twice`) {
			t.Errorf("the others logged:\n%s", log)
		}
		if n := len(a.events) + len(b.events) - before; n > 0 {
			t.Errorf("%d links changed", n)
		}
		b.mesh.Shutdown()
		time.Sleep(time.Minute)
		if len(a.up) != 1 || len(copied.up) > 0 {
			t.Errorf("n1 is linked to %v, the copy to %v", a.up, copied.up)
		}
		again := startNode(t, 2, onHost(t, 2, hosts...), func(cfg *Config) { cfg.Seed = 100 })
		again.awaitUp(a, c)
		for _, n := range []*node{a, c, again, copied} {
			n.mesh.Shutdown()
		}
	})
}

func TestRouteToItself(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := startNode(t, 1)
		a.mesh.resolveLoop(a.mesh.newRoute(&url.URL{Host: a.mesh.Addr().String()}))
		b := startNode(t, 2, routeTo(a))
		a.awaitUp(b)
		a.mu.Lock()
		defer a.mu.Unlock()
		for _, line := range a.log {
			if strings.Contains(line, "[ERR]") || strings.Contains(line, "[WRN]") {
				t.Error(line)
			}
		}
	})
}

func TestForeignProtocols(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := startNode(t, 1)
		for _, c := range []struct{ sent, log string }{
			{"INFO {\"server_id\":\"N\"}\r\nCONNECT {}\r\n", `does not speak Weir's cluster protocol: it begins with "I`},
			{"\x16\x03\x01\x02", "it begins with a TLS handshake, and this node has no cluster.tls"},
			{"WEIR\x09", "framing version 9, this node has 1"},
			{"WEIR\x01\x00\x00\x00\x00\x01", "malformed frame: 0 bytes in the handshake"},
			{"WEIR\x01\xff\xff\xff\xff\x01", "malformed frame: 4294967295 bytes in the handshake"},
			{"WEIR\x01\x01\x00\x00\x00\x07", "malformed frame: type 7 in the handshake"},
			{"WEIR\x01\x03\x00\x00\x00\x01{}", "hello without node id or name"},
			{"WEIR\x01\x02\x00\x00\x00\x01{", "malformed frame: hello"},
		} {
			conn := virtualtest.Dial(t, a.mesh.Addr().String())
			if _, err := conn.Write([]byte(c.sent)); err != nil {
				t.Fatal(err)
			}
			// The read ends when the mesh closes the connection. A reset is accepted too.
			answer, _ := io.ReadAll(conn)
			if !strings.HasPrefix(c.sent, magic) && len(answer) > 0 && !strings.HasPrefix(string(answer), "-ERR '") {
				t.Errorf("answer %q", answer)
			}
			conn.Close()
			a.awaitLog(c.log)
		}
	})
}

func TestRouteToForeignServer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		listener := virtualtest.Listen(t)
		go func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				io.WriteString(conn, "INFO {}\r\n")
				conn.Close()
			}
		}()
		a := startNode(t, 1, func(cfg *Config) { cfg.Routes = []*url.URL{{Host: listener.Addr().String()}} })
		a.awaitLog(`does not speak Weir's cluster protocol: it begins with "INFO ". That is the client port`)
	})
}

func TestPeerUpdated(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var urls atomic.Pointer[[]string]
		urls.Store(&[]string{"a:1"})
		a := startNode(t, 1, func(cfg *Config) { cfg.Describe = func(p *PeerInfo) { p.ClientURLs = *urls.Load() } })
		b := startNode(t, 2, routeTo(a))
		a.awaitUp(b)
		b.awaitUp(a)
		if got := b.mesh.Peers()[0].ClientURLs; !slices.Equal(got, []string{"a:1"}) {
			t.Errorf("client URLs: %q", got)
		}
		urls.Store(&[]string{"a:1", "a:2"})
		a.mesh.Announce()
		b.awaitEvent("updated n1 [a:1 a:2]")
	})
}

// TestLatestAnnouncementArrivesLast changes a node's description while the node announces the
// previous one. Nothing repeats an announcement, so peers would keep an outdated one for good.
func TestLatestAnnouncementArrivesLast(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var urls atomic.Pointer[[]string]
		var meanwhile atomic.Pointer[func()]
		urls.Store(&[]string{"old:1"})
		a := startNode(t, 1, func(cfg *Config) {
			cfg.Describe = func(p *PeerInfo) {
				p.ClientURLs = *urls.Load()
				if f := meanwhile.Swap(nil); f != nil {
					(*f)()
				}
			}
		})
		b := startNode(t, 2, routeTo(a))
		a.awaitUp(b)
		deliver()
		announced := make(chan struct{})
		meanwhile.Store(new(func() {
			urls.Store(&[]string{"new:1"})
			go func() { a.mesh.Announce(); close(announced) }()
			// That goroutine should wait for a mutex, which synctest.Wait does not notice.
			for i := 0; i < 10_000 && !base.IsClosed(announced); i++ {
				runtime.Gosched()
			}
		}))
		a.mesh.Announce()
		<-announced
		a.fence(b)
		if got := b.mesh.Peers()[0].ClientURLs; !slices.Equal(got, []string{"new:1"}) {
			t.Errorf("client URLs: %q", got)
		}
	})
}

func TestMalformedFrameEndsLink(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := startNode(t, 1)
		b := startNode(t, 2, routeTo(a))
		a.awaitUp(b)
		b.awaitUp(a)
		b.mesh.link(1, linkData).sendControl(appendInterest(nil, router.Interest{Account: "A", Subject: "bad..subject", Count: 1}))
		a.awaitLog(`malformed frame: interest of account "A" in "bad..subject"`)
		a.awaitEvent("down n2")
		a.awaitUp(b)
		b.mesh.link(1, linkRaft).sendControl(appendFrame(nil, frameRequest, []byte{1}))
		a.awaitLog(`malformed frame: type 10 on the raft link`)
	})
}

func TestLinkEndsWithinLargeFrame(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := startNode(t, 1)
		b := startNode(t, 2, routeTo(a))
		a.awaitUp(b)
		b.awaitUp(a)
		l := b.mesh.link(1, linkRaft)
		l.sendControl(append(appendHead(nil, frameRaft, 1<<20), "its beginning"...))
		l.closeAfterFlush()
		a.awaitLog(`Cluster raft link to "n2" ended: the other server closed it`)
		a.awaitEvent("down n2")
		a.awaitUp(b)
	})
}

// TestSilenceMeansDown cuts the network: both sides notice within the time
// that is promised, and find each other again.
func TestSilenceMeansDown(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := hostNode(t, 1)
		b := hostNode(t, 2, "host1")
		a.awaitUp(b)
		b.awaitUp(a)
		// Idle links stay up.
		time.Sleep(time.Minute)
		synctest.Wait()
		for _, s := range a.mesh.Stats() {
			if time.Since(s.LastRead) > heartbeatEvery {
				t.Errorf("last heard %v ago", time.Since(s.LastRead))
			}
		}
		cutAll(t, 1, 2)
		start := time.Now()
		a.awaitEvent("down n2")
		b.awaitEvent("down n1")
		if d := time.Since(start); d < deadAfter-heartbeatEvery || d > deadAfter+heartbeatEvery {
			t.Errorf("noticed after %v", d)
		}
		time.Sleep(time.Minute)
		virtualtest.Network(t).Heal()
		healed := time.Now()
		a.awaitUp(b)
		b.awaitUp(a)
		if d := time.Since(healed); d > dialTimeout+handshakeTimeout+2*backoffMax {
			t.Errorf("linked again after %v", d)
		}
		b.mesh.Shutdown()
		a.mesh.Shutdown()
	})
}

// TestSimultaneousDials starts nodes that all have routes to each other. Each node must report each
// peer as up exactly once.
func TestSimultaneousDials(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hosts := []string{"host1", "host2", "host3", "host4", "host5"}
		var nodes []*node
		for id := range hosts {
			nodes = append(nodes, hostNode(t, base.NodeID(id+1), hosts...))
		}
		for _, n := range nodes {
			n.awaitUp(slices.DeleteFunc(slices.Clone(nodes), func(other *node) bool { return other == n })...)
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		for _, n := range nodes {
			n.mu.Lock()
			if len(n.events) != len(nodes)-1 {
				t.Errorf("n%d: %q", n.id, n.events)
			}
			n.mu.Unlock()
		}
		for _, n := range nodes {
			n.mesh.Shutdown()
		}
	})
}

// TestNobodyThereYet checks the log for a route whose server was never reached: one notice at
// startup, and one warning after startupTime.
func TestNobodyThereYet(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := hostNode(t, 1, "host9")
		lines := func(level string) (n int) {
			a.mu.Lock()
			defer a.mu.Unlock()
			for _, line := range a.log {
				if strings.HasPrefix(line, level+" Route to host9") {
					n++
				}
			}
			return n
		}
		time.Sleep(startupTime / 2)
		synctest.Wait()
		if info, warn := lines("[INF]"), lines("[WRN]"); info != 1 || warn != 0 {
			t.Errorf("%d notices and %d warnings at first", info, warn)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if info, warn := lines("[INF]"), lines("[WRN]"); info != 1 || warn != 1 {
			t.Errorf("%d notices and %d warnings", info, warn)
		}
		a.mesh.Shutdown()
	})
}
