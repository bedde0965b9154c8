// Package mqtt serves clients that speak MQTT 3.1.1 or 5. It is a protocol of package conn: a
// client has a conn.Session with the account, permissions, limits and counters of any other client,
// and its messages go through the router. See DESIGN.md.
package mqtt

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/jetstream/peers"
	"weir/internal/links/sockets"
	"weir/internal/router"
)

// Config holds the parts of the server that a Service needs.
type Config struct {
	Block   config.MQTT
	TLS     *tlsconf.Endpoint
	Clients *conn.Server

	ServerName string
	Cluster    string // the cluster's name; empty without a cluster
	Domain     string // JetStream domain of the server
	// Size returns the known number of servers in the cluster, or 1 without a cluster.
	Size func() int

	// InContact reports whether this server knows everything that the other servers of the cluster
	// knew at the time since. That becomes true a moment after that time, or seconds after it if
	// links were lost.
	InContact func(since time.Time) bool

	// MaxPayload returns the size limit for a message with its headers.
	MaxPayload func() int
	// Others returns the addresses at which clients can connect to other servers of the cluster.
	Others func() []string
	// MayPublish reports whether a user who once published to subj still may do so.
	MayPublish func(acc *account.Account, user, subj string) bool
	// AllowNonTLS reports whether clients may connect without TLS although TLS is configured.
	AllowNonTLS func() bool
	// Clocks returns the clocks of the cluster, or nil on a server without JetStream.
	Clocks func() *peers.Clocks

	Router *router.Router
	Clock  base.Clock
	Logger base.Logger
}

// Service serves the MQTT clients of one server.
type Service struct {
	cfg   Config
	id    string                      // identifies this run of the server to other servers
	block atomic.Pointer[config.MQTT] // the current settings; replaced by Update

	mu      sync.Mutex
	stores  map[*account.Account]*store
	clients map[clientKey]*client      // the clients that are registered on this server
	wills   map[clientKey]*delayedWill // the wills that wait to be published here
	stopped bool
	latest  int64 // the highest client.since seen, here or elsewhere
	// shared has the client ids that several clients seem to use, with the time of the last
	// connection, here or elsewhere; see takeOver.
	shared  base.Recent[clientKey, time.Time]
	warned  sockets.Rarely // limits the warnings about shared ids
	lost    time.Time      // when a server last went down, or this server started
	running sync.WaitGroup // counts the work that timers have started

	busyAccounts atomic.Int64 // see admission.accounts
	summary      summary
}

// clientKey identifies a client. Client ids are unique only within an account.
type clientKey struct {
	account *account.Account
	id      string
}

// New returns a service that does not listen yet.
func New(cfg Config) *Service {
	if cfg.Clocks == nil {
		cfg.Clocks = func() *peers.Clocks { return nil }
	}
	s := &Service{
		cfg: cfg, id: newClientID(), lost: cfg.Clock.Now(),
		stores:  make(map[*account.Account]*store),
		clients: make(map[clientKey]*client),
		wills:   make(map[clientKey]*delayedWill),
		shared:  base.Recent[clientKey, time.Time]{Keep: sharedFor, Max: maxSharedKnown},
		summary: summary{clock: cfg.Clock, log: cfg.Logger},
	}
	s.Update(&cfg.Block)
	return s
}

// Update applies new settings. They affect subscriptions that are made from now on.
func (s *Service) Update(block *config.MQTT) { s.block.Store(block) }

// Stop closes the listener, ends all connections, and waits until their sessions are stored. It
// must be called before JetStream stops on this server.
func (s *Service) Stop() {
	s.cfg.Clients.CloseListener(account.EntranceMQTT)
	s.mu.Lock()
	s.stopped = true
	clients := slices.Collect(maps.Values(s.clients))
	for key := range s.wills {
		s.cancelWillLocked(key)
	}
	for _, st := range s.stores {
		st.admission.dismiss(errStopped, func(w *waiter) bool { return w.task == opening })
	}
	s.mu.Unlock()
	for _, c := range clients {
		c.refuse(packet.CodeServerShuttingDown, conn.ReasonServerShutdown)
	}
	for _, c := range clients {
		<-c.gone
	}
	s.running.Wait()
	s.summary.end()
}

func (s *Service) isStopped() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stopped
}

// Listen accepts clients at the configured address until the conn.Server is shut down.
func (s *Service) Listen() error {
	block := s.block.Load()
	l := conn.Listener{
		Host: block.Host, Port: max(block.Port, 0), Entrance: account.EntranceMQTT, ClientType: conn.ClientTypeMQTT,
		Handshake: s.secure, AuthTimeout: block.Authorization.Timeout,
		Protocol: s.newClient,
	}
	overWebSocket := l
	overWebSocket.Entrance = account.EntranceMQTTWebSocket
	s.cfg.Clients.ServeOverWebSocket(overWebSocket)
	addr, err := s.cfg.Clients.Listen(l)
	if err != nil {
		return err
	}
	scheme := "mqtt"
	if s.cfg.TLS.Block() != nil {
		scheme = "tls"
	}
	s.cfg.Logger.Noticef("Listening for MQTT clients on %s://%s", scheme, sockets.Named(block.Host, addr))
	return nil
}

// secure does the TLS handshake, if the configuration asks for TLS.
func (s *Service) secure(h *conn.Handshake) error {
	block, config := s.cfg.TLS.Accepting()
	if block == nil {
		return nil
	}
	h.Limit(block.Timeout)
	if s.cfg.AllowNonTLS() {
		if begun, err := h.BeginsWithTLS(); err != nil || !begun {
			return err
		}
	}
	return h.Upgrade(config)
}
