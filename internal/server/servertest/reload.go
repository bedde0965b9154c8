package servertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/server"
)

// Reloaded is a server with a configuration file, which a test changes.
type Reloaded struct {
	*server.Server
	T    *testing.T
	path string
	Log  *LogLines
	// UpdateErr is the error that Process.Update returns during a reload.
	UpdateErr error
}

// LogLines is a logger that keeps what the server logs, each line with its level.
type LogLines struct {
	base.NopLogger
	Mu    sync.Mutex
	Lines []string
}

// Add adds a line.
func (l *LogLines) Add(level, format string, args []any) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.Lines = append(l.Lines, level+" "+fmt.Sprintf(format, args...))
}

func (l *LogLines) Noticef(format string, args ...any) { l.Add("INF", format, args) }

func (l *LogLines) Warnf(format string, args ...any) { l.Add("WRN", format, args) }

func (l *LogLines) Errorf(format string, args ...any) { l.Add("ERR", format, args) }

// Has reports whether a line has the text.
func (l *LogLines) Has(text string) bool { return l.Count(text) > 0 }

// HasLevel reports whether a line has one of the levels, such as ERR. Has would also find those
// letters in a random id.
func (l *LogLines) HasLevel(levels ...string) bool {
	all := "\n" + l.All()
	return slices.ContainsFunc(levels, func(level string) bool { return strings.Contains(all, "\n"+level+" ") })
}

// Count is how often the text was logged.
func (l *LogLines) Count(text string) int { return strings.Count(l.All(), text) }

// All is what was logged, line by line.
func (l *LogLines) All() string {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	return strings.Join(l.Lines, "\n")
}

// StartReloaded starts a server whose configuration file has this text.
func StartReloaded(t *testing.T, text string, flags ...config.Override) *Reloaded {
	t.Helper()
	r := LaunchReloaded(t, text, flags...)
	if err := r.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	return r
}

// LaunchReloaded is StartReloaded, but does not wait until the server can do all of its work.
func LaunchReloaded(t *testing.T, text string, flags ...config.Override) *Reloaded {
	t.Helper()
	r := &Reloaded{T: t, path: filepath.Join(t.TempDir(), "weir.conf"), Log: &LogLines{}}
	flags = slices.Insert(flags, 0, func(c *config.Config) { c.JetStream.InMemory = true })
	load := func() (*config.Config, error) { return config.Load(r.path, flags...) }
	r.Write(text)
	cfg, err := load()
	if err != nil {
		t.Fatal(err)
	}
	r.Server, err = server.New(cfg, r.Log, Machine(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Shutdown)
	r.ReloadWith(server.Process{Load: load, Update: func(*config.Config) error { return r.UpdateErr }})
	if err := r.Start(); err != nil {
		t.Fatal(err)
	}
	return r
}

// Write changes the file. The server reads it when it is reloaded.
func (r *Reloaded) Write(text string) {
	r.T.Helper()
	if err := os.WriteFile(r.path, []byte("listen: \"127.0.0.1:-1\"\n"+text), 0o600); err != nil {
		r.T.Fatal(err)
	}
}

// Change reloads the server with a new file. It returns the text of the error, or the empty string
// if the file was applied.
func (r *Reloaded) Change(text string) string {
	r.T.Helper()
	r.Write(text)
	if err := r.Reload(); err != nil {
		return err.Error()
	}
	return ""
}

// MustChange is Change for a file that the server has to apply.
func (r *Reloaded) MustChange(text string) {
	r.T.Helper()
	if err := r.Change(text); err != "" {
		r.T.Fatal(err)
	}
}

// User connects a user whose password is pw. The client does not reconnect.
func (r *Reloaded) User(name string) *nats.Conn {
	r.T.Helper()
	return dial(r.T, r.Server, nats.UserInfo(name, "pw"), nats.NoReconnect())
}

// Flushed reports whether a client is still connected.
func Flushed(nc *nats.Conn) bool { return nc.Flush() == nil }

// Request publishes a request and returns the answer or the error.
func Request(nc *nats.Conn, subject string) string {
	m, err := nc.Request(subject, nil, basetest.Patience)
	if err != nil {
		return err.Error()
	}
	return string(m.Data)
}

// ServeText answers requests with a text.
func ServeText(t *testing.T, nc *nats.Conn, subject, text string) {
	t.Helper()
	_, err := nc.Subscribe(subject, func(m *nats.Msg) { m.Respond([]byte(text)) })
	if err = errors.Join(err, nc.Flush()); err != nil {
		t.Fatal(err)
	}
}
