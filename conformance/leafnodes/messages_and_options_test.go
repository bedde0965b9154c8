package leafnodes

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/conformance/internal/creds"
	"weir/conformance/internal/fleet"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// leafPair is a hub and a leaf.
type leafPair struct {
	ctx       context.Context
	t         *testing.T
	hub, leaf *procs.Node
}

// startLeafPair starts a hub and a leaf. listener and remote are further options for their blocks,
// and outside has further lines for the two files. %s in url is the hub's address.
func startLeafPair(t *testing.T, programs [2]string, listener, url, remote string, outside [2]string) *leafPair {
	t.Helper()
	p := &leafPair{ctx: trial.Context(t), t: t}
	var address string
	for i, name := range []string{"hub", "leaf"} {
		c, err := procs.New(procs.Spec{Bin: programs[i], Dir: filepath.Join(t.TempDir(), name), Nodes: 1})
		if err != nil {
			t.Fatal(err)
		}
		node := c.Nodes[0]
		block := fmt.Sprintf("leafnodes { listen: '127.0.0.1:%d'\n%s }", node.Route, listener)
		if i == 1 {
			block = fmt.Sprintf("leafnodes { reconnect: '100ms', remotes: [ { url: %q\n%s } ] }", fmt.Sprintf(url, address), remote)
		}
		address = fmt.Sprintf("127.0.0.1:%d", node.Route)
		text := fmt.Sprintf("server_name: %s\nlisten: '127.0.0.1:%d'\nhttp: '127.0.0.1:%d'\n%s\n%s\n", name, node.Client, node.Monitor, block, outside[i])
		if err := os.WriteFile(node.ConfigFile(), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := c.Start(p.ctx); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("log of the %s:\n%s", name, node.LogTail(4000))
			}
			c.Kill()
		})
		if i == 0 {
			p.hub = node
		} else {
			p.leaf = node
		}
	}
	p.linked()
	return p
}

// linked waits until each side sees one link.
func (p *leafPair) linked() {
	p.t.Helper()
	trial.Eventually(p.ctx, p.t, "one link", func(ctx context.Context) error {
		for _, node := range []*procs.Node{p.hub, p.leaf} {
			var z struct{ Leafnodes int }
			if err := node.Get(ctx, "/leafz", &z); err != nil || z.Leafnodes != 1 {
				return fmt.Errorf("%s has %d links: %v", node.Name, z.Leafnodes, err)
			}
		}
		return nil
	})
}

func (p *leafPair) connect(node *procs.Node, options ...nats.Option) *nats.Conn {
	p.t.Helper()
	nc, err := nats.Connect(node.URL(), append(options, nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))...)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(nc.Close)
	return nc
}

// answers waits until a request from one side is answered on the other.
func (p *leafPair) answers(from *nats.Conn, subject string) {
	p.t.Helper()
	trial.Eventually(p.ctx, p.t, "an answer from "+subject, func(context.Context) error {
		m, err := from.RequestMsg(&nats.Msg{Subject: subject, Header: nats.Header{"K": {"v"}}, Data: []byte("x")}, time.Second)
		if err == nil && (string(m.Data) != "x" || m.Header.Get("K") != "v") {
			p.t.Errorf("the answer is %q, %v", m.Data, m.Header)
		}
		return err
	})
}

func (p *leafPair) serve(nc *nats.Conn, subject string) {
	p.t.Helper()
	if _, err := nc.Subscribe(subject, func(m *nats.Msg) { m.RespondMsg(&nats.Msg{Data: m.Data, Header: m.Header}) }); err != nil {
		p.t.Fatal(err)
	}
}

// TestLeafNodes links Weir and nats-server both ways round: requests, headers, 503, flows of large
// messages in order, queue groups, interest that comes and goes, and restarts of either side.
func TestLeafNodes(t *testing.T) {
	for name, programs := range fleet.LeafPairs(t) {
		t.Run(name, func(t *testing.T) {
			p := startLeafPair(t, programs, "", "nats-leaf://%s", "", [2]string{})
			hub, leaf := p.connect(p.hub), p.connect(p.leaf)
			p.serve(hub, "of.hub")
			p.serve(leaf, "of.leaf")
			p.answers(hub, "of.leaf")
			p.answers(leaf, "of.hub")
			for _, nc := range []*nats.Conn{hub, leaf} {
				if _, err := nc.Request("of.nobody", nil, 5*time.Second); err != nats.ErrNoResponders {
					t.Errorf("without a responder: %v", err)
				}
			}
			p.flow(hub, leaf)
			p.flow(leaf, hub)
			p.share(hub, leaf)
			p.leavesNoInterest(hub, leaf)
			for _, node := range []*procs.Node{p.hub, p.leaf} {
				node.Kill()
				if err := node.Start(); err != nil {
					t.Fatal(err)
				}
				p.linked()
				p.answers(hub, "of.leaf")
				p.answers(leaf, "of.hub")
			}
		})
	}
}

// flow sends messages of all sizes and wants them equal and in order.
func (p *leafPair) flow(from, to *nats.Conn) {
	p.t.Helper()
	sub, err := to.SubscribeSync("flow")
	if err != nil {
		p.t.Fatal(err)
	}
	defer sub.Unsubscribe()
	if err := sub.SetPendingLimits(-1, -1); err != nil {
		p.t.Fatal(err)
	}
	trial.Eventually(p.ctx, p.t, "interest", func(context.Context) error {
		if err := from.Publish("flow", []byte("hello")); err != nil {
			return err
		}
		_, err := sub.NextMsg(100 * time.Millisecond)
		return err
	})
	source := make([]byte, 1<<20)
	random := rand.NewChaCha8([32]byte{1})
	random.Read(source[:len(source)/2])
	const n = 2000
	size := func(i int) int { return 1 + i*i%(1<<(i%20)) }
	go func() {
		for i := range n {
			from.Publish("flow", source[len(source)-size(i):])
			from.Publish("flow", source[:size(i)])
		}
		from.Flush()
	}()
	for i := 0; i < 2*n; {
		m, err := sub.NextMsg(30 * time.Second)
		if err != nil {
			p.t.Fatalf("message %d: %v", i, err)
		}
		if i == 0 && string(m.Data) == "hello" {
			continue
		}
		want := source[len(source)-size(i/2):]
		if i%2 == 1 {
			want = source[:size(i/2)]
		}
		if !bytes.Equal(m.Data, want) {
			p.t.Fatalf("message %d has %d bytes, or others than the %d that were sent", i, len(m.Data), len(want))
		}
		i++
	}
}

// share has members of a queue group on both sides. Each message must go to the member on the
// publisher's side.
func (p *leafPair) share(sides ...*nats.Conn) {
	p.t.Helper()
	var subs []*nats.Subscription
	for _, nc := range sides {
		sub, err := nc.QueueSubscribeSync("jobs", "workers")
		if err != nil || nc.Flush() != nil {
			p.t.Fatal(err)
		}
		defer sub.Unsubscribe()
		subs = append(subs, sub)
	}
	const n = 500
	for i, nc := range sides {
		for range n {
			if err := nc.Publish("jobs", nil); err != nil {
				p.t.Fatal(err)
			}
		}
		trial.Eventually(p.ctx, p.t, "the near member to get all", func(context.Context) error {
			if got, _, _ := subs[i].Pending(); got != n {
				return fmt.Errorf("it has %d of %d", got, n)
			}
			return nil
		})
	}
	for i, sub := range subs {
		if got, _, _ := sub.Pending(); got != n {
			p.t.Errorf("member %d has %d messages in the end", i, got)
		}
	}
}

// leavesNoInterest subscribes and unsubscribes quickly, and wants the other side to know of none of
// it in the end.
func (p *leafPair) leavesNoInterest(hub, leaf *nats.Conn) {
	p.t.Helper()
	for _, nc := range []*nats.Conn{hub, leaf} {
		for i := range 1000 {
			sub, err := nc.QueueSubscribeSync(fmt.Sprintf("quick.%d", i%7), []string{"", "q"}[i%2])
			if err != nil {
				p.t.Fatal(err)
			}
			if err := sub.Unsubscribe(); err != nil {
				p.t.Fatal(err)
			}
		}
		if err := nc.Flush(); err != nil {
			p.t.Fatal(err)
		}
	}
	trial.Eventually(p.ctx, p.t, "no interest to be left", func(ctx context.Context) error {
		for _, node := range []*procs.Node{p.hub, p.leaf} {
			var z struct {
				Leafs []struct {
					List []string `json:"subscriptions_list"`
				}
			}
			if err := node.Get(ctx, "/leafz?subs=1", &z); err != nil {
				return err
			}
			for _, l := range z.Leafs {
				if i := slices.IndexFunc(l.List, func(s string) bool { return len(s) > 6 && s[:6] == "quick." }); i >= 0 {
					return fmt.Errorf("%s is known on the other side of the %s", l.List[i], node.Name)
				}
			}
		}
		return nil
	})
}

// TestLeafNodeOptions links pairs with the options that both sides have to understand alike.
func TestLeafNodeOptions(t *testing.T) {
	user, err := nkeys.CreateUser(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	seed, _ := user.Seed()
	public, _ := user.PublicKey()
	ca := creds.NewAuthority(t)
	dir := t.TempDir()
	ca.Issue(t, dir)
	tls := func(more string) string {
		return fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q %s }", dir+"/cert.pem", dir+"/key.pem", ca.File, more)
	}
	trust := func(more string) string { return fmt.Sprintf("tls { ca_file: %q %s }", ca.File, more) }
	const accounts = "accounts { A { users: [ {user: a, password: a} ] }, B { users: [ {user: b, password: b} ] } }\nno_auth_user: a"
	for name, c := range map[string]struct {
		listener, url, remote string
		outside               [2]string
	}{
		"compression off":    {"compression: off", "nats-leaf://%s", "", [2]string{}},
		"compression best":   {"compression: s2_best", "nats-leaf://%s", "compression: s2_better", [2]string{}},
		"compression accept": {"compression: accept", "nats-leaf://%s", "", [2]string{}},
		"user of a block":    {"authorization { user: u, password: p, account: A }", "nats-leaf://u:p@%s", "", [2]string{accounts}},
		"user of the server": {"", "nats-leaf://a:a@%s", "", [2]string{accounts}},
		"token":              {"", "nats-leaf://secret@%s", "", [2]string{"authorization { token: secret }"}},
		"nkey":               {fmt.Sprintf("authorization { nkey: %s }", public), "nats-leaf://%s", fmt.Sprintf("nkey: %q", seed), [2]string{}},
		"tls":                {tls(""), "tls://%s", trust(""), [2]string{}},
		"tls at once":        {tls(", handshake_first: true"), "tls://%s", trust(", handshake_first: true"), [2]string{}},
		"tls either way":     {tls(", handshake_first: auto"), "tls://%s", trust(""), [2]string{}},
		"mutual tls":         {tls(", verify: true"), "tls://%s", tls(""), [2]string{}},
		"reversed roles":     {"", "nats-leaf://%s", "hub: true", [2]string{}},
		"local account":      {"", "nats-leaf://%s", "account: A", [2]string{"", accounts}},
	} {
		for pair, programs := range fleet.LeafPairs(t) {
			t.Run(name+"/"+pair, func(t *testing.T) {
				p := startLeafPair(t, programs, c.listener, c.url, c.remote, c.outside)
				var hubOptions []nats.Option
				if name == "token" {
					hubOptions = append(hubOptions, nats.Token("secret"))
				}
				hub, leaf := p.connect(p.hub, hubOptions...), p.connect(p.leaf)
				p.serve(hub, "of.hub")
				p.serve(leaf, "of.leaf")
				p.answers(hub, "of.leaf")
				p.answers(leaf, "of.hub")
			})
		}
	}
}
