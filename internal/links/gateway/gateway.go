// Package gateway joins this server's cluster to other clusters, of Weir or of nats-server, as
// nats-server's gateways do. Every server dials one server of each other cluster:
//
//	outbound  a connection that this server dialled: messages go out on it, interest comes in
//	inbound   one that another cluster's server dialled: the other way round
//
// The files:
//
//	Gateways      listens, knows the other clusters and all connections
//	accept.go     what both sides say before messages, on the side that accepts
//	dial.go       the same on the side that dials
//	remote.go     another cluster: where it can be reached, and when it is dialled
//	gossip.go     how clusters hear of each other
//	outbound.go   the router's peer for messages to another cluster
//	optimistic.go old servers, which tell what they do not want
//	inbound.go    what comes from there, and the interest that it receives
//	replies.go    which reply subjects are marked with where they come from
//	acks.go       how acks come back from a cluster with another JetStream
//	shared.go     what a stream's leaders are called where clusters share streams
//	tls.go        certificates that change while connections last
package gateway

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/links/cluster"
	"weir/internal/links/sockets"
	"weir/internal/links/textlink"
	"weir/internal/router"
)

// Config holds the settings and the parts of the server that gateways need.
type Config struct {
	Settings             config.Gateway
	ServerID, ServerName string
	Go                   string
	// Limits returns the server's current limits.
	Limits func() *config.Limits
	TLS    *tlsconf.Endpoint // of the listener, and for clusters without settings of their own
	// NewTLS makes the endpoint of a cluster with settings of its own.
	NewTLS func(*config.TLS) *tlsconf.Endpoint
	// Authorize returns an error if a server that has dialled is not allowed to connect.
	Authorize func(conn net.Conn, user, password string) error
	Router    *router.Router
	Network   base.Network // nil: the system's
	Clock     base.Clock
	Log       base.Logger
	Seed      uint64        // random: spreads retries
	NextID    func() uint64 // numbers connections, together with those of clients

	// Nodes describes the other nodes of this cluster that are up, and Own this one. Link returns
	// the link to a node; nil without one.
	Nodes func() []cluster.PeerInfo
	Own   func() cluster.PeerInfo
	Link  func(base.NodeID) router.Peer
	// Advertised returns the address of a listener for other clusters.
	Advertised func(listener net.Addr) string
	// Accounts returns the names of all accounts. They are needed for clusters whose servers do not
	// announce their interest. It may be nil.
	Accounts func() []string
	// Changed is called when the result of Known may have changed. The result must then be
	// announced to the other nodes of the cluster.
	Changed func()
	// NodesChanged, if set, is called when the result of RemoteNodes may have changed.
	NodesChanged func()
	// SharesStreams reports whether another cluster has the same meta group as this cluster, and
	// therefore the same streams. If it is nil, no cluster does.
	SharesStreams func(cluster string) bool
	// Handover, if set, receives the connections on which a Weir node speaks another protocol. No
	// byte of them has been consumed, and Handover owns them.
	Handover func(net.Conn)
}

// Gateways are the connections of one server to other clusters.
type Gateways struct {
	cfg    Config
	name   string // of this cluster
	groups textlink.Groups
	// hash and serverHash identify this cluster and this server in marked reply subjects.
	hash, serverHash string

	recent   recentSubs
	acks     ackSubs
	refusals sockets.Rarely  // limits how often refusals are logged
	ctx      context.Context // ends with the server
	cancel   context.CancelFunc

	running sync.WaitGroup
	// telling is held while this cluster's description is sent, so that the latest arrives last.
	telling sync.Mutex

	mu       sync.Mutex
	closed   bool // also true if no gateways are configured
	listener net.Listener
	remotes  map[string]*remote
	inbound  []*inbound
	outbound map[string]*outbound // by the hash of the cluster
	told     *info                // the last description sent to other clusters
	random   *rand.Rand

	Faults textlink.Faults
}

// New returns Gateways without connections.
func New(cfg Config) *Gateways {
	base.Default(&cfg.Network, base.SystemNetwork)
	name := cfg.Settings.Name
	g := &Gateways{
		cfg: cfg, name: name, groups: textlink.NewGroups(name), hash: router.GatewayHash(name), serverHash: router.GatewayHash(cfg.ServerID),
		recent:  newRecentSubs(cfg.Clock),
		remotes: make(map[string]*remote), outbound: make(map[string]*outbound),
		random: rand.New(rand.NewPCG(cfg.Seed, 0)), closed: !cfg.Settings.Enabled(),
	}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	for i := range cfg.Settings.Remotes {
		r := &cfg.Settings.Remotes[i]
		tls := cfg.TLS
		if r.TLS != nil {
			tls = cfg.NewTLS(r.TLS)
		}
		g.remotes[r.Name] = newRemote(r.Name, r, tls)
	}
	return g
}

// Start listens and begins to dial, if the configuration has gateways.
func (g *Gateways) Start() error {
	s := &g.cfg.Settings
	if !s.Enabled() {
		return nil
	}
	listener, err := sockets.Listen(g.cfg.Network, s.Host, s.Port)
	if err != nil {
		return fmt.Errorf("listen for gateways: %w", err)
	}
	g.cfg.Log.Noticef("Gateway name is %s", g.name)
	g.cfg.Log.Noticef("Listening for gateways connections on %s", sockets.Named(s.Host, listener.Addr()))
	g.cfg.Router.AddInterestListener(router.Audience{Kind: router.KindGateway}, &g.recent)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.listener = listener
	g.running.Go(func() {
		sockets.Accept(listener, g.cfg.Clock, g.cfg.Log, "Gateways", func(conn net.Conn) { g.running.Go(func() { g.serve(conn) }) })
	})
	for _, r := range g.remotes {
		g.running.Go(func() { g.keepConnected(r) })
	}
	return nil
}

// Addr is where other clusters connect; nil before Start.
func (g *Gateways) Addr() net.Addr {
	g.mu.Lock()
	defer g.mu.Unlock()
	return sockets.AddrOf(g.listener)
}

// Shutdown ends all connections.
func (g *Gateways) Shutdown() {
	g.mu.Lock()
	closed := g.closed
	g.closed = true
	if g.listener != nil && !closed {
		g.listener.Close()
	}
	links := g.linksLocked()
	g.mu.Unlock()
	if closed {
		return
	}
	g.cancel()
	g.cfg.Router.RemoveInterestListener(&g.recent)
	for _, l := range links {
		l.Close(&textlink.End{Reason: textlink.ReasonShutdown})
	}
	g.running.Wait()
}

func (g *Gateways) linksLocked() []*textlink.Link {
	var links []*textlink.Link
	for _, in := range g.inbound {
		links = append(links, in.Link)
	}
	for _, out := range g.outbound {
		links = append(links, out.Link)
	}
	return links
}

// Gateway returns the connection to the cluster with a hash; nil if there is none. It is for
// router.GatewayEnv.
func (g *Gateways) Gateway(hash []byte) router.Peer {
	g.mu.Lock()
	defer g.mu.Unlock()
	if out := g.outbound[string(hash)]; out != nil {
		return out
	}
	return nil
}

// Node returns the link to the node of this cluster with a hash; nil if there is none, or if it is
// this one. It is for router.GatewayEnv.
func (g *Gateways) Node(hash []byte) router.Peer {
	if string(hash) == g.serverHash {
		return nil
	}
	for _, n := range g.cfg.Nodes() {
		if router.GatewayHash(n.ID) == string(hash) {
			return g.cfg.Link(n.Node)
		}
	}
	return nil
}

// linkConfig returns the settings that all gateway connections share.
func (g *Gateways) linkConfig() textlink.Config {
	limits, s := g.cfg.Limits(), &g.cfg.Settings
	c := textlink.Config{
		Limits:     limitsOfPeers,
		MaxPending: int(min(limits.MaxPending, 1<<31-1)) + 2*limits.MaxPayload, WriteDeadline: limits.WriteDeadline, Patient: !s.CloseOnWriteTimeout,
		FirstPing: firstPing, PingInterval: min(cmp.Or(s.PingInterval, limits.PingInterval), longestPingInterval), PingMax: cmp.Or(s.PingMax, limits.PingMax), AlwaysPing: true,
		Clock: g.cfg.Clock, Log: g.cfg.Log, Slow: g.Faults.Slow,
	}
	if s.WriteDeadline > 0 {
		c.WriteDeadline = s.WriteDeadline
	}
	return c
}

const (
	firstPing           = time.Second
	longestPingInterval = 15 * time.Second
)

// isDuplicate reports whether a server of this cluster has the given name.
func (g *Gateways) isDuplicate(name string) bool {
	return name == g.cfg.ServerName || slices.ContainsFunc(g.cfg.Nodes(), func(n cluster.PeerInfo) bool { return n.Name == name })
}
