package weir_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
)

// A program embeds a server by a text or a file, and reaches it in process as well as
// by its URL.
func TestEmbedded(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), basetest.Patience)
	defer cancel()
	// Tags that must differ between servers concern only clusters.
	config := `listen: "127.0.0.1:-1", jetstream { store_dir: "` + t.TempDir() + `", unique_tag: "az:" }`
	file := filepath.Join(t.TempDir(), "weir.conf")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, opts := range []weir.Options{{Config: config}, {ConfigFile: file, Config: "not: read"}} {
		srv, err := weir.New(opts)
		if err != nil {
			t.Fatal(err)
		}
		if err := srv.Start(); err != nil {
			t.Fatal(err)
		}
		if err := srv.Ready(ctx); err != nil {
			t.Fatal(err)
		}
		inProcess, err := nats.Connect("", nats.InProcessServer(srv), nats.Timeout(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		byURL, err := nats.Connect(srv.ClientURL(), nats.Timeout(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		js, err := jetstream.New(inProcess)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
			t.Fatal(err)
		}
		if _, err := byURL.RequestWithContext(ctx, "s", []byte("hello")); err != nil {
			t.Errorf("publish by URL: %v", err)
		}
		inProcess.Close()
		byURL.Close()
		srv.Shutdown()
		if _, err := srv.InProcessConn(); err == nil {
			t.Error("a server that was shut down takes a connection")
		}
		if ready, again := srv.Ready(ctx), srv.Start(); !errors.Is(ready, weir.ErrClosed) || !errors.Is(again, weir.ErrClosed) {
			t.Errorf("after Shutdown, Ready returns %v and Start %v", ready, again)
		}
	}
}

// lines is a Logger that records its lines.
type lines struct {
	mu   sync.Mutex
	text []string
}

func (l *lines) add(format string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, format)
}

func (l *lines) Noticef(format string, _ ...any)  { l.add(format) }
func (l *lines) Warnf(format string, args ...any) { l.add(fmt.Sprintf(format, args...)) }
func (l *lines) Errorf(format string, _ ...any)   { l.add(format) }
func (l *lines) Debugf(string, ...any)            {}
func (l *lines) Tracef(string, ...any)            {}

// TestRestartOverlap starts a server while the former one still uses the store.
func TestRestartOverlap(t *testing.T) {
	t.Parallel()
	dir, log := t.TempDir(), make(waitLogger)
	start := func(log weir.Logger) *weir.Server {
		srv, err := weir.New(weir.Options{Config: fmt.Sprintf(`listen: "127.0.0.1:-1", jetstream { store_dir: %q }`, dir), Logger: log})
		if err == nil {
			err = srv.Start()
		}
		if err != nil {
			t.Error(err)
		}
		return srv
	}
	former, next := start(nil), make(chan *weir.Server)
	go func() { next <- start(log) }()
	<-log
	former.Shutdown()
	if srv := <-next; srv != nil {
		srv.Shutdown()
	}
}

// TestStoreInUse starts a server while another one keeps using the store.
func TestStoreInUse(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		opts := weir.Options{Config: fmt.Sprintf(`listen: "127.0.0.1:-1", jetstream { store_dir: %q }`, t.TempDir())}
		start(t, opts).ready()
		if _, err := build(t, opts); err == nil || !strings.Contains(err.Error(), "another server uses the store in") || !strings.Contains(err.Error(), "wait until it has exited") {
			t.Errorf("a second server with the same store: %v", err)
		}
	})
}

// TestSharedDefaultDirectory starts servers that have no store_dir, as test suites do.
func TestSharedDefaultDirectory(t *testing.T) {
	home := emptyHome(t)
	virtualtest.Run(t, func(t *testing.T) {
		for want := range 3 {
			start(t, weir.Options{Config: `listen: "127.0.0.1:-1", jetstream: enabled`})
			if stores, err := os.ReadDir(filepath.Join(home, ".local", "state", "weir")); err != nil || len(stores) != want+1 {
				t.Errorf("%d servers have the stores %v, %v", want+1, stores, err)
			}
		}
	})
}

// waitLogger is closed when a server logs that it waits for another server to leave the store.
type waitLogger chan struct{}

func (l waitLogger) Noticef(format string, _ ...any) {
	if strings.Contains(format, "for another server to leave the store") {
		close(l)
	}
}
func (waitLogger) Warnf(string, ...any)  {}
func (waitLogger) Errorf(string, ...any) {}
func (waitLogger) Debugf(string, ...any) {}
func (waitLogger) Tracef(string, ...any) {}

func TestEmbeddedLogger(t *testing.T) {
	log := new(lines)
	srv, err := weir.New(weir.Options{Config: `listen: "127.0.0.1:-1", feature_flags { js_ack_fc_v2: true, later: true }`, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	if err := srv.Start(); err != nil {
		t.Fatal(err)
	}
	srv.Shutdown()
	for _, want := range []string{"Server is ready", `Options.Config:1: key "later" is no feature flag that is known`} {
		if !slices.Contains(log.text, want) {
			t.Errorf("%q is not in the log:\n%s", want, strings.Join(log.text, "\n"))
		}
	}
}

func TestEmbeddedFaults(t *testing.T) {
	for _, c := range []struct {
		opts weir.Options
		want string
	}{
		{weir.Options{Config: "port: 4222\nno_such_key: 1"}, `Options.Config:2: unknown key "no_such_key"`},
		{weir.Options{Config: "accounts { A: {}, A: {} }\nport: x"}, `Options.Config:2: key "port" must be an integer, not a string (x)`},
		{weir.Options{ConfigFile: filepath.Join(t.TempDir(), "none.conf")}, "reading the configuration: "},
	} {
		_, err := weir.New(c.opts)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v, want %s", c.opts, err, c.want)
		}
	}
}
