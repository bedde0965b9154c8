// Package weir embeds a Weir server in a Go program: a messaging server that speaks the NATS
// protocol, with clustered JetStream.
//
// [New] builds a server, [Server.Start] opens its ports, [Server.Ready] waits for JetStream, and
// [Server.Shutdown] ends it. Clients are those of nats.go. They connect to [Server.ClientURL], or
// without a socket:
//
//	nc, err := nats.Connect("", nats.InProcessServer(srv))
//
// A server handles no signals. For tests, package [weir/weirtest] starts a server or a cluster in
// one call.
//
// The module's name is not a download address, so a go.mod needs a replace directive for it.
// docs/embedding.md has the commands, and a table that maps the fields and calls of nats-server to
// this package.
package weir

import (
	"context"
	"net"
	"net/http"
	"sync"

	"weir/internal/base"
	"weir/internal/server"
)

// Server is one server within this process. Its methods may be called from any goroutine.
type Server struct {
	inner *server.Server
	log   *serverLog

	stopping chan struct{} // closed by stop; it cuts LameDuck short
	stopOnce sync.Once
	// turn holds an item while LameDuck or Shutdown runs, because the two must not overlap.
	turn chan struct{}
}

// New reads the configuration, opens the store and builds a server that does not run yet. Call
// [Server.Shutdown] in the end, even if the server was never started.
//
// The error names every fault of the configuration with its line. Settings that work but should be
// changed are logged as warnings.
func New(opts Options) (*Server, error) {
	var machine server.Machine
	if on, ok := opts.Logger.(server.LoggerOn); ok {
		machine = on.Machine
	}
	load, err := opts.loader()
	if err != nil {
		return nil, err
	}
	cfg, err := load()
	if err != nil {
		return nil, err
	}
	log := newServerLog(opts.Logger, cfg)
	inner, err := server.New(cfg, log, machine)
	if err != nil {
		log.close()
		return nil, err
	}
	inner.ReloadWith(server.Process{Load: load, Update: log.update})
	return &Server{inner: inner, log: log, stopping: make(chan struct{}), turn: make(chan struct{}, 1)}, nil
}

// ErrClosed is the error of Start and Ready once the server is shut down, or shutting down. A
// server does not start again: make a new one.
var ErrClosed = server.ErrClosed

// Start opens the listeners and begins to serve. Clients can connect when it returns. A server
// without a cluster opens its stored streams before that. JetStream may need a moment more: see
// [Server.Ready]. After an error, Shutdown ends what was started. A second call is an error.
func (s *Server) Start() error { return s.inner.Start() }

// Ready waits until the server was started and JetStream serves its streams. That includes the
// streams that nats-server has left in the same directory, which the first start takes over. In a
// cluster it takes a majority of the servers, so start them all before you wait for one.
//
// Ready returns early if Start has failed, if the takeover cannot continue without an operator, and
// with [ErrClosed] once Shutdown was called. If ctx ends, the error also says what is missing.
func (s *Server) Ready(ctx context.Context) error { return s.inner.Ready(ctx) }

// Reload reads the configuration and its certificate files again, and applies the fields of
// [Options] over it as New did. It applies all changes or none: if a change is wrong or needs a
// restart, Reload changes nothing and returns the reason.
func (s *Server) Reload() error { return s.inner.Reload() }

// LameDuck is a slow Shutdown, for a server whose clients can move to others. The server refuses
// new clients, transfers its leaderships and asks its clients to connect elsewhere. After
// lame_duck_grace_period it disconnects the remaining ones, one by one. It shuts down when no
// client is left or ctx ends, and then LameDuck returns.
func (s *Server) LameDuck(ctx context.Context) {
	defer s.Shutdown()
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return
	}
	defer func() {
		s.stop()
		<-s.turn
	}()
	if !s.inner.IsRunning() || base.IsClosed(s.stopping) {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		<-s.stopping
		cancel()
	}()
	s.inner.LameDuck(ctx)
}

func (s *Server) stop() { s.stopOnce.Do(func() { close(s.stopping) }) }

// Shutdown ends the server, and returns when its ports and its store are closed. It may be called
// more than once.
func (s *Server) Shutdown() {
	s.stop()
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	s.inner.Shutdown()
	s.log.close()
}

// Done is closed when the server has shut down. A server also shuts itself down if OCSP says that
// its certificate is revoked.
func (s *Server) Done() <-chan struct{} { return s.inner.Done() }

// Name is the server's name. Without one in the configuration it is the server's random id.
func (s *Server) Name() string { return s.inner.Name() }

// ClientURL is where clients connect, such as nats://127.0.0.1:4222. It begins with tls:// if they
// need TLS. It is empty before Start and with [Options.DontListen].
func (s *Server) ClientURL() string { return s.inner.ClientURL() }

// InProcessConn returns a client connection that does not leave the process. This method lets a
// Server be passed to nats.InProcessServer. The client logs in like any other, but needs no TLS.
func (s *Server) InProcessConn() (net.Conn, error) { return s.inner.InProcessConn() }

// Addrs are the addresses of a server's listeners. Each address is a [*net.TCPAddr], or nil if the
// listener is off.
type Addrs struct {
	Client     net.Addr
	Monitoring net.Addr
	Cluster    net.Addr
	WebSocket  net.Addr
	MQTT       net.Addr
	LeafNodes  net.Addr
	Gateway    net.Addr
}

// Addrs returns where the server listens after Start, with the ports that it has chosen for -1.
func (s *Server) Addrs() Addrs {
	a := Addrs{WebSocket: s.inner.WebSocketAddr(), MQTT: s.inner.MQTTAddr()}
	a.Client, a.Monitoring, a.Cluster = s.inner.Addrs()
	a.LeafNodes, a.Gateway = s.inner.LinkAddrs()
	return a
}

// MonitoringHandler serves /healthz, /varz, /jsz, /metrics and the other monitoring pages on an
// HTTP server of the program. It needs no monitoring port. It answers 503 while the server is not
// running.
//
// The pages change nothing, but they ask for no login, and they show users, subjects and streams of
// all accounts. Mount only those that everybody may see, or put your own login before them.
//
// The web console, /debug/vars and /stacksz are only on the monitoring port.
func (s *Server) MonitoringHandler() http.Handler { return s.inner.MonitorHandler() }
