package server_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// machines are servers that each have an address of their own, so that loopback admits none.
type machines struct {
	t     *testing.T
	count byte
	// logins is the part of each configuration that has the user app.
	logins string
	// stale has the addresses that name servers still give for machines that have moved.
	stale sync.Map
	// lookupTime is how long name servers take to answer.
	lookupTime time.Duration
	// source, if set, returns the network from which a machine dials unless it chooses an address.
	source func(own *virtual.Host) base.Network
}

func newMachines(t *testing.T) *machines {
	return &machines{t: t, logins: "accounts { APP { users: [{user: app, password: pw}] } }"}
}

// machine is one of machines. Its name is that of its host.
type machine struct {
	*server.Server
	all        *machines
	name, file string
	ip         netip.Addr
	log        *servertest.LogLines
}

// lateNames is a network whose lookups may be slow or stale, and which may dial from elsewhere.
type lateNames struct {
	*virtual.Host
	all *machines
}

func (n lateNames) Dial(ctx context.Context, address string) (net.Conn, error) {
	if n.all.source != nil {
		return n.all.source(n.Host).Dial(ctx, address)
	}
	return n.Host.Dial(ctx, address)
}

// unlistedHost returns a host whose address no server lists.
func unlistedHost(t *testing.T) *virtual.Host {
	return virtualtest.Network(t).NewHost("unlisted", netip.MustParseAddr("10.9.9.9"))
}

func (n lateNames) LookupHost(ctx context.Context, name string) ([]string, error) {
	if !base.Sleep(base.SystemClock, n.all.lookupTime, ctx.Done()) {
		return nil, ctx.Err()
	}
	if ip, ok := n.all.stale.Load(name); ok {
		return []string{ip.(netip.Addr).String()}, nil
	}
	return n.Host.LookupHost(ctx, name)
}

// start starts a server at a new address.
func (ms *machines) start(name, text string) *machine {
	t := ms.t
	t.Helper()
	ms.count++
	m := &machine{
		all: ms, name: name, file: filepath.Join(t.TempDir(), "weir.conf"),
		ip: netip.AddrFrom4([4]byte{10, 0, 0, ms.count}), log: &servertest.LogLines{},
	}
	m.write(text)
	load := func() (*config.Config, error) {
		return config.Load(m.file, func(c *config.Config) { c.JetStream.InMemory = c.JetStream.StoreDir == "" })
	}
	cfg, err := load()
	if err != nil {
		t.Fatal(err)
	}
	host := virtualtest.Network(t).NewHost(name, m.ip)
	m.Server, err = server.New(cfg, m.log, server.Machine{Network: lateNames{host, ms}, Clock: host.Clock()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Shutdown)
	m.ReloadWith(server.Process{Load: load, Update: func(*config.Config) error { return nil }})
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *machine) write(text string) {
	text = fmt.Sprintf("server_name: %s, port: 4222\n%s\n%s", m.name, m.all.logins, text)
	if err := os.WriteFile(m.file, []byte(text), 0o600); err != nil {
		m.all.t.Fatal(err)
	}
}

func (m *machine) reload(text string) {
	m.write(text)
	if err := m.Reload(); err != nil {
		m.all.t.Fatal(err)
	}
}

func (m *machine) client() *nats.Conn {
	nc, err := virtualtest.Connect(m.all.t, net.JoinHostPort(m.ip.String(), "4222"), nats.UserInfo("app", "pw"), nats.NoReconnect())
	if err != nil {
		m.all.t.Fatal(err)
	}
	return nc
}

// hears reports whether a subscriber here gets a message of another server within ten seconds.
func (m *machine) hears(other *machine) bool {
	t, subscriber, publisher := m.all.t, m.client(), other.client()
	defer subscriber.Close()
	defer publisher.Close()
	sub := servertest.Subscribe(t, subscriber, "orders", "")
	for range 100 {
		if err := publisher.Publish("orders", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := sub.NextMsg(100 * time.Millisecond); err == nil {
			return true
		}
	}
	return false
}

// probe returns the status of a health probe.
func (m *machine) probe(opts monitor.HealthzOptions) int { return m.Monitor().Healthz(opts).StatusCode }

func (ms *machines) wantLinked(all ...*machine) {
	ms.t.Helper()
	for _, a := range all {
		for _, b := range all {
			if !a.hears(b) {
				ms.t.Fatalf("%s gets no message of %s:\n%s", a.name, b.name, a.log.All())
			}
		}
	}
}

// listing returns a cluster block with routes to the hosts.
func listing(more string, hosts ...string) string {
	return fmt.Sprintf("cluster { name: c, port: 6222, routes: [%s]\n%s }", strings.Join(hosts, ", "), more)
}

// gatewayListing returns a gateway block. Each remote is a cluster's name and one of its hosts.
func gatewayListing(name, more string, remotes ...[2]string) (text string) {
	for _, r := range remotes {
		text += fmt.Sprintf("{name: %s, url: %s}\n", r[0], r[1])
	}
	return fmt.Sprintf("gateway { name: %s, port: 7222, gateways: [%s]\n%s }\n", name, text, more)
}

func TestUnlistedServerGetsNoMessages(t *testing.T) {
	for kind, blocks := range map[string]func(more string) (seed, other string){
		"route": func(more string) (string, string) { return listing(more), listing(more, "seed") },
		"gateway": func(more string) (string, string) {
			return gatewayListing("a", more), gatewayListing("b", more, [2]string{"a", "seed"})
		},
	} {
		for name, c := range map[string]struct {
			more, logins string
			joins        bool
		}{
			"users of accounts":    {},
			"a system user":        {logins: "accounts { $SYS { users: [{user: app, password: pw}] } }"},
			"a login of leaves":    {logins: "leafnodes { port: 7422, authorization { user: leaf, password: pw } }"},
			"a login of WebSocket": {logins: "websocket { port: 80, no_tls: true, authorization { token: t } }"},
			"no logins":            {logins: "debug: false", joins: true},
			"a password":           {more: "authorization { user: peer, password: pw }", joins: true},
			"certificates":         {more: "tls { FILES, insecure: true }", joins: true},
			"a trusted network":    {more: "trusted_network: true", joins: true},
		} {
			virtualtest.Case(t, kind+" with "+name, func(t *testing.T) {
				ms := newMachines(t)
				if c.logins != "" {
					ms.logins = c.logins
				}
				ca := tlstest.NewCA(t, "servers")
				cert := ca.Server(t)
				files := fmt.Sprintf("cert_file: %q, key_file: %q, ca_file: %q", cert.CertFile, cert.KeyFile, ca.File)
				ofSeed, ofOther := blocks(strings.Replace(c.more, "FILES", files, 1))
				seed, other := ms.start("seed", ofSeed), ms.start("other", ofOther)
				if got := other.hears(seed); got != c.joins {
					t.Fatalf("the other server gets messages: %v, want %v\n%s", got, c.joins, other.log.All())
				}
				const cure = "trusted_network on all servers"
				if seed.log.Has(cure) == c.joins || other.log.Has(cure) == c.joins {
					t.Errorf("the logs have:\n%s\n%s", seed.log.All(), other.log.All())
				}
				if !c.joins {
					ofSeed, _ = blocks("trusted_network: true")
					seed.reload(ofSeed)
					ms.wantLinked(seed, other)
				}
			})
		}
	}
}

// The steps are those of a StatefulSet: old servers list new ones only after a reload, and a server
// returns at a new address, which names give out late.
func TestListedServersGrowAndRoll(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ms := newMachines(t)
		two, three := listing("", "a", "b"), listing("", "a", "b", "c")
		a, b := ms.start("a", two), ms.start("b", two)
		ms.wantLinked(a, b)
		readiness, liveness := monitor.HealthzOptions{JSServerOnly: true}, monitor.HealthzOptions{JSEnabledOnly: true}
		wantWaiting := func(m *machine) {
			t.Helper()
			if m.hears(a) || m.hears(b) {
				t.Fatal("an unlisted server gets messages")
			}
			if ready, live := m.probe(readiness), m.probe(liveness); ready != 503 || live != 200 || a.probe(readiness) != 200 {
				t.Errorf("while a server waits, its probes answer %d and %d, and a member's %d", ready, live, a.probe(readiness))
			}
		}
		wantWell := func(all ...*machine) {
			t.Helper()
			ms.wantLinked(all...)
			for _, m := range all {
				basetest.Until(t, m.name+" is healthy", func() bool {
					z := m.Monitor().Healthz(monitor.HealthzOptions{Details: true})
					return z.StatusCode == 200 && len(z.Errors) == 0
				})
			}
		}

		c := ms.start("c", three)
		wantWaiting(c)
		a.reload(three) // one member's routes are enough
		wantWell(a, b, c)

		c.Shutdown()
		ms.stale.Store("c", c.ip)
		c = ms.start("c", three)
		wantWaiting(c)
		ms.stale.Clear()
		wantWell(a, b, c)

		a.reload(two) // a member stays at its address
		wantWell(a, b, c)
	})
}

func TestServerListedByAnotherMemberJoins(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ms := newMachines(t)
		ms.wantLinked(ms.start("a", listing("", "b")), ms.start("b", listing("", "a", "c")), ms.start("c", listing("", "a")))
	})
}

// One member admits every server, as one of an older release does.
func TestServerThatAMemberReportsJoinsBeforeItsNameLeadsToIt(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ms := newMachines(t)
		routes := listing("", "a", "b", "c")
		ofC := fmt.Sprintf("%s, jetstream { store_dir: %q }", routes, t.TempDir()) // the store keeps its identity
		a, b, c := ms.start("a", routes), ms.start("b", listing("trusted_network: true", "a", "b", "c")), ms.start("c", ofC)
		ms.wantLinked(a, b, c)
		c.Shutdown()
		ms.stale.Store("c", c.ip)
		ms.wantLinked(a, b, ms.start("c", ofC))
	})
}

// A login cannot wait as long as a resolver does whose first name server is down.
func TestListedServersJoinWithSlowLookups(t *testing.T) {
	for kind, blocks := range map[string][2]string{
		"routes":   {listing("", "b"), listing("", "a")},
		"gateways": {gatewayListing("a", "", [2]string{"b", "b"}), gatewayListing("b", "", [2]string{"a", "a"})},
	} {
		virtualtest.Case(t, kind, func(t *testing.T) {
			ms := newMachines(t)
			ms.lookupTime = 3 * time.Second
			ms.wantLinked(ms.start("a", blocks[0]), ms.start("b", blocks[1]))
		})
	}
}

// Two clusters hear of each other from a third at different times. The first to dial is refused,
// and must not forget the other.
func TestListedClustersThatLearnOfEachOtherJoin(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ms := newMachines(t)
		virtualtest.Network(t).SetLine("a", "c", virtual.Line{Delay: 200 * time.Millisecond})
		a := ms.start("a", gatewayListing("a", "", [2]string{"b", "b"}, [2]string{"c", "c"}))
		b := ms.start("b", gatewayListing("b", "", [2]string{"a", "a"}))
		ms.wantLinked(a, b)
		ms.wantLinked(b, ms.start("c", gatewayListing("c", "", [2]string{"a", "a"})))
	})
}

// Clusters that know one address of one other cluster admit all servers, and share their streams.
func TestListedClustersAdmitAllTheirServers(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		ms := newMachines(t)
		ms.logins = "jetstream: enabled, accounts { APP { jetstream: enabled, users: [{user: app, password: pw}] } }"
		var all []*machine
		for _, c := range []struct {
			name    string
			remotes [][2]string
		}{
			{"a", [][2]string{{"b", "b1"}, {"c", "c2"}}}, {"b", [][2]string{{"a", "a1"}}}, {"c", [][2]string{{"a", "a2"}}},
		} {
			text := gatewayListing(c.name, "", c.remotes...) + fmt.Sprintf("cluster { port: 6222, routes: [%[1]s1, %[1]s2] }", c.name)
			all = append(all, ms.start(c.name+"1", text), ms.start(c.name+"2", text))
		}
		ms.wantLinked(all...)
		nc := all[3].client()
		basetest.Until(t, "a client of b creates a stream in c", func() bool {
			answer, err := nc.Request("$JS.API.STREAM.CREATE.S", []byte(`{"name":"S","placement":{"cluster":"c"}}`), time.Second)
			return err == nil && !strings.Contains(string(answer.Data), `"error"`)
		})
	})
}

// The system dials from the first address of a machine, and the servers listen on a second one.
func TestListedServersOnSecondAddressesJoin(t *testing.T) {
	for kind, block := range map[string]func(own, other string) string{
		"routes":   func(own, _ string) string { return listing("host: "+own, "a", "b") },
		"gateways": func(own, other string) string { return gatewayListing(own, "host: "+own, [2]string{other, other}) },
		"far links": func(own, other string) string {
			return gatewayListing(own, "host: "+own, [2]string{other, other}) + "cluster { port: 6222 }"
		},
	} {
		virtualtest.Case(t, kind, func(t *testing.T) {
			ms, first := newMachines(t), unlistedHost(t)
			ms.source = func(*virtual.Host) base.Network { return first }
			a, b := ms.start("a", block("a", "b")), ms.start("b", block("b", "a"))
			ms.wantLinked(a, b)
			if kind == "far links" {
				basetest.Until(t, "the far link opens", func() bool { return a.log.Has("JetStream link to b") })
			}
		})
	}
}

// NAT changes the address from which b dials, so only a can open the route.
func TestRefusedServerThatItsPeerHasDialledIsHealthy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ms, nat := newMachines(t), unlistedHost(t)
		ms.source = func(own *virtual.Host) base.Network {
			if own.Name() == "b" {
				return nat
			}
			return own
		}
		a, b := ms.start("a", listing("", "a", "b")), ms.start("b", listing("", "a", "b"))
		basetest.Until(t, "b is refused", func() bool { return b.log.Has("unlisted address") })
		ms.wantLinked(a, b)
		basetest.Until(t, "b is healthy", func() bool {
			z := b.Monitor().Healthz(monitor.HealthzOptions{Details: true})
			return z.StatusCode == 200 && len(z.Errors) == 0
		})
	})
}

// b opens its gateway from its listed address, and then dials from another. a cannot dial.
func TestUnlistedFarLinkIsRefused(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ms, stranger := newMachines(t), unlistedHost(t)
		dead := virtualtest.Network(t).NewHost("dead", netip.MustParseAddr("10.9.9.8"))
		dead.Kill()
		var dials atomic.Int32
		ms.source = func(own *virtual.Host) base.Network {
			switch {
			case own.Name() == "a":
				return dead
			case dials.Add(1) == 1:
				return own
			}
			return stranger
		}
		a := ms.start("a", gatewayListing("a", "", [2]string{"b", "b"})+"cluster { port: 6222 }")
		b := ms.start("b", gatewayListing("b", "", [2]string{"a", "a"})+"cluster { port: 6222 }")
		basetest.Until(t, "a decides", func() bool { return b.log.Has("unlisted address") || b.log.Has("JetStream link to") })
		if a.log.Has("JetStream link to") || b.log.Has("JetStream link to") {
			t.Errorf("a has admitted the link:\n%s", b.log.All())
		}
	})
}

// Peers may have no way back to the address of a listener, unless that is the advertised one.
func TestSystemChoosesTheSourceWhereNoPeerChecksIt(t *testing.T) {
	for name, c := range map[string]struct {
		hasLogins bool
		more      string
		isChosen  bool
	}{
		"no logins":                     {false, "", true},
		"another address is advertised": {true, `, advertise: "192.0.2.1:6222"`, true},
		"its name is advertised":        {true, `, advertise: "a:6222"`, false},
		"the listener's is advertised":  {true, `, advertise: "10.0.0.2:6222"`, false},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			ms := newMachines(t)
			if !c.hasLogins {
				ms.logins = ""
			}
			var isChosen atomic.Bool
			ms.source = func(own *virtual.Host) base.Network {
				isChosen.Store(isChosen.Load() || own.Name() == "a")
				return own
			}
			b := ms.start("b", listing("host: b", "a", "b"))
			ms.wantLinked(ms.start("a", listing("host: a"+c.more, "a", "b")), b)
			if isChosen.Load() != c.isChosen {
				t.Errorf("the system has chosen the source: %v", isChosen.Load())
			}
		})
	}
}
