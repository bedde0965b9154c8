package weir_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"weir"
	"weir/internal/base"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
)

// embedded is a server on the network of a test in virtual time.
type embedded struct {
	*weir.Server
	t   *testing.T
	log *record
	// listened are the addresses that the server has listened on.
	listened *[]string
}

// build makes a server, which is shut down at the end of the test.
func build(t *testing.T, opts weir.Options) (*embedded, error) {
	e := &embedded{t: t, log: new(record), listened: new([]string)}
	host := virtualtest.Network(t).NewHost("server", virtual.Loopback)
	opts.Logger = server.LoggerOn{Logger: e.log, Machine: server.Machine{Network: watchedNetwork{host, e.listened}}}
	var err error
	e.Server, err = weir.New(opts)
	if err == nil {
		t.Cleanup(e.Shutdown)
	}
	return e, err
}

// start is build and Start.
func start(t *testing.T, opts weir.Options) *embedded {
	t.Helper()
	e, err := build(t, opts)
	if err == nil {
		err = e.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func (e *embedded) ready() *embedded {
	e.t.Helper()
	if err := e.Ready(e.t.Context()); err != nil {
		e.t.Fatal(err)
	}
	return e
}

func (e *embedded) inProcess(opts ...nats.Option) *nats.Conn {
	e.t.Helper()
	nc, err := virtualtest.Connect(e.t, "", append(opts, nats.InProcessServer(e), nats.NoReconnect())...)
	if err != nil {
		e.t.Fatal(err)
	}
	return nc
}

func (e *embedded) dial(opts ...nats.Option) (*nats.Conn, error) {
	return virtualtest.Connect(e.t, e.ClientURL(), append(opts, nats.NoReconnect())...)
}

type watchedNetwork struct {
	base.Network
	listened *[]string
}

func (n watchedNetwork) Listen(address string) (net.Listener, error) {
	*n.listened = append(*n.listened, address)
	return n.Network.Listen(address)
}

// record is a Logger that keeps all lines.
type record struct {
	mu    sync.Mutex
	lines []string
}

func (r *record) add(level, format string, args []any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, level+" "+fmt.Sprintf(format, args...))
}

// with returns the lines that have a text in them.
func (r *record) with(text string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.lines), func(line string) bool { return !strings.Contains(line, text) })
}

func (r *record) Noticef(format string, args ...any) { r.add("INF", format, args) }
func (r *record) Warnf(format string, args ...any)   { r.add("WRN", format, args) }
func (r *record) Errorf(format string, args ...any)  { r.add("ERR", format, args) }
func (r *record) Debugf(format string, args ...any)  { r.add("DBG", format, args) }
func (r *record) Tracef(format string, args ...any)  { r.add("TRC", format, args) }

// configFile is the path of a configuration file.
type configFile string

func newConfigFile(t *testing.T, text string) configFile {
	f := configFile(filepath.Join(t.TempDir(), "weir.conf"))
	f.write(t, text)
	return f
}

func (f configFile) write(t *testing.T, text string) {
	t.Helper()
	if err := os.WriteFile(string(f), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// wantError fails the test unless err has a text in it.
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, not %q", err, text)
	}
}
