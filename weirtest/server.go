package weirtest

import (
	"context"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"

	"weir"
	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
)

// An Option changes the options of a server before its first start. When it is called, ServerName,
// Host, Port and JetStream are already set, and in a cluster so is Cluster.
//
// The store is on a disk in memory, whatever the configuration says. Set StoreDir to use the real
// disk, or InMemory to lose the store at each [Server.Stop]. With a Logger of your own, a test that
// fails prints no log.
type Option func(*weir.Options)

// Config gives servers the text of a configuration file, such as "max_payload: 1KB".
func Config(text string) Option { return func(o *weir.Options) { o.Config = text } }

// Server is a server that a test can stop and start again. It keeps its name, its store, and its
// ports for clients and routes.
type Server struct {
	t       testing.TB
	opts    weir.Options
	disk    vfs.FS // nil means the real disk
	cluster *Cluster
	url     string
	// latest is the server of the last start, which may have been shut down.
	latest atomic.Pointer[weir.Server]
}

// NewServer starts a server with JetStream, and returns when it is ready.
func NewServer(t testing.TB, options ...Option) *Server {
	t.Helper()
	s := prepare(t, weir.Options{ServerName: "n1"}, options)
	s.Start()
	return s
}

// prepare makes a server that is stopped. It completes opts, and applies options to them.
func prepare(t testing.TB, opts weir.Options, options []Option) *Server {
	t.Helper()
	checkTime(t)
	opts.Host, opts.Port, opts.JetStream = loopback, freePort(t), true
	for _, option := range options {
		option(&opts)
	}
	s := &Server{t: t, opts: opts}
	if opts.StoreDir == "" && !opts.InMemory {
		s.opts.StoreDir, s.disk = "memory", vfs.NewMem()
	}
	if opts.Logger == nil {
		s.opts.Logger = newLastLines(t, opts.ServerName)
	}
	t.Cleanup(s.Stop)
	return s
}

// Start starts a server again after Stop, and returns when it is ready. In a cluster, it waits for
// all running servers to be ready, and only if they are a majority.
func (s *Server) Start() {
	s.t.Helper()
	s.launch()
	if s.cluster == nil {
		s.awaitReady()
	} else {
		s.cluster.awaitReady()
	}
}

// launch starts the server and does not wait for JetStream.
func (s *Server) launch() {
	s.t.Helper()
	if s.isRunning() {
		s.t.Fatalf("weirtest: server %s is running already", s.Name())
	}
	machine := server.Machine{Disk: s.disk}
	if network := virtualtest.Network(s.t); network != nil {
		machine.Network = network.NewHost(s.Name(), virtual.Loopback)
		port := strconv.Itoa(s.opts.Port)
		starting.Store(port, true)
		defer starting.Delete(port)
	}
	opts := s.opts
	opts.Logger = server.LoggerOn{Logger: opts.Logger, Machine: machine}
	srv, err := weir.New(opts)
	if err == nil {
		s.latest.Store(srv)
		err = srv.Start()
	}
	if err != nil {
		s.t.Fatalf("weirtest: start server %s: %v", s.Name(), err)
	}
	if s.url == "" {
		s.url = srv.ClientURL()
	}
	if client, ok := srv.Addrs().Client.(*net.TCPAddr); ok {
		s.opts.Port = client.Port // in place of -1
	}
}

func (s *Server) awaitReady() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), basetest.Patience)
	defer cancel()
	if err := s.Weir().Ready(ctx); err != nil {
		s.t.Fatalf("weirtest: server %s is not ready: %v", s.Name(), err)
	}
}

func (s *Server) isRunning() bool {
	srv := s.Weir()
	return srv != nil && !base.IsClosed(srv.Done())
}

// Stop shuts the server down, as SIGTERM does: it transfers its leaderships and disconnects its
// clients. It does nothing if the server is stopped.
func (s *Server) Stop() {
	if srv := s.Weir(); srv != nil {
		srv.Shutdown()
	}
}

// Name is the server's name: n1, or in a cluster n1, n2 and so on.
func (s *Server) Name() string { return s.opts.ServerName }

// ClientURL is where clients connect, also after the server was stopped and started again.
func (s *Server) ClientURL() string { return s.url }

// Weir returns the [weir.Server] of the latest start, for access to its other methods. Each start
// creates a new weir.Server.
func (s *Server) Weir() *weir.Server { return s.latest.Load() }

// Connect returns a client of this server, which is closed at the end of the test. It reconnects
// quickly and without end. The options are applied last.
func (s *Server) Connect(options ...nats.Option) *nats.Conn {
	s.t.Helper()
	if s.opts.DontListen {
		options = append([]nats.Option{nats.InProcessServer(inProcess{s})}, options...)
	}
	return connect(s.t, s.url, options)
}

// inProcess connects a client to the server of the last start.
type inProcess struct{ server *Server }

func (p inProcess) InProcessConn() (net.Conn, error) { return p.server.Weir().InProcessConn() }

// reconnectWait is the pause of a client that has tried all servers.
const reconnectWait = 50 * time.Millisecond

func connect(t testing.TB, url string, options []nats.Option) *nats.Conn {
	t.Helper()
	patient := []nats.Option{nats.MaxReconnects(-1), nats.ReconnectWait(reconnectWait), nats.ReconnectJitter(0, 0)}
	nc, err := virtualtest.Connect(t, url, append(patient, options...)...)
	if err != nil {
		t.Fatalf("weirtest: connect to %s: %v", url, err)
	}
	return nc
}
