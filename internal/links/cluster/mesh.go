// Package cluster links the nodes of a cluster: it spreads interest, carries
// messages and requests between nodes, and takes Raft frames to their peers.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/links/sockets"
	"weir/internal/router"
)

// Times of the protocol.
const (
	heartbeatEvery   = time.Second
	deadAfter        = 3 * time.Second // a link fails or stalls after this long without data
	handshakeTimeout = config.RouteLoginTime
	dialTimeout      = 2 * time.Second
	backoffMin       = 100 * time.Millisecond
	backoffMax       = time.Second
	flushTimeout     = time.Second // how long peers get at shutdown to read their queues
)

// Default bounds of a peer's send queues, in bytes.
const (
	defaultMaxPendingData = 64 << 20
	defaultMaxPendingRaft = 32 << 20
	// largestMessages is how many messages of the largest size the default bounds add room for.
	largestMessages = 2
)

// These errors say why a frame could not be sent.
var (
	ErrNoLink    = errors.New("no link to the node")
	ErrQueueFull = errors.New("the send queue of the node is full")
	ErrTooLarge  = errors.New("larger than the largest frame")
)

// Config configures a Mesh. Node, Name and Cluster are required.
type Config struct {
	Node    base.NodeID
	ID      string // server id
	Name    string // server name, unique in the cluster
	Cluster string // cluster name
	Version string

	Host      string // the host to listen on
	Port      int    // 0 or less picks a free port
	Advertise string // host[:port] at which peers reach this node; empty: the address they see
	Routes    []*url.URL

	// User and Password are sent to peers whose route URL has no credentials. Authorize decides
	// whether to accept a peer that dialed, by its credentials, its certificate or its address. If
	// Authorize is nil, every peer is accepted.
	User, Password string
	Authorize      func(conn net.Conn, user, password string) error

	// TLS encrypts the links. They are not encrypted if TLS is nil or switched off.
	TLS *tlsconf.Endpoint

	// Far means that the links lead to the nodes of other clusters and carry only requests and Raft
	// frames; see far.go. AcceptsCluster reports whether links to a cluster are allowed. If it is
	// nil, all clusters are allowed.
	Far            bool
	AcceptsCluster func(name string) bool
	// CheckPinned, if set, returns an error for a connection whose peer is no longer allowed. It is
	// for connections that already have TLS when Listen or Dial supplies them.
	CheckPinned func(net.Conn) error

	Permissions *Permissions // nil: everything may cross the links
	// MaxBackoff is the longest pause between two attempts to reach a node; 0 is a second.
	MaxBackoff time.Duration
	// WriteTimeout ends a link when a write takes longer. With 0, a write may take any time as long
	// as the peer sends heartbeats.
	WriteTimeout time.Duration
	// StallTime is how long core messages wait for a silent peer, at least deadAfter.
	StallTime time.Duration
	// Compression without a mode has the mode accept.
	Compression config.Compression

	JetStream bool
	Domain    string
	Tags      []string
	// Describe adds URLs, gateways and the meta group to this node's PeerInfo. It may be nil.
	Describe func(*PeerInfo)
	// Watcher may be nil. Then no peer counts as silent.
	Watcher Watcher

	Clock base.Clock  // nil means the system clock
	Log   base.Logger // nil means no logging
	Seed  uint64      // random: identifies this run of the node and spreads retries

	// Listen and Dial replace TCP.
	Listen func(address string) (net.Listener, error)
	Dial   func(ctx context.Context, address string) (net.Conn, error)
	// Resolve returns the IP addresses of a route's host. If it is nil, the system resolves the
	// host, or Dial does if Dial is set.
	Resolve func(ctx context.Context, host string) ([]string, error)

	// MaxPayload is the largest message, in bytes of header and payload together.
	MaxPayload int
	// MaxPendingData and MaxPendingRaft bound the send queues of one peer, in bytes. 0 selects a
	// default that has room for the largest messages.
	MaxPendingData, MaxPendingRaft int
	// MaxPendingStalled bounds the queues of all stalled links together, unless it is 0.
	MaxPendingStalled int64
	// MaxPendingClient is max_pending, presumably also that of the peers. Update may change it.
	MaxPendingClient int64
}

// PeerInfo describes another node.
type PeerInfo struct {
	Node       base.NodeID `json:"node"`
	ID         string      `json:"id"`
	Name       string      `json:"name"`
	Cluster    string      `json:"cluster"`
	Version    string      `json:"version,omitempty"`
	Addr       string      `json:"addr"`                  // host:port of its cluster listener
	ClientURLs []string    `json:"client_urls,omitempty"` // host:port where clients connect
	// WebSocketURLs are the addresses at which WebSocket clients connect.
	WebSocketURLs []string `json:"websocket_urls,omitempty"`
	// MQTTURLs are the addresses at which MQTT clients connect.
	MQTTURLs []string `json:"mqtt_urls,omitempty"`
	// LeafURLs are the addresses at which leaf nodes connect.
	LeafURLs []string `json:"leaf_urls,omitempty"`
	// RouteHosts are the hosts of the node's configured routes; see Hosts.
	RouteHosts []string `json:"route_hosts,omitempty"`
	JetStream  bool     `json:"jetstream,omitempty"`
	Domain     string   `json:"domain,omitempty"`
	Tags       []string `json:"tags,omitempty"`
	// Protocol is the node's base.Protocol.
	Protocol int `json:"log_level,omitempty"`
	// Compression is the node's configured mode.
	Compression string `json:"compression,omitempty"`
	// MetaGroup identifies the node's meta group, if the node has gateways. Clusters with the same
	// meta group share their streams.
	MetaGroup string `json:"meta_group,omitempty"`
	// GatewayURL is the address at which other clusters reach the node. Gateways lists the gateways
	// that the node is connected to.
	GatewayURL string              `json:"gateway_url,omitempty"`
	Gateways   map[string][]string `json:"gateways,omitempty"`
}

// Handler follows the peers and takes their Raft frames. All methods but Raft are called one at a
// time, in order, and must not call Shutdown. Raft runs on the reader of the link, must not block
// long, and may not keep the frame; it may come before PeerUp but not after PeerDown of the same
// link. Requests go to the handlers of HandleRequests.
type Handler interface {
	// PeerUp is called when the data link and the Raft link work and the peer's interest is known.
	PeerUp(PeerInfo)
	PeerUpdated(PeerInfo)
	// PeerDown is called when the data link or the Raft link has ended or stalled. The remaining
	// links may still deliver frames.
	PeerDown(base.NodeID)
	// RequestsLost is called after PeerDown, when the data link has ended or stalled. No more
	// requests arrive on that link, and those that were sent on it may be lost.
	RequestsLost(base.NodeID)
	Raft(from base.NodeID, frame []byte)
}

// Watcher learns of faults that Handler shows late, or not at all. Its methods must not block long.
type Watcher interface {
	// PeerSilent is called every checkEvery while a peer that is up is silent; see silence.go.
	PeerSilent(base.NodeID)
	// RouteBroken is called once when this node has lost a server that others still hear; see
	// broken_routes.go.
	RouteBroken(name string)
}

// Mesh holds three TCP connections to every other node of the cluster. The data link carries
// interest, messages and requests, strictly in order. The Raft link ensures that Raft never waits
// behind messages. The large link carries large Raft frames, so that small frames do not wait
// behind them. The data link and the Raft link fail and reconnect independently. Without a large
// link, the Raft link also carries large frames. When the large link ends, the Raft link is ended
// too, because Raft resends possibly lost frames when a peer reconnects.
//
// # Finding each other
//
// A node dials the routes of its configuration, under every address that their names have, and
// every address that a peer tells it of (learned.go). Both nodes of a pair may dial at the same
// time. Both send a hello, and then the one with the lower NodeID, the decider, takes the
// connection or refuses it as a duplicate. Since it decides alone, the two never disagree about
// which connection is the link.
//
// # Interest
//
// A new data link is first added to the links that receive every change of interest, and then all
// current interest is sent. Counts are absolute and both steps happen under the router's interest
// lock, so the last count that a peer receives is correct, even if some counts are sent twice. A
// final frameInterestDone tells the peer that it has all interest.
//
// # Goroutines
//
// The mesh owns all of its goroutines, in group, and Shutdown ends them. One goroutine accepts
// connections, one sends heartbeats, one looks for silence, and one dials each address. A link has
// a writer and a reader, which handles every frame of the peer and finally takes the link down.
// Other goroutines only append to the link's queue, so sending never blocks.
//
// # Locks
//
// eventMu serialises changes of the set of links together with the calls of Handler that report
// them. mu guards the maps, for a moment. A link's own lock guards only its queue and is taken
// last. The router calls Interest and Deliver under locks of its own; those take only a link's
// lock.
//
// # Without a cluster
//
// A server outside of a cluster has a nil Mesh. Its methods that look for peers find none.
type Mesh struct {
	cfg         Config
	present     atomic.Pointer[Config] // cfg with the changes of Update applied
	updateMu    sync.Mutex             // one Update at a time
	former      atomic.Pointer[formerLogin]
	router      *router.Router
	handler     Handler
	owners      [256]requestOwner // by request kind; never changes after Start
	lapses      lapses
	incarnation uint64 // random; differs between runs of the node

	ctx        context.Context
	cancel     context.CancelFunc
	group      sync.WaitGroup
	listener   net.Listener
	began      time.Time // when Start was called
	handshakes handshakes

	eventMu sync.Mutex
	// announceMu keeps peers from getting an older announcement after a newer one. It is taken
	// before mu.
	announceMu sync.Mutex

	mu       sync.RWMutex
	closed   bool
	away     bool // see Rejoin and stopAsCopy
	peers    map[base.NodeID]*peer
	stalled  map[base.NodeID]*link // data links that are in no peer; see stalls.go
	routes   []*route              // configured
	targets  map[string]*target    // by address
	silent   map[base.NodeID]silentPeer
	lost     map[base.NodeID]time.Time // when a node's data link last ended; see InContact
	random   *rand.Rand
	refusals sockets.Rarely // limits how often refusals are logged
	// refusedNodes holds the time of the latest refusal of a dialing node, by the text of the
	// refusal; see Problems.
	refusedNodes map[string]time.Time
	tooOld       map[string]time.Time // the same for nodes that are too old, by their names
	lostRoutes   map[base.NodeID]*lostRoute

	// data holds the data links, which receive changes of interest. The slice is replaced as a
	// whole under mu.
	data atomic.Pointer[[]*link]

	// numStalled is the length of stalled, for senders, which do not take mu.
	numStalled atomic.Int64
}

// peer is another node with at least one link.
type peer struct {
	info  PeerInfo
	data  *link
	raft  *link
	large *link // may be missing while the peer is up
	up    bool  // as reported to the handler
	// rival is the latest other run of this node that tried to connect while the peer was linked.
	rival   rival
	hearing hearing
}

// links returns the peer's existing links.
func (p *peer) links() []*link {
	return slices.DeleteFunc([]*link{p.data, p.raft, p.large}, func(l *link) bool { return l == nil })
}

// slot returns where the peer's link of a kind is kept.
func (p *peer) slot(kind linkKind) **link {
	switch kind {
	case linkRaft:
		return &p.raft
	case linkLarge:
		return &p.large
	}
	return &p.data
}

// New makes a mesh that is not started.
func New(cfg Config, r *router.Router, h Handler) (*Mesh, error) {
	switch {
	case cfg.Node == 0:
		return nil, errors.New("cluster: no node id")
	case cfg.Name == "":
		return nil, errors.New("cluster: no server name")
	case cfg.Cluster == "":
		return nil, errors.New("cluster: no cluster name")
	}
	cfg.Clock, cfg.Log = cmp.Or(cfg.Clock, base.SystemClock), cmp.Or[base.Logger](cfg.Log, base.NopLogger{})
	if cfg.Listen == nil {
		cfg.Listen = base.SystemNetwork.Listen
	}
	if cfg.Dial == nil {
		if cfg.Resolve == nil {
			cfg.Resolve = base.SystemNetwork.LookupHost
		}
		cfg.Dial = base.SystemNetwork.Dial
	}
	if cfg.TLS == nil {
		cfg.TLS = tlsconf.New(nil)
	}
	cfg.MaxPendingData = cmp.Or(cfg.MaxPendingData, defaultMaxPendingData+largestMessages*cfg.MaxPayload)
	cfg.MaxPendingRaft = cmp.Or(cfg.MaxPendingRaft, defaultMaxPendingRaft+largestMessages*cfg.MaxPayload)
	m := &Mesh{
		cfg:     cfg,
		router:  r,
		handler: h,
		peers:   make(map[base.NodeID]*peer),
		targets: make(map[string]*target),
		silent:  make(map[base.NodeID]silentPeer),
		lost:    make(map[base.NodeID]time.Time),
		random:  rand.New(rand.NewPCG(cfg.Seed, uint64(cfg.Node))),
	}
	m.present.Store(&cfg)
	m.incarnation = m.random.Uint64()
	for _, u := range cfg.Routes {
		m.routes = append(m.routes, m.newRoute(u))
	}
	m.data.Store(new([]*link))
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m, nil
}

// Start listens and begins to dial.
func (m *Mesh) Start() error {
	address := net.JoinHostPort(m.cfg.Host, strconv.Itoa(max(m.cfg.Port, 0)))
	listener, err := m.cfg.Listen(address)
	if err != nil {
		return fmt.Errorf("listen for cluster connections on %s: %w", address, err)
	}
	if listener.Addr() == nil { // the first hello must contain the address
		return fmt.Errorf("listen for cluster connections on %s: the listener has no address yet", address)
	}
	m.mu.Lock()
	m.listener, m.began = listener, m.cfg.Clock.Now()
	routes := m.routes
	m.mu.Unlock()
	if !m.cfg.Far { // the owner of a far listener logs it itself
		m.cfg.Log.Noticef("Listening for cluster connections on %s", sockets.Named(m.cfg.Host, listener.Addr()))
	}
	if !m.cfg.Far {
		m.router.AddInterestListener(router.Audience{Kind: router.KindRoute}, m)
	}
	m.group.Go(func() { sockets.Accept(listener, m.cfg.Clock, m.cfg.Log, "Cluster connections", m.accept) })
	m.group.Go(m.heartbeat)
	if m.cfg.Watcher != nil {
		m.group.Go(m.watchPeers)
	}
	for _, r := range routes {
		m.resolveLoop(r)
	}
	return nil
}

// Addr returns the address that the mesh listens on; nil before Start.
func (m *Mesh) Addr() net.Addr {
	if m == nil {
		return nil
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	return sockets.AddrOf(m.listener)
}

// TLS returns the TLS settings of the links. An update of the settings applies to new links only.
func (m *Mesh) TLS() *tlsconf.Endpoint { return m.cfg.TLS }

// Shutdown sends what is still queued for the peers, closes every link and waits until all
// goroutines have ended. Peers that do not read get a second. The handler gets PeerDown for each.
func (m *Mesh) Shutdown() {
	m.mu.Lock()
	closed, listener := m.closed, m.listener
	m.closed = true
	links := m.linksLocked()
	m.mu.Unlock()
	if closed || listener == nil {
		return
	}
	m.cancel()
	m.router.RemoveInterestListener(m)
	listener.Close()
	m.closeLinks(links)
	m.group.Wait()
}

// Peers describes the nodes that are up, by node id.
func (m *Mesh) Peers() []PeerInfo {
	if m == nil {
		return nil
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	var infos []PeerInfo
	for _, p := range m.peers {
		if p.up {
			infos = append(infos, p.info)
		}
	}
	slices.SortFunc(infos, func(a, b PeerInfo) int { return cmp.Compare(a.Node, b.Node) })
	return infos
}

// Has reports whether there is a link to a node.
func (m *Mesh) Has(node base.NodeID) bool {
	if m == nil {
		return false
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.peers[node] != nil
}

// SendRequest queues a request on the data link: the node handles it after everything that was
// sent there before. The error is ErrNoLink, ErrQueueFull or ErrTooLarge.
func (m *Mesh) SendRequest(to base.NodeID, kind byte, payload []byte) error {
	l := m.link(to, linkData)
	if l == nil {
		return fmt.Errorf("request to node %s: %w", to, ErrNoLink)
	}
	// The other half of the queue is for messages and interest, which are not sent again.
	body := func(dst []byte) []byte { return append(append(dst, kind), payload...) }
	if err := l.trySend(m.present.Load().MaxPendingData/2, frameRequest, 1+len(payload), body); err != nil {
		return fmt.Errorf("request to node %s: %w", to, err)
	}
	return nil
}

// Congested returns nil unless a peer does not keep up. Then the channel closes when that peer has
// caught up.
func (m *Mesh) Congested() <-chan struct{} {
	if m == nil {
		return nil
	}
	for _, l := range *m.data.Load() {
		if caughtUp := l.Flush(); caughtUp != nil {
			return caughtUp
		}
	}
	return nil
}

// Link returns the data link to a node, or nil if there is none.
func (m *Mesh) Link(node base.NodeID) router.Peer {
	if l := m.link(node, linkData); l != nil {
		return l
	}
	return nil
}

// SendRaft queues a Raft frame. It returns false if the frame was dropped, because there is no
// link or its queue is full.
func (m *Mesh) SendRaft(to base.NodeID, frame []byte) bool {
	l := m.link(to, linkRaft)
	return l != nil && l.sendRaft(len(frame), func(dst []byte) []byte { return append(dst, frame...) })
}

// SendLargeRaft is SendRaft for a frame of about size bytes, which fill appends. It uses the large
// link if that exists, and otherwise the Raft link.
func (m *Mesh) SendLargeRaft(to base.NodeID, size int, fill func([]byte) []byte) bool {
	l := cmp.Or(m.link(to, linkLarge), m.link(to, linkRaft))
	return l != nil && l.sendRaft(size, fill)
}

// link returns the link of a kind to a node, or nil.
func (m *Mesh) link(node base.NodeID, kind linkKind) *link {
	if m == nil {
		return nil
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	p := m.peers[node]
	if p == nil {
		return nil
	}
	return *p.slot(kind)
}

func (m *Mesh) linksLocked() []*link {
	links := slices.Collect(maps.Values(m.stalled))
	for _, p := range m.peers {
		links = append(links, p.links()...)
	}
	return links
}

// heartbeat pings every link, so that a dead peer is noticed.
func (m *Mesh) heartbeat() {
	base.Every(m.cfg.Clock, heartbeatEvery, m.ctx.Done(), func(time.Time) {
		m.mu.RLock()
		links := m.linksLocked()
		m.mu.RUnlock()
		for _, l := range links {
			l.ping()
		}
		m.checkStalls()
		m.chooseCompression() // s2_auto follows the round trip
	})
}

// Ping sends a ping to every peer on its data link. See HasPongs.
func (m *Mesh) Ping() {
	for _, l := range *m.data.Load() {
		l.ping()
	}
}

// HasPongs reports whether every peer has answered a ping that was sent at or after since. If so,
// each peer has read all frames queued before that ping, and this node has received all frames that
// the peer sent before its answer.
func (m *Mesh) HasPongs(since time.Time) bool {
	ago := m.cfg.Clock.Now().Sub(since)
	elapsed := int64(m.cfg.Clock.Elapsed() - ago)
	return !slices.ContainsFunc(*m.data.Load(), func(l *link) bool { return l.stats.answered.Load() < elapsed })
}

// rejoinTime is the time within which two running nodes reconnect after losing their link.
const rejoinTime = 5 * time.Second

// InContact reports whether this node is up to date with its peers. That requires that each peer
// has answered a ping sent at or after since, and that no recently lost peer may still be running.
// Otherwise InContact pings the peers. The check matters for a node that was suspended: it is slow
// to notice that its peers closed its links long ago.
func (m *Mesh) InContact(since time.Time) bool {
	if m == nil {
		return true
	}
	hasPongs := m.HasPongs(since) // first, because a link is marked lost before it is removed
	m.mu.RLock()
	isLost := false
	for id, at := range m.lost {
		isLost = isLost || m.cfg.Clock.Now().Sub(at) < rejoinTime && !m.isDownLocked(id, at)
	}
	m.mu.RUnlock()
	if isLost || !hasPongs {
		m.Ping()
		return false
	}
	return true
}

// isDownLocked reports whether a node that was lost at the given time is down for the other peers
// too. It requires a link to some peer that dates from long before the loss, because a node that
// was suspended has no such link.
func (m *Mesh) isDownLocked(id base.NodeID, at time.Time) (isDown bool) {
	for _, l := range *m.data.Load() {
		if slices.ContainsFunc(l.knows, func(a address) bool { return a.Node == id }) {
			return false
		}
		isDown = isDown || at.Sub(l.start) >= rejoinTime
	}
	return isDown
}

// sleep waits for d. It returns false if the mesh is shutting down.
func (m *Mesh) sleep(d time.Duration) bool {
	return base.Sleep(m.cfg.Clock, d, m.ctx.Done())
}

// jitter returns a random duration between d/2 and d.
func (m *Mesh) jitter(d time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return d/2 + time.Duration(m.random.Int64N(int64(d/2)+1))
}
