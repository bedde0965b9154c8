package faults

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/conformance/internal/nemesis"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// network is clusters that are linked with each other. Every link leads over a line that can fail.
type network struct {
	t      *testing.T
	faults *nemesis.Faults
	shape  string
	sites  []*linkedCluster
	apart  bool // there are no gateways yet
}

// linkedCluster is a cluster of one server or more, with its own JetStream domain.
type linkedCluster struct {
	*procs.Cluster
	program  string
	servers  int
	hubs     []string // the clusters of which it is a leaf node
	gateways []string // all clusters that gateways join, itself included
	// leafLines and gatewayLines lead to each server.
	leafLines, gatewayLines []*nemesis.Line
}

// linkShapes are common topologies of clusters. Each maps the name of a cluster to its number of
// servers and its links.
var linkShapes = map[string]func() map[string]*linkedCluster{
	"spokes": func() map[string]*linkedCluster {
		return map[string]*linkedCluster{"hub": {servers: 1}, "ship": {servers: 1, hubs: []string{"hub"}}, "shop": {servers: 1, hubs: []string{"hub"}}, "mine": {servers: 1, hubs: []string{"hub"}}}
	},
	"clusters": func() map[string]*linkedCluster {
		return map[string]*linkedCluster{"hub": {servers: 3}, "edge": {servers: 3, hubs: []string{"hub"}}}
	},
	"mixed": func() map[string]*linkedCluster {
		return map[string]*linkedCluster{"hub": {servers: 3}, "edge": {servers: 2, hubs: []string{"hub"}}, "ship": {servers: 1, hubs: []string{"hub"}}}
	},
	"chain": func() map[string]*linkedCluster {
		return map[string]*linkedCluster{"hub": {servers: 1}, "edge": {servers: 1, hubs: []string{"hub"}}, "ship": {servers: 1, hubs: []string{"edge"}}}
	},
	"gateways": func() map[string]*linkedCluster {
		both := []string{"east", "west"}
		return map[string]*linkedCluster{"east": {servers: 2, gateways: both}, "west": {servers: 2, gateways: both}, "ship": {servers: 1, hubs: []string{"east"}}, "shop": {servers: 1, hubs: []string{"west"}}}
	},
}

const linkedAccounts = `
accounts { A { jetstream: enabled, users: [{user: a, password: a}] }, SYS { users: [{user: s, password: s}] } }
system_account: SYS
no_auth_user: a
`

// build chooses a shape and programs, and writes the configurations.
func (n *network) build(shape, program string) {
	n.t.Helper()
	names := slices.Sorted(maps.Keys(linkShapes))
	n.shape = names[n.faults.Rand.IntN(len(names))]
	if shape != "" {
		n.shape = shape
	}
	sites := linkShapes[n.shape]()
	programs := map[string]string{"weir": trial.Weir}
	if other, err := procs.NatsServer(); err == nil {
		programs["nats-server"] = other
	}
	chosen := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		s := sites[name]
		all := slices.Sorted(maps.Keys(programs))
		s.program = all[n.faults.Rand.IntN(len(all))]
		if program != "" {
			s.program = program
		}
		chosen[name] = s.program
		c, err := procs.New(procs.Spec{
			Bin: programs[s.program], Dir: filepath.Join(n.t.TempDir(), name), Nodes: s.servers, Name: name, NodeNames: name,
			JetStream: "domain: " + name, Extra: linkedAccounts,
		})
		if err != nil {
			n.t.Fatal(err)
		}
		s.Cluster = c
		n.sites = append(n.sites, s)
		for _, node := range c.Nodes {
			s.leafLines = append(s.leafLines, nemesis.StartLine(n.t, fmt.Sprintf("127.0.0.1:%d", node.MQTT)))
			s.gatewayLines = append(s.gatewayLines, nemesis.StartLine(n.t, fmt.Sprintf("127.0.0.1:%d", node.Gateway)))
		}
	}
	n.t.Logf("%s: %v", n.shape, chosen)
}

func (n *network) configureAll() {
	n.t.Helper()
	for _, s := range n.sites {
		for i := range s.Nodes {
			n.configure(s, i, false)
		}
	}
}

func (n *network) site(name string) *linkedCluster {
	return n.sites[slices.IndexFunc(n.sites, func(s *linkedCluster) bool { return s.Name == name })]
}

// nodes are the servers of all clusters.
func (n *network) nodes() (all []*procs.Node) {
	for _, s := range n.sites {
		all = append(all, s.Nodes...)
	}
	return all
}

const linksBegin = "# links\n"

// configure writes the links of a server into its configuration. Without remotes it leaves its hubs
// until the next reload.
func (n *network) configure(s *linkedCluster, i int, withoutRemotes bool) {
	n.t.Helper()
	node := s.Nodes[i]
	var text strings.Builder
	fmt.Fprintf(&text, "%sleafnodes {\n  listen: '127.0.0.1:%d', advertise: '%s', reconnect: '500ms'\n  remotes: [\n", linksBegin, node.MQTT, s.leafLines[i].Addr())
	for _, hub := range s.hubs {
		fmt.Fprintf(&text, "    { urls: [%s], account: A, disabled: %t }\n", urls("nats-leaf://a:a@", n.site(hub).leafLines), withoutRemotes)
	}
	text.WriteString("  ]\n}\n")
	if len(s.gateways) > 0 && !n.apart {
		fmt.Fprintf(&text, "gateway {\n  name: %s, listen: '127.0.0.1:%d', advertise: '%s'\n  gateways: [\n", s.Name, node.Gateway, s.gatewayLines[i].Addr())
		for _, other := range s.gateways {
			fmt.Fprintf(&text, "    { name: %s, urls: [%s] }\n", other, urls("nats://", n.site(other).gatewayLines))
		}
		text.WriteString("  ]\n}\n")
	}
	before, err := os.ReadFile(node.ConfigFile())
	if err != nil {
		n.t.Fatal(err)
	}
	own, _, _ := strings.Cut(string(before), linksBegin)
	if err := os.WriteFile(node.ConfigFile(), []byte(own+text.String()), 0o600); err != nil {
		n.t.Fatal(err)
	}
}

func urls(scheme string, lines []*nemesis.Line) string {
	var all []string
	for _, l := range lines {
		all = append(all, "'"+scheme+l.Addr().String()+"'")
	}
	return strings.Join(all, ", ")
}

func (n *network) start(ctx context.Context) {
	n.t.Helper()
	n.t.Cleanup(func() {
		for _, s := range n.sites {
			s.Kill()
			for _, node := range s.Nodes {
				if n.t.Failed() {
					n.t.Logf("log of %s (%s):\n%s", node.Name, s.program, node.LogTail(6000))
				}
			}
		}
	})
	// A new cluster of nats-server would wait for all servers behind gateways.
	n.apart = slices.ContainsFunc(n.sites, func(s *linkedCluster) bool { return len(s.gateways) > 0 && s.program != "weir" })
	if n.apart {
		n.startAll(ctx)
		for _, s := range n.sites {
			if err := s.Stop(ctx); err != nil {
				n.t.Fatal(err)
			}
		}
		n.apart = false
	}
	n.startAll(ctx)
}

func (n *network) startAll(ctx context.Context) {
	n.t.Helper()
	n.configureAll()
	for _, node := range n.nodes() {
		if err := node.Start(); err != nil {
			n.t.Fatal(err)
		}
	}
	n.ready(ctx)
}

func (n *network) ready(ctx context.Context) {
	n.t.Helper()
	for _, s := range n.sites {
		if err := s.Ready(ctx); err != nil {
			n.t.Fatal(err)
		}
	}
}

// trouble injects one fault after another into links and servers.
func (n *network) trouble(ctx context.Context, during time.Duration) {
	n.t.Helper()
	for end := time.Now().Add(during); time.Now().Before(end) && ctx.Err() == nil; {
		s := n.sites[n.faults.Rand.IntN(len(n.sites))]
		i := n.faults.Rand.IntN(len(s.Nodes))
		if n.faults.Rand.IntN(2) == 0 {
			n.troubleLink(ctx, s, i)
		} else {
			n.troubleServer(ctx, s, i)
		}
		n.faults.Wait(ctx, time.Second)
	}
}

func (n *network) troubleLink(ctx context.Context, s *linkedCluster, i int) {
	n.t.Helper()
	l, what := s.leafLines[i], "leaf nodes of "
	if len(s.gateways) > 0 && n.faults.Rand.IntN(2) == 0 {
		l, what = s.gatewayLines[i], "gateways to "
	}
	what += s.Nodes[i].Name
	if l.IsIdle() {
		return
	}
	n.faults.BreakLine(ctx, l, what)
}

func (n *network) troubleServer(ctx context.Context, s *linkedCluster, i int) {
	n.t.Helper()
	node := s.Nodes[i]
	switch n.faults.Rand.IntN(5) {
	case 0:
		n.faults.Do("killed", node.Name)
		node.Kill()
		n.faults.Wait(ctx, 2*time.Second)
		n.faults.Start(node)
	case 1:
		n.faults.Do("stopped", node.Name)
		stop, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		if err := node.Stop(stop); err != nil {
			n.t.Error(err)
		}
		n.faults.Start(node)
	case 2:
		n.faults.Do("paused", node.Name)
		node.Pause()
		n.faults.Wait(ctx, 3*time.Second)
		node.Resume()
	case 3:
		n.faults.Do("reloaded", node.Name)
		node.Reload()
	case 4:
		if len(s.hubs) == 0 {
			return
		}
		n.faults.Do("reloaded without remotes", node.Name)
		n.configure(s, i, true)
		node.Reload()
		n.faults.Wait(ctx, 2*time.Second)
		n.configure(s, i, false)
		node.Reload()
	}
}

// heal waits until all servers are healthy. The checks of the load verify that the links are up.
func (n *network) heal(ctx context.Context) {
	n.t.Helper()
	n.faults.Note("all is quiet")
	wait, cancel := context.WithTimeout(ctx, nemesis.SettleTime)
	defer cancel()
	n.ready(wait)
}

// goroutines counts the goroutines of each server.
func (n *network) goroutines(ctx context.Context) (map[string]int, error) {
	counts := map[string]int{}
	for _, node := range n.nodes() {
		text, err := node.Text(ctx, "/stacksz")
		if err != nil {
			return nil, err
		}
		counts[node.Name] = strings.Count(text, "\ngoroutine ")
	}
	return counts, nil
}

// moreGoroutines is how many more goroutines a server may have at the end than at the beginning.
const moreGoroutines = 15

// checkGoroutines wants servers to have no more goroutines than at the beginning, with the same
// connections and streams.
func (n *network) checkGoroutines(ctx context.Context, before map[string]int) {
	n.t.Helper()
	n.eventually(ctx, "no goroutines are left over", func(ctx context.Context) error {
		counts, err := n.goroutines(ctx)
		for name, now := range counts {
			if now > before[name]+moreGoroutines {
				return fmt.Errorf("%s had %d and has %d", name, before[name], now)
			}
		}
		return err
	})
}

// checkInterest wants servers to know of no subscription of the load any more.
func (n *network) checkInterest(ctx context.Context) {
	n.t.Helper()
	for _, node := range n.nodes() {
		for _, path := range []string{"/subsz?subs=1", "/leafz?subs=1", "/gatewayz?accs=1&subs=1", "/routez?subs=1"} {
			n.eventually(ctx, fmt.Sprintf("%s of %s has no subscription of the load", path, node.Name), func(ctx context.Context) error {
				text, err := node.Text(ctx, path)
				if i := strings.Index(text, `"`+loadPrefix); i >= 0 {
					return fmt.Errorf("it has %s", text[i:min(len(text), i+50)])
				}
				return err
			})
		}
	}
}

// quietTime is how long a check may take to pass after the faults have ended. A leaf node that was
// refused waits 30 s before it reconnects.
const quietTime = 45 * time.Second

// eventually waits until a check passes. If it does not pass in time, the test fails but continues.
func (n *network) eventually(ctx context.Context, what string, check func(context.Context) error) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, quietTime)
	defer cancel()
	if err := procs.Until(ctx, what, func() error { return check(ctx) }); err != nil {
		n.t.Error(err)
	}
}
