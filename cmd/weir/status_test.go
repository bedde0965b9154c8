package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/problems"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// weirStatus runs weir status, and returns its exit status and its output.
func weirStatus(t *testing.T, args ...string) (int, string) {
	var out bytes.Buffer
	env := &environment{
		stdout: &out, stderr: &out, network: virtualtest.Host(t),
		natsOptions: []nats.Option{nats.SetCustomDialer(virtualtest.StockDialer(t)), nats.SkipHostLookup()},
	}
	return env.run(append([]string{"status"}, args...)), out.String()
}

// oneLine undoes the wrapping of a command's output.
func oneLine(out string) string { return strings.Join(strings.Fields(out), " ") }

func monitorURL(s *server.Server) string {
	_, monitor, _ := s.Addrs()
	return "http://" + monitor.String()
}

// page returns a page of a server's monitoring port.
func page(s *server.Server, path string) string {
	w := httptest.NewRecorder()
	s.Monitor().Handler().ServeHTTP(w, httptest.NewRequest("GET", path, nil))
	return w.Body.String()
}

// titles returns the titles of the groups that weir status --json lists.
func titles(t *testing.T, args ...string) string {
	t.Helper()
	_, out := weirStatus(t, append(args, "--json")...)
	var st problems.Status
	if err := json.Unmarshal([]byte(out), &st); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var list []string
	for _, g := range st.Groups {
		list = append(list, g.Title)
	}
	return strings.Join(list, "; ")
}

func TestStatusOfAClusterThatLosesServers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartClusterWith(t, 3, `http: "127.0.0.1:-1"`)
		_, js := c.Connect(0)
		for _, name := range []string{"A", "B"} {
			if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Replicas: 3}); err != nil {
				t.Fatal(err)
			}
		}
		address := monitorURL(c.Servers[0])
		want := func(list string, status int, texts ...string) {
			t.Helper()
			basetest.Until(t, "the status lists "+list, func() bool { return titles(t, address) == list })
			time.Sleep(20 * time.Second) // no consequence of the fault appears as a problem of its own
			got, out := weirStatus(t, address)
			if got != status || titles(t, address) != list {
				t.Errorf("status %d, want %d:\n%s", got, status, out)
			}
			for _, text := range texts {
				if !strings.Contains(oneLine(out), text) {
					t.Errorf("%q is missing in:\n%s", text, out)
				}
			}
		}
		want("", 0, "OK: nothing needs attention on 3 servers.")
		c.Stop(2)
		want("Server n3 is offline", 0, "WARNING Server n3 is offline (2", "Next: Start it again", "1 warning needs attention.")
		c.Stop(1)
		want("Servers n2 and n3 are offline", 1, "CRITICAL", "Only 1 of 3 servers is online", "UNKNOWN Without a majority")
		c.Start(1)
		c.Start(2)
		want("", 0)
	})
}

func TestStatusWithAContext(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", dir)
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, servertest.MonitoredConfig)
		file := filepath.Join(dir, "nats", "context", "prod.json")
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, fmt.Appendf(nil, `{"url":%q,"user":"sys","password":"pw"}`, s.ClientURL()), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			args   string
			status int
			want   string
		}{
			{"--context prod", 0, "OK: nothing"},
			{"--context prod --user app --password pw", 0, "OK: nothing"},
			{"--context prod --user app --password wrong", 1, "Log in with --user"},
			{"--context test", 1, `has no context "test"`},
			{strings.Replace(s.ClientURL(), "nats:", "http:", 1), 1, "does not speak HTTP"},
			{s.ClientURL(), 1, "For a client port use --server"},
		} {
			if status, out := weirStatus(t, strings.Fields(c.args)...); status != c.status || !strings.Contains(out, c.want) {
				t.Errorf("%s: status %d, %s", c.args, status, out)
			}
		}
	})
}

func TestStatusPrintsNoControlCharacters(t *testing.T) {
	const name = "a\x1b[2J\nb\u202e"
	var out bytes.Buffer
	p := problems.Problem{Kind: problems.KeysBlocked, Severity: problems.Critical, Subject: problems.Subject{Account: name}, Title: name, Cause: name, Action: name, Detail: name}
	printStatus(&out, new(problems.Merge([]problems.Report{{Server: name, Problems: []problems.Problem{p}}}, time.Time{})), false)
	if text := out.String(); strings.ContainsAny(text, "\x1b\u202e") || strings.Contains(text, "\nb") || !strings.Contains(text, `a\x1b[2J`) {
		t.Errorf("%q", text)
	}
}
