package server_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
)

// TestSuperCluster runs its cases on three clusters. The configurations of CA and CC name only CB.
func TestSuperCluster(t *testing.T) {
	basetest.Long(t)
	for name, run := range map[string]func(*testing.T, *superCluster){
		"queue groups stay near":             testQueueGroupsStayNear,
		"no gap after the first message":     testNoGapAfterFirst,
		"plain and queue subscribers":        testPlainAndQueueSubscribers,
		"dialogue over two clusters":         testDialogue,
		"marked subjects are hidden":         testMarksAreHidden,
		"services of other accounts":         testServicesOfOtherAccounts,
		"streams of other accounts":          testStreamsOfOtherAccounts,
		"system requests reach all clusters": testSystemRequests,
		"traces cross gateways":              testTraceOverGateways,
		"monitoring shows the connections":   testGatewayMonitoring,
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			x := newSuperCluster(t, superClusterAccounts, "a1", "a2", "b1", "b2", "c1")
			for name, text := range x.configs {
				others := fmt.Sprintf("gateways: [ { name: CB, url: \"nats://%s\" } ]", x.gates["b1"])
				x.configs[name] = regexp.MustCompile(`gateways: \[.*\]`).ReplaceAllString(text, others)
			}
			for _, name := range []string{"a1", "a2", "b1", "b2", "c1"} {
				x.start(name)
			}
			x.connected() // including clusters that are not configured
			run(t, x)
		})
	}
}

// superClusterAccounts configures the accounts of TestSuperCluster. PROVIDER exports a service and
// a stream to USER.
const superClusterAccounts = `
	accounts {
		A { users: [ { user: a, password: a } ] }
		$SYS { users: [ { user: sys, password: sys } ] }
		PROVIDER { users: [ { user: p, password: p } ], exports: [ { service: "svc.*" }, { stream: "st.>" } ] }
		USER {
			users: [ { user: u, password: u } ]
			imports: [
				{ service: { account: PROVIDER, subject: "svc.*" }, to: "my.*" }
				{ stream: { account: PROVIDER, subject: "st.>" }, prefix: "in" }
			]
		}
	}
	no_auth_user: a
`

// collect subscribes on a connection and returns a channel with the received messages.
func (x *superCluster) collect(nc *nats.Conn, subj, queue string) chan *nats.Msg {
	x.t.Helper()
	got := make(chan *nats.Msg, 1000)
	sub, err := nc.QueueSubscribe(subj, queue, func(m *nats.Msg) { got <- m })
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		x.t.Fatal(err)
	}
	x.t.Cleanup(func() {
		sub.Unsubscribe()
		for len(got) > 0 { // the handler may wait for room
			<-got
		}
	})
	return got
}

func (x *superCluster) next(got chan *nats.Msg) *nats.Msg {
	x.t.Helper()
	select {
	case m := <-got:
		return m
	case <-time.After(basetest.Patience):
		x.t.Fatal("no message")
		return nil
	}
}

// hasMember reports whether a server knows of a member of a queue group on another server of its
// cluster.
func (x *superCluster) hasMember(name, subj, queue string) bool {
	s := x.servers[name]
	return len(s.Router().GroupNodes(s.Accounts().Account("A"), []string{subj}, queue, 0)) > 0
}

func testQueueGroupsStayNear(t *testing.T, x *superCluster) {
	const subj, messages = "near", 60
	members := map[string]chan *nats.Msg{}
	conns := map[string]*nats.Conn{}
	for _, name := range []string{"a2", "b1", "c1"} {
		conns[name] = x.connect(name)
		members[name] = x.collect(conns[name], subj, "g")
	}
	x.known(subj)
	basetest.Until(t, "the near member is known", func() bool { return x.hasMember("a1", subj, "g") })
	pub := x.connect("a1")
	share := func() map[string]int {
		for range messages {
			if err := pub.Publish(subj, nil); err != nil {
				t.Fatal(err)
			}
		}
		total := func() (n int) {
			for _, got := range members {
				n += len(got)
			}
			return n
		}
		basetest.Until(t, "all messages", func() bool { return total() >= messages })
		shares := map[string]int{}
		for name, got := range members {
			if n := len(got); n > 0 {
				shares[name] = n
			}
			for len(got) > 0 {
				<-got
			}
		}
		return shares
	}
	if got := share(); got["a2"] != messages || len(got) != 1 {
		t.Errorf("with a member near: %v", got)
	}
	conns["a2"].Close()
	basetest.Until(t, "the member is gone", func() bool { return !x.hasMember("a1", subj, "g") })
	if got := share(); got["b1"]+got["c1"] != messages || len(got) != 1 {
		t.Errorf("without: %v", got)
	}
}

func testPlainAndQueueSubscribers(t *testing.T, x *superCluster) {
	plain := x.collect(x.connect("b2"), "both", "")
	x.known("both")
	near, far := x.collect(x.connect("a2"), "both", "g"), x.collect(x.connect("b1"), "both", "g")
	basetest.Until(t, "the near member is known", func() bool { return x.hasMember("a1", "both", "g") })
	pub := x.connect("a1")
	const messages = 50
	for range messages {
		if err := pub.Publish("both", nil); err != nil {
			t.Fatal(err)
		}
	}
	basetest.Until(t, "all messages", func() bool { return len(plain) >= messages && len(near)+len(far) >= messages })
	if len(plain) != messages || len(near) != messages || len(far) != 0 {
		t.Errorf("plain %d, near %d, far %d", len(plain), len(near), len(far))
	}
}

// testDialogue sends replies to replies across clusters. Each has a reply subject to which its
// sender has only just subscribed.
func testDialogue(t *testing.T, x *superCluster) {
	a, b := x.connect("a2"), x.connect("b2")
	turn := func(nc *nats.Conn) func(*nats.Msg) {
		return func(m *nats.Msg) {
			n := len(m.Data)
			if n >= 20 || m.Reply == "" {
				m.Respond(m.Data)
				return
			}
			answer, err := nc.Request(m.Reply, append(m.Data, 'x'), basetest.Patience)
			if err != nil {
				return
			}
			m.Respond(answer.Data)
		}
	}
	if _, err := b.Subscribe("dialogue", func(m *nats.Msg) { go turn(b)(m) }); err != nil {
		t.Fatal(err)
	}
	x.known("dialogue")
	for range 20 {
		inbox := nats.NewInbox()
		end := make(chan *nats.Msg, 1)
		sub, err := a.Subscribe(inbox, func(m *nats.Msg) {
			if m.Reply == "" {
				end <- m
				return
			}
			m.Respond(append(m.Data, 'y'))
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := a.PublishRequest("dialogue", inbox, []byte("1")); err != nil {
			t.Fatal(err)
		}
		if m := x.next(end); string(m.Data) != "1xy" {
			t.Fatalf("%q", m.Data)
		}
		sub.Unsubscribe()
	}
}

// testMarksAreHidden checks that subscribers of ">" see a request and its answer without the prefix
// that gateways add to reply subjects.
func testMarksAreHidden(t *testing.T, x *superCluster) {
	var mu sync.Mutex
	seen, ready := map[string]int{}, map[string]bool{}
	for _, name := range []string{"a1", "a2", "b1", "b2"} {
		nc := x.connect(name)
		if _, err := nc.Subscribe(">", func(m *nats.Msg) {
			mu.Lock()
			defer mu.Unlock()
			if m.Subject == "ready" {
				ready[name+" "+string(m.Data)] = true
			}
			if strings.HasPrefix(m.Subject, "hidden") || strings.HasPrefix(m.Subject, "_INBOX.hidden") {
				seen[name+" "+m.Subject+" "+m.Reply]++
			}
		}); err != nil {
			t.Fatal(err)
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	conns := map[string]*nats.Conn{"a2": x.connect("a2"), "b1": x.connect("b1")}
	if _, err := conns["b1"].Subscribe("hidden", func(m *nats.Msg) { m.Respond(nil) }); err != nil {
		t.Fatal(err)
	}
	x.known("hidden")
	basetest.Until(t, "everybody is known to listen", func() bool {
		for _, from := range []string{"a2", "b1"} {
			if err := conns[from].Publish("ready", []byte(from)); err != nil {
				t.Fatal(err)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		return len(ready) == 8
	})
	nc := conns["a2"]
	answer, err := nc.SubscribeSync("_INBOX.hidden")
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.PublishRequest("hidden", "_INBOX.hidden", nil); err != nil {
		t.Fatal(err)
	}
	if m, err := answer.NextMsg(basetest.Patience); err != nil || m.Subject != "_INBOX.hidden" {
		t.Fatal(m, err)
	}
	basetest.Until(t, "everybody saw the answer", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(seen) >= 8
	})
	mu.Lock()
	defer mu.Unlock()
	for what, n := range seen {
		if n != 1 || strings.Contains(what, "_GR_") {
			t.Errorf("%s: %d times", what, n)
		}
	}
	failed := make(chan error, 1)
	nc = x.connect("a1", nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { failed <- err }))
	if err := nc.Publish("_GR_.x", nil); err != nil {
		t.Fatal(err)
	}
	if err := <-failed; !strings.Contains(err.Error(), `Permissions Violation for Publish to "_GR_.x"`) {
		t.Error(err)
	}
}

func testServicesOfOtherAccounts(t *testing.T, x *superCluster) {
	for _, name := range []string{"b1", "b2"} {
		nc := x.connect(name, nats.UserInfo("p", "p"))
		if _, err := nc.QueueSubscribe("svc.*", "q", func(m *nats.Msg) { m.Respond([]byte(m.Subject)) }); err != nil {
			t.Fatal(err)
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"a1", "a2", "c1", "b1"} {
		s := x.servers[name]
		basetest.Until(t, "the service is known", func() bool { return s.Router().HasInterest(s.Accounts().Account("PROVIDER"), "svc.1") })
		nc := x.connect(name, nats.UserInfo("u", "u"))
		for i := range 20 {
			m, err := nc.Request(fmt.Sprint("my.", i), nil, basetest.Patience)
			if err != nil || string(m.Data) != fmt.Sprint("svc.", i) {
				t.Fatalf("request %d from %s: %v, %v", i, name, m, err)
			}
		}
	}
}

func testStreamsOfOtherAccounts(t *testing.T, x *superCluster) {
	got := x.collect(x.connect("c1", nats.UserInfo("u", "u")), "in.st.>", "")
	for _, s := range x.servers {
		basetest.Until(t, "the subscription is known", func() bool { return s.Router().HasInterest(s.Accounts().Account("PROVIDER"), "st.1") })
	}
	for _, name := range []string{"a1", "b2"} {
		if err := x.connect(name, nats.UserInfo("p", "p")).Publish("st."+name, nil); err != nil {
			t.Fatal(err)
		}
		if m := x.next(got); m.Subject != "in.st."+name {
			t.Errorf("got %s", m.Subject)
		}
	}
	if len(got) > 0 {
		t.Errorf("%s came twice", (<-got).Subject)
	}
}

func testSystemRequests(t *testing.T, x *superCluster) {
	for name, s := range x.servers {
		basetest.Until(t, name+" knows all servers", func() bool { return 1+len(s.OtherNodes())+s.Gateways().NumServers() == len(x.servers) })
	}
	nc := x.connect("a1", nats.UserInfo("sys", "sys"))
	events := x.collect(nc, "$SYS.ACCOUNT.USER.CONNECT", "")
	for _, s := range x.servers {
		basetest.Until(t, "the listener is known", func() bool { return s.Router().HasInterest(s.Accounts().System(), "$SYS.ACCOUNT.USER.CONNECT") })
	}
	x.connect("c1", nats.UserInfo("u", "u"))
	if m := x.next(events); !strings.Contains(string(m.Data), `"name":"c1"`) {
		t.Errorf("event: %s", m.Data)
	}
	ask := func(filter string, want ...string) {
		t.Helper()
		inbox := nats.NewInbox()
		got := x.collect(nc, inbox, "")
		if err := nc.PublishRequest("$SYS.REQ.SERVER.PING", inbox, []byte(filter)); err != nil {
			t.Fatal(err)
		}
		var names []string
		for range want {
			var answer struct {
				Server struct{ Name string }
				Statsz struct {
					Active int `json:"active_servers"`
				}
			}
			if err := json.Unmarshal(x.next(got).Data, &answer); err != nil {
				t.Fatal(err)
			}
			names = append(names, answer.Server.Name)
			if answer.Statsz.Active != len(x.servers) {
				t.Errorf("%s counts %d servers", answer.Server.Name, answer.Statsz.Active)
			}
		}
		slices.Sort(names)
		if !slices.Equal(names, want) {
			t.Errorf("%s: %v answer", filter, names)
		}
	}
	ask("", "a1", "a2", "b1", "b2", "c1")
	ask(`{"cluster":"CB"}`, "b1", "b2")
}

func testTraceOverGateways(t *testing.T, x *superCluster) {
	nc := x.connect("a1")
	x.collect(x.connect("b2"), "traced", "")
	x.known("traced")
	documents := x.collect(nc, "trace.dest", "")
	x.known("trace.dest")
	if err := nc.PublishMsg(&nats.Msg{Subject: "traced", Header: nats.Header{"Nats-Trace-Dest": {"trace.dest"}}}); err != nil {
		t.Fatal(err)
	}
	hops := map[string]string{}
	for hops["a1"] == "" || hops["b2"] == "" {
		var doc struct {
			Server  struct{ Name string }
			Request struct{ Header map[string][]string }
			Events  []struct {
				Type string
				Kind int
			}
		}
		if err := json.Unmarshal(x.next(documents).Data, &doc); err != nil {
			t.Fatal(err)
		}
		hop := strings.Join(doc.Request.Header["Nats-Trace-Hop"], "")
		hops[doc.Server.Name] = "hop " + hop
		if hop == "1" && doc.Events[0].Kind != 2 {
			t.Errorf("%s got the message over a connection of kind %d", doc.Server.Name, doc.Events[0].Kind)
		}
	}
	// The message goes to the server of CB that a1 is connected to, and from there to b2 unless
	// that server is b2.
	if hops["a1"] != "hop " || hops["b2"] != "hop 1" && hops["b2"] != "hop 1.1" {
		t.Errorf("hops: %v", hops)
	}
}

func testGatewayMonitoring(t *testing.T, x *superCluster) {
	x.collect(x.connect("b1"), "shown", "")
	x.known("shown")
	m := x.servers["a1"].Monitor()
	z := m.Gatewayz(monitor.GatewayzOptions{Account: "A", Subscriptions: true})
	if z.Name != "CA" || z.Port == 0 || fmt.Sprint(slices.Sorted(maps.Keys(z.Outbound))) != "[CB CC]" {
		t.Errorf("%+v", z)
	}
	b := z.Outbound["CB"]
	if !b.Configured || z.Outbound["CC"].Configured || b.Connection.Kind != "Gateway" || len(b.Accounts) != 1 ||
		b.Accounts[0].Mode != "Interest-Only" || !slices.Contains(b.Accounts[0].Subs, "shown") {
		t.Errorf("%+v", b)
	}
	for _, name := range []string{"a1", "a2", "b1", "b2", "c1"} {
		basetest.Until(t, name+" is connected to both other clusters", func() bool {
			return len(x.servers[name].Monitor().Gatewayz(monitor.GatewayzOptions{}).Outbound) == 2
		})
	}
	basetest.Until(t, "a1 shows its links to the other clusters' servers", func() bool {
		names := map[string]int{}
		for _, l := range m.Gatewayz(monitor.GatewayzOptions{}).JetStream {
			names[l.Cluster+" "+l.RemoteName]++
		}
		return maps.Equal(names, map[string]int{"CB b1": 2, "CB b2": 2, "CC c1": 2})
	})
	basetest.Until(t, "a1 knows the addresses of the others", func() bool {
		v := m.Varz().Gateway
		return v.Name == "CA" && len(v.Gateways) == 2 && len(v.Gateways[0].URLs) == 2
	})
}
