// Package server is the composition root: it builds a server from its
// configuration, and it is the only package that knows all the others.
package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/auth/account"
	"weir/internal/auth/operator"
	"weir/internal/auth/resolver"
	"weir/internal/base"
	"weir/internal/clients/callout"
	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt"
	"weir/internal/config"
	"weir/internal/config/ocsp"
	"weir/internal/config/tlsconf"
	"weir/internal/host/limits"
	"weir/internal/jetstream"
	"weir/internal/jetstream/configured"
	"weir/internal/jetstream/pulls"
	"weir/internal/jetstream/takeover"
	"weir/internal/links/cluster"
	"weir/internal/links/gateway"
	"weir/internal/links/leaf"
	"weir/internal/monitoring/console"
	"weir/internal/monitoring/metrics"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/sysaccount"
	"weir/internal/protocol/api"
	"weir/internal/router"
)

// Server is one Weir server.
type Server struct {
	cfg   *config.Config // the configuration at startup; see live
	live  live
	log   base.Logger
	keys  *callout.Keys
	id    string // public part of keys
	name  string
	start time.Time

	// The parts of the Machine that the server runs on.
	network     base.Network
	clock       base.Clock
	disk        vfs.FS
	backupsDisk vfs.FS
	adjust      func(*jetstream.Config)
	protocol    int

	tls         *tlsconf.Endpoint // of clients and HTTPS
	revocations revocations
	// certificates are watched while the server runs.
	certificates certificateWatch
	renewal      renewal
	bucketCheck  bucketCheck
	accounts     *account.Registry
	router       *router.Router
	clients      *conn.Server
	pulls        *pulls.Tracker
	mesh         *cluster.Mesh // nil outside of a cluster
	far          *farLinks     // nil without gateways
	js           atomic.Pointer[jetStream]
	system       *sysaccount.Service
	operator     *operator.Authority // nil outside of operator mode
	resolver     *resolver.Resolver  // nil outside of operator mode
	origin       *accountServer      // of a resolver with a URL
	counts       *cluster.Counter    // of clients; nil outside of a cluster
	leafCounts   *cluster.Counter    // of leaf nodes; nil outside of a cluster
	monitor      *monitor.Monitor
	events       *monitor.Events
	metrics      *metrics.Handler  // served by monitor at /metrics
	http         *monitor.Listener // nil without a monitoring port
	console      *console.Console  // nil if the console is off

	webSocketTLS, mqttTLS *tlsconf.Endpoint
	mqtt                  *mqtt.Service // nil without the mqtt block
	gateways              *gateway.Gateways
	leaves                *leaf.Server
	addresses             addresses

	bucket bucketStore

	// memoryStore holds the files of an in-memory JetStream store. It is nil until such a store has
	// been opened.
	memoryStore vfs.FS
	chosenStore chosenStore
	// renewing counts the goroutines that give the server a new store or wait for its streams; see
	// startAnew, takeovers.start and openGate.
	renewing sync.WaitGroup

	takeovers takeovers
	halts     halts
	// starting is held during Start, so that Shutdown waits for it and stops everything that it
	// started.
	starting       base.LongMutex
	started        chan struct{} // closed when Start is done
	startErr       error         // of Start; set before started is closed
	opened         chan struct{} // closed when clients are served; see openGate
	closing        chan struct{} // closed when Shutdown begins
	stopped        chan struct{} // closed when Shutdown is done
	shutdownCalled atomic.Bool
}

// ErrClosed is the error of Start and Ready once the server is shut down.
var ErrClosed = conn.ErrServerClosed

// New builds a server that runs on a machine. It opens no listener. It opens the store, if the
// configuration has one.
func New(cfg *config.Config, log base.Logger, on Machine) (*Server, error) {
	on = on.withDefaults()
	keys, err := callout.NewKeys()
	if err != nil {
		return nil, err
	}
	s := &Server{
		cfg: cfg, log: log, network: on.Network, clock: on.Clock, disk: on.Disk, backupsDisk: on.BackupsDisk, adjust: on.AdjustJetStream, protocol: on.Protocol,
		events: monitor.NewEvents(on.Clock), keys: keys, id: keys.ID, name: cfg.ServerName, start: on.Clock.Now(),
		started: make(chan struct{}), opened: make(chan struct{}), closing: make(chan struct{}), stopped: make(chan struct{}),
	}
	s.renewal.mu = base.NewLongMutex()
	s.starting, s.live.reloading, s.halts.one = base.NewLongMutex(), base.NewLongMutex(), base.NewLongMutex()
	if s.name == "" {
		s.name = s.id
	}
	s.revocations.clock, s.takeovers.server = s.clock, s
	s.buildClientTLS(cfg)
	s.adopt(cfg)
	s.accounts, err = account.NewRegistry(cfg)
	if err != nil {
		return nil, err
	}
	s.accounts.CheckCertificates(s.revocations.checkCarried)
	s.router = router.New(randomSeed())
	s.router.KeepAnswers(s.clock)
	if err := s.serveImports(); err != nil {
		return nil, err
	}
	s.pulls = s.newPullTracker()
	s.clients = conn.NewServer(s.clientConfig(), s.accounts, s.router, log, s.clock)
	s.addresses.conf, s.addresses.clients, s.addresses.network = s.conf, s.clients, s.network
	if err := s.buildOperator(); err != nil {
		return nil, err
	}
	if c := s.takeovers.findConflict(cfg); c != nil {
		s.takeovers.conflict.Store(c)
		cfg = withoutJetStream(cfg)
	}
	store, identity, err := s.openStore(cfg)
	if err != nil {
		return nil, err
	}
	if err := s.buildCluster(identity.Node); err != nil {
		return nil, err
	}
	s.buildGateways()
	if err := s.buildFarLinks(identity.Node); err != nil {
		return nil, err
	}
	js, err := s.newJetStream(cfg, store, identity)
	if err != nil {
		return nil, err
	}
	if c := s.takeovers.conflict.Load(); c != nil {
		js.taker = c.refusal
	}
	s.use(js)
	s.takeNodeRequests()
	s.router.ServeStreams(streamFacts{s})
	s.router.ServeReceipts(jetStreamClients{s})
	s.buildMQTT()
	s.buildLeaves()
	s.buildMonitoring()
	if cfg.Authorization.Callout != nil {
		s.accounts.SetAuthenticator(callout.NewConfigured(s.calloutRequester(), s.accounts, s.conf))
	}
	s.serveTraces()
	return s, nil
}

func (s *Server) buildClientTLS(cfg *config.Config) {
	s.tls = s.revocations.newPeerTLS(cfg.TLS, ocsp.Client)
	s.webSocketTLS = s.revocations.newPeerTLS(cfg.WebSocket.TLS, ocsp.Client)
	s.mqttTLS = s.revocations.newPeerTLS(cfg.MQTT.TLS, ocsp.Client)
}

func randomSeed() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}

// Name is the server's name in the cluster.
func (s *Server) Name() string { return s.name }

func (s *Server) clientConfig() conn.Config {
	c := conn.Config{
		Network: gatedNetwork{s.network, s.opened}, Host: s.cfg.Host, Port: max(s.cfg.Port, 0),
		ServerID: s.id, ServerName: s.name,
		Cluster: s.cfg.Cluster.Name, Domain: s.cfg.JetStream.Domain,
		JetStream: s.cfg.JetStream.Enabled, APILevel: api.Level,
		TLS: s.tls, AllowNonTLS: s.cfg.AllowNonTLS, ProxyProtocol: s.cfg.ProxyProtocol,
		Congested: func() <-chan struct{} { return s.mesh.Congested() }, Observer: clientEvents{s}, PendingOfAll: limits.Size() / 4,
		Identity: func() any { return s.system.Identity() }, Pulls: s.pulls,
		Unserved: func(account string, subject []byte) {
			if js := s.js.Load(); js != nil && js.node != nil {
				js.node.HurrySubject(account, subject) // the subject's stream may lack a leader
			}
		},
	}
	if s.cfg.LeafNodes.Enabled() {
		c.LeafNodes = func(nc net.Conn, id uint64, cs *tls.ConnectionState) { s.leaves.ServeWebSocket(nc, id, cs) }
	}
	configureClients(&c, s.cfg)
	return c
}

// Start opens all listeners and begins to serve. It may be called once. After an error, call
// Shutdown to stop the parts that were started. After Shutdown, Start returns ErrClosed.
func (s *Server) Start() error {
	s.starting.Lock()
	defer s.starting.Unlock()
	switch {
	case base.IsClosed(s.closing):
		return ErrClosed
	case base.IsClosed(s.started):
		return errors.Join(errors.New("the server was started before"), s.startErr)
	}
	defer close(s.started)
	s.startErr = s.startAll()
	return s.startErr
}

func (s *Server) startAll() error {
	s.warnOfCertificates(true)
	s.watchCertificates()
	if err := s.startRevocation(); err != nil {
		return err
	}
	if s.http != nil {
		if err := s.http.Start(s.monitorAddress()); err != nil {
			return err
		}
		s.logConsoleOff()
	}
	if node := s.Node(); node != nil {
		node.Start()
	}
	s.accounts.OnChange(s.accountsChanged)
	if err := s.interceptAPI(s.accounts.Accounts()); err != nil {
		return err
	}
	if s.mesh != nil {
		if err := s.mesh.Start(); err != nil {
			return fmt.Errorf("start cluster: %w", err)
		}
	}
	if err := s.system.Start(); err != nil {
		return err
	}
	if s.resolver != nil {
		s.resolver.Start(s.operator, s.system)
	}
	var listeners []func() error
	if !s.cfg.DontListen {
		listeners = append(listeners, s.clients.Start)
	}
	listeners = append(listeners, func() error { return s.clients.ListenWebSocket(&s.cfg.WebSocket, s.webSocketTLS) })
	if s.mqtt != nil {
		listeners = append(listeners, s.mqtt.Listen)
	}
	for _, listen := range append(listeners, s.gateways.Start) {
		if err := listen(); err != nil {
			return err
		}
	}
	if s.cfg.StaysOnLoopback() {
		s.log.Noticef("%s", config.LoopbackNotice)
	}
	if s.far != nil { // after the gateways, whose address far links announce
		if err := s.far.mesh.Start(); err != nil {
			return fmt.Errorf("start links to other clusters: %w", err)
		}
	}
	if err := s.leaves.Listen(); err != nil {
		return err
	}
	s.takeovers.start()
	if js := s.js.Load(); js.node != nil {
		js.configured.Start()
	}
	s.openGate()
	s.leaves.Dial()
	s.mesh.Announce()
	s.addresses.announce()
	go base.Every(s.clock, tidyEvery, s.closing, func(time.Time) { s.router.Tidy() })
	go base.Every(s.clock, followDiskEvery, s.closing, func(time.Time) { s.followDisk() })
	s.checkBucket(nil)
	s.log.Noticef("Server is ready")
	return nil
}

// IsRunning reports whether Start has succeeded and Shutdown has not begun.
func (s *Server) IsRunning() bool {
	return base.IsClosed(s.started) && s.startErr == nil && !base.IsClosed(s.closing)
}

// Ready polls every readyPoll, and more often at first, because most servers are ready within
// milliseconds.
const (
	firstReadyPoll = time.Millisecond
	readyPoll      = 20 * time.Millisecond
)

// Ready waits until the server has started and can do all that it is configured for. With
// JetStream, that means that the meta group has a leader, the replicas assigned to this server run,
// and the streams of nats-server have been taken over. Ready returns early with the error of Start,
// with the reason why a takeover needs the operator, or with ErrClosed once Shutdown has begun.
func (s *Server) Ready(ctx context.Context) error {
	for poll := firstReadyPoll; ; poll = min(2*poll, readyPoll) {
		err := s.unready()
		switch {
		case base.IsClosed(s.closing):
			return ErrClosed
		case err == nil:
			return nil
		case base.IsClosed(s.started) && s.startErr != nil, takeover.IsStalled(err):
			return err
		}
		wait, t := base.Due(s.clock, poll)
		select {
		case <-wait:
		case <-s.closing:
			t.Stop()
		case <-ctx.Done():
			t.Stop()
			return errors.Join(ctx.Err(), err)
		}
	}
}

// unready returns the reason why the server is not ready, or nil.
func (s *Server) unready() error {
	if !base.IsClosed(s.started) {
		return errors.New("the server was not started")
	}
	if s.startErr != nil {
		return s.startErr
	}
	if c := s.takeovers.conflict.Load(); c != nil {
		return takeover.Stalled{Cause: fmt.Errorf("JetStream waits: %w", c.Conflict)}
	}
	js := s.js.Load()
	if js.node == nil {
		return nil
	}
	// The takeover is checked first, because the streams that it completes must be healthy too.
	// While it only waits for the meta group, the node's own error is more informative.
	unfinished := js.takeover.Unfinished()
	if t := js.takeover.Status(); unfinished != nil && t != nil {
		return unfinished
	}
	if unfinished == nil && !base.IsClosed(s.opened) {
		unfinished = errors.New("JetStream is opening its streams")
	}
	if _, tried := js.configured.Progress(); unfinished == nil && !tried {
		unfinished = configured.ErrStarting
	}
	return cmp.Or(js.node.Healthy(), unfinished)
}

// tidyEvery is how often the router releases memory that it no longer needs, and how often the free
// disk space is checked.
const tidyEvery = 10 * time.Second

// drainTime is how long draining may take when a server shuts down or turns JetStream off.
const drainTime = 3 * time.Second

// toldTime bounds how long a stopping server waits until other servers know that its clients have
// disconnected. passOnTime bounds how long it waits for these clients to connect elsewhere, if it
// holds answers for them.
const (
	toldTime   = time.Second
	passOnTime = router.Away
)

// Shutdown ends the server and returns when everything is down. Repeated calls
// wait for the first.
func (s *Server) Shutdown() {
	if s.shutdownCalled.CompareAndSwap(false, true) {
		s.stopAll()
	}
	<-s.stopped
	s.renewing.Wait()
}

func (s *Server) stopAll() {
	defer close(s.stopped)
	close(s.closing)
	s.starting.Lock() // after a Start that is under way
	defer s.starting.Unlock()
	s.log.Noticef("Initiating Shutdown...")
	s.renewal.stop()
	if s.mqtt != nil {
		s.mqtt.Stop()
	}
	if s.console != nil {
		s.console.Stop()
	}
	if s.operator != nil {
		s.operator.Stop()
		s.resolver.Stop()
	}
	s.system.Stop()
	if err := s.js.Load().stop((*jetstream.Node).Stop, s.disconnectAll); err != nil {
		s.log.Errorf("%v", err)
	}
	if s.far != nil {
		s.far.mesh.Shutdown()
	}
	if s.mesh != nil {
		s.mesh.Shutdown()
	}
	if s.http != nil {
		s.http.Stop()
	}
	s.revocations.replace(nil)
	s.certificates.stop()
	s.bucketCheck.stop()
	s.log.Noticef("Server Exiting..")
}

// passOnAnswers waits until the answers to the requests of this server's former clients have been
// passed on to these clients at other servers. Without other servers it returns at once.
func (s *Server) passOnAnswers() {
	if s.mesh == nil {
		return
	}
	// Other servers send answers here until they know that the clients have disconnected.
	begun := s.clock.Now()
	s.mesh.Ping()
	const step = time.Millisecond
	for waited := time.Duration(0); len(s.mesh.Peers()) > 0; waited += step {
		if (waited >= toldTime || s.mesh.HasPongs(begun)) && (waited >= passOnTime || s.router.WaitingAnswers() == 0) {
			return
		}
		base.Sleep(s.clock, step, nil)
	}
}

// Done is closed when the server is down, which also happens when its certificate is revoked.
func (s *Server) Done() <-chan struct{} { return s.stopped }

// LameDuck stops accepting clients, drains JetStream on this server, and disconnects its clients
// a few at a time. It returns when no client is left or ctx ends.
func (s *Server) LameDuck(ctx context.Context) {
	s.system.LameDuck()
	if node := s.Node(); node != nil {
		if err := node.Drain(ctx); err != nil {
			s.log.Warnf("JetStream leadership was not transferred to other servers: %v", err)
		}
	}
	s.addresses.leaving.Store(true)
	s.leaves.StopListening() // connected leaves stay until shutdown
	s.mesh.Announce()
	s.addresses.announce()
	s.router.ForwardAnswers()
	if err := s.clients.LameDuck(ctx, s.conf().LameDuck.Grace, s.conf().LameDuck.Duration, s.disconnectSome); err != nil && ctx.Err() == nil {
		s.log.Warnf("Lame duck mode ended early: %v", err)
	}
}

// InProcessConn is a client connection within this process.
func (s *Server) InProcessConn() (net.Conn, error) { return s.clients.InProcessConn() }

// ClientURL is where clients connect; empty without a listener.
func (s *Server) ClientURL() string {
	addr := s.clients.Addr()
	if addr == nil {
		return ""
	}
	host, port, err := net.SplitHostPort(addr.String())
	if err != nil {
		return ""
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	scheme := "nats://"
	if cfg := s.conf(); cfg.TLS.Required(cfg.AllowNonTLS) {
		scheme = "tls://"
	}
	return scheme + net.JoinHostPort(host, port)
}

// Addrs returns the addresses of the listeners. The address of a disabled listener is nil.
func (s *Server) Addrs() (client, monitor, cluster net.Addr) {
	return s.clients.Addr(), s.monitorAddr(), s.mesh.Addr()
}

// WebSocketAddr is the address of the listener for clients that speak WebSocket; nil without it.
func (s *Server) WebSocketAddr() net.Addr { return s.clients.AddrAt(account.EntranceWebSocket) }

// LinkAddrs returns the addresses of the listeners for leaf nodes and gateways. The address of a
// disabled listener is nil.
func (s *Server) LinkAddrs() (leafNodes, gateway net.Addr) { return s.leaves.Addr(), s.gateways.Addr() }
