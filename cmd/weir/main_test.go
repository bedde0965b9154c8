package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/base/splittest"
	"weir/internal/config"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/wire"
	"weir/internal/server"
)

func TestMain(m *testing.M) {
	splittest.Split()
	// No context or variable of the developer may choose the servers.
	os.Setenv("XDG_CONFIG_HOME", "no such directory")
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "NATS_") {
			os.Unsetenv(name)
		}
	}
	basetest.RunWithBallast(m)
}

// fakeServer records the calls of its methods.
type fakeServer struct {
	cfg      *config.Config
	startErr error
	events   *journal
	ldmEnds  chan struct{}
	process  server.Process
}

type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) add(text string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, text)
}

func (j *journal) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.Join(j.lines, " ")
}

func (s *fakeServer) Start() error {
	s.events.add("start")
	return s.startErr
}
func (s *fakeServer) Ready(context.Context) error { return nil }
func (s *fakeServer) LameDuck(ctx context.Context) {
	s.events.add("ldm")
	select {
	case <-ctx.Done():
	case <-s.ldmEnds:
	}
}
func (s *fakeServer) Shutdown()         { s.events.add("shutdown") }
func (s *fakeServer) ClientURL() string { return "nats://127.0.0.1:4222" }
func (s *fakeServer) Addrs() (client, monitor, cluster net.Addr) {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 4222}, nil, nil
}
func (s *fakeServer) WebSocketAddr() net.Addr { return nil }
func (s *fakeServer) Done() <-chan struct{}   { return nil }

func (s *fakeServer) ReloadWith(p server.Process) { s.process = p }
func (s *fakeServer) Reload() error {
	cfg, err := s.process.Load()
	if err == nil {
		err = s.process.Update(cfg)
	}
	s.events.add(fmt.Sprintf("reload(%v)", err))
	return err
}

// harness runs the program with a fake server.
type harness struct {
	env            environment
	signals        chan os.Signal
	stdout, stderr bytes.Buffer
	events         journal
	startErr       error
	ldmEnds        chan struct{}

	mu      sync.Mutex
	configs []*config.Config
}

func newHarness() *harness {
	h := &harness{signals: make(chan os.Signal, 8), ldmEnds: make(chan struct{})}
	h.env = environment{stdout: &h.stdout, stderr: &h.stderr, signals: h.signals, ready: reportReady}
	h.env.network = virtual.NewNetwork().NewHost("here", virtual.Loopback)
	h.env.newServer = func(cfg *config.Config, _ base.Logger) (instance, error) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.configs = append(h.configs, cfg)
		return &fakeServer{cfg: cfg, startErr: h.startErr, events: &h.events, ldmEnds: h.ldmEnds}, nil
	}
	return h
}

func writeConf(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "w.conf")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestFlagsReplaceLoginOfFile: a flag takes the place of the single user or token of the file.
// Users of a list stay.
func TestFlagsReplaceLoginOfFile(t *testing.T) {
	for _, file := range []string{
		"port: 4222", "authorization { user: file, password: file }", "authorization { token: file }", "authorization { users: [ {user: listed, password: pw} ] }",
	} {
		for _, c := range []struct {
			args []string
			want string // name, password and token
		}{
			{[]string{"--user", "flag", "--pass", "pw"}, "flag pw "},
			{[]string{"--pass", "pw", "--user", "flag"}, "flag pw "},
			{[]string{"--auth", "flag"}, "  flag"},
		} {
			h := newHarness()
			h.signals <- syscall.SIGTERM
			if rc := h.env.run(append([]string{"-c", writeConf(t, file)}, c.args...)); rc != 0 {
				t.Errorf("%v with %q: status %d: %s", c.args, file, rc, h.stderr.String())
				continue
			}
			a := h.configs[0].Authorization
			if got := a.Username + " " + a.Password + " " + a.Token; got != c.want {
				t.Errorf("%v with %q: %q", c.args, file, got)
			}
			if strings.Contains(file, "listed") != (len(a.Users) == 1) {
				t.Errorf("%v with %q: %d users", c.args, file, len(a.Users))
			}
		}
	}
}

func TestFlagsWinOverFile(t *testing.T) {
	path := writeConf(t, "port: 1111\nhost: h\nserver_name: file\ncluster { name: c, port: 7 }")
	h := newHarness()
	h.signals <- syscall.SIGTERM
	args := []string{"-c", path, "-p", "-1", "-n", "flag", "-DV", "-js", "-sd", "/d", "-m=0", "--logtime=false",
		"--cluster", "nats://u:p@x:-1", "--routes", "nats://a:1,nats://b:2"}
	if rc := h.env.run(args); rc != 0 {
		t.Fatalf("status %d: %s", rc, h.stderr.String())
	}
	c := h.configs[0]
	if c.Port != -1 || c.Host != "h" || c.ServerName != "flag" || !c.Log.Debug || !c.Log.Trace || c.Log.Time {
		t.Errorf("got %+v", c)
	}
	if !c.JetStream.Enabled || c.JetStream.StoreDir != "/d" || c.Cluster.Name != "c" {
		t.Errorf("got %+v", c)
	}
	if c.Cluster.Port != -1 || c.Cluster.Host != "x" || c.Cluster.Authorization.Password != "p" || len(c.Cluster.Routes) != 2 {
		t.Errorf("cluster: %+v", c.Cluster)
	}
	if got := h.events.String(); got != "start shutdown" {
		t.Errorf("events: %s", got)
	}
}

func TestFaultsEndWithStatusOne(t *testing.T) {
	bad := writeConf(t, "port: x\nzork: 1")
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"-c", bad}, bad + ":2: unknown key \"zork\""},
		{[]string{"serve", "-t", "-c", bad}, bad + ":1: key \"port\""},
		{[]string{"-c", bad + "x"}, syscall.ENOENT.Error()},
		{[]string{"-t", "-c", writeConf(t, `authorization { token: "" }`)}, `key "token" must not be empty`},
		{[]string{"--auth", ""}, "-auth: must not be empty"},
		{[]string{"--user", "app", "--pass", ""}, "-pass: must not be empty"},
		{[]string{"--user", ""}, "-user: must not be empty"},
		{[]string{"--cluster", "nats://:@x:6222"}, "has an empty user"},
		{[]string{"-t"}, "-t needs a configuration file"},
		{[]string{"--profile"}, "flag needs an argument: -profile"},
		{[]string{"--tls"}, "TLS Server certificate must be present and valid"},
		{[]string{"--tlscert", "x"}, "TLS Server private key must be present and valid"},
		{[]string{"--tlscert", "x", "--tlskey", "y"}, "open x: " + syscall.ENOENT.Error()},
		{[]string{"-ms", "8443"}, "TLS cert and key required for HTTPS"},
		{[]string{"-zzz"}, "-zzz"},
		{[]string{"-p", "x"}, "must be an integer from -1 to 65535"},
		{[]string{"--routes", "http://x"}, "routes need a cluster listener"},
		{[]string{"--routes", "nats://x:1"}, "routes need a cluster listener"},
		{[]string{"--cluster", "x"}, "is no URL"},
		{[]string{"frobnicate"}, "unknown command"},
		{[]string{"-c", bad, "stray"}, "unexpected argument"},
		{[]string{"--signal", "dance=1"}, "unknown signal command"},
		{[]string{"--signal", "ldm=/absent"}, "pid file"},
		{[]string{"dev", "--nodes", "0"}, "--nodes"},
		{[]string{"dev", "--zork"}, "zork"},
	} {
		h := newHarness()
		if rc := h.env.run(c.args); rc != 1 {
			t.Errorf("%v: status %d", c.args, rc)
		}
		if !strings.Contains(h.stderr.String(), c.want) {
			t.Errorf("%v: got %q, want %q", c.args, h.stderr.String(), c.want)
		}
	}
}

func TestCheckSaysThatTheServerStaysOnLoopback(t *testing.T) {
	file := writeConf(t, "server_name: a")
	for flag, want := range map[string]bool{"-D": true, "-p=4222": false, "-a=0.0.0.0": false, "-auth=t": false} {
		h := newHarness()
		rc := h.env.run([]string{"-t", "-c", file, flag})
		if said := strings.Contains(h.stderr.String(), "Only this machine can connect"); rc != 0 || said != want {
			t.Errorf("%s: status %d: %s", flag, rc, h.stderr.String())
		}
	}
}

func TestFlagErrorsHideSecrets(t *testing.T) {
	for _, args := range [][]string{
		{"--cluster", "nats://a:hush@b:99999"},
		{"--cluster_listen", "a:hush@b"},
		{"--routes", "nats://a:1,http://a:hush@b:1"},
		{"--pass", "hu", "hush"},
		{"--auth", "hu", "hush"},
	} {
		h := newHarness()
		if rc := h.env.run(args); rc != 1 || strings.Contains(h.stderr.String(), "hush") {
			t.Errorf("%v: status %d, %s", args, rc, h.stderr.String())
		}
	}
}

func TestInformation(t *testing.T) {
	good := writeConf(t, "port: 4222")
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"-v"}, "weir: v" + base.Version},
		{[]string{"version"}, "weir: v" + base.Version},
		{[]string{"-h"}, "Usage:"},
		{[]string{"--help"}, "Usage:"},
		{[]string{"help"}, "Usage:"},
		{[]string{"dev", "-h"}, "--nodes"},
		{[]string{"-t", "-c", good}, "weir: configuration file " + good + " is valid (sha256:"},
		{[]string{"nats-server", "-t", "-c", good}, "weir: configuration file " + good + " is valid (sha256:"},
	} {
		h := newHarness()
		if rc := h.env.run(c.args); rc != 0 {
			t.Errorf("%v: status %d", c.args, rc)
		}
		if out := h.stdout.String() + h.stderr.String(); !strings.Contains(out, c.want) {
			t.Errorf("%v: got %q, want %q", c.args, out, c.want)
		}
	}
}

func TestThroughALinkItAnswersLikeNatsServer(t *testing.T) {
	good := writeConf(t, "port: 4222")
	for _, c := range []struct{ option, want string }{
		{"-v", "nats-server: v" + wire.ServerVersion + "\n"},
		{"-t", "nats-server: configuration file " + good + " is valid (sha256:"},
		{"-x", "nats-server: "},
	} {
		h := newHarness()
		h.env.program = "/usr/local/bin/nats-server"
		h.env.run([]string{"-c", good, c.option})
		if out := h.stdout.String() + h.stderr.String(); !strings.HasPrefix(out, c.want) {
			t.Errorf("%s: got %q, want %q", c.option, out, c.want)
		}
	}
}

func TestOnlyServersRunForLong(t *testing.T) {
	for _, c := range []struct {
		args string
		want bool
	}{
		{"", true}, {"-p 4222 -js", true}, {"serve", true}, {"dev --nodes 1", true},
		{"-v", false}, {"serve --version", false}, {"version", false}, {"-h", false}, {"-t -c x", false},
		{"--signal reload", false}, {"--help_tls", false}, {"--no-such-flag", false}, {"dev -h", false}, {"scrub x", false},
	} {
		if got := runsServer(strings.Fields(c.args)); got != c.want {
			t.Errorf("%q: %v", c.args, got)
		}
	}
}

func TestStartFails(t *testing.T) {
	h := newHarness()
	h.startErr = errors.New("address in use")
	if rc := h.env.run(nil); rc != 1 || !strings.Contains(h.stderr.String(), "weir: address in use") {
		t.Errorf("status %d: %s", rc, h.stderr.String())
	}
}

func TestSignals(t *testing.T) {
	h := newHarness()
	h.signals <- syscall.SIGHUP
	h.signals <- reopenSignal
	h.signals <- syscall.SIGINT
	if rc := h.env.run(nil); rc != 0 {
		t.Errorf("status %d", rc)
	}
	for _, want := range []string{`Trapped "hangup" signal`, "File log re-opened"} {
		if !strings.Contains(h.stderr.String(), want) {
			t.Errorf("no %q in %s", want, h.stderr.String())
		}
	}
	if got := h.events.String(); got != "start reload(<nil>) shutdown" {
		t.Errorf("events: %s", got)
	}
}

func TestLameDuckEndsByItself(t *testing.T) {
	h := newHarness()
	h.signals <- lameDuckSignal
	h.signals <- syscall.SIGTERM // ignored now
	close(h.ldmEnds)
	if rc := h.env.run(nil); rc != 0 {
		t.Errorf("status %d", rc)
	}
	if got := h.events.String(); got != "start ldm shutdown" {
		t.Errorf("events: %s", got)
	}
}

func TestInterruptEndsLameDuck(t *testing.T) {
	h := newHarness()
	h.signals <- lameDuckSignal
	h.signals <- syscall.SIGINT
	if rc := h.env.run(nil); rc != 0 {
		t.Errorf("status %d", rc)
	}
	if got := h.events.String(); got != "start ldm shutdown" {
		t.Errorf("events: %s", got)
	}
}

func TestPIDAndPortsFiles(t *testing.T) {
	dir := t.TempDir()
	h := newHarness()
	h.signals <- syscall.SIGTERM
	if rc := h.env.run([]string{"-P", dir + "/pid", "--ports_file_dir", dir}); rc != 0 {
		t.Errorf("status %d: %s", rc, h.stderr.String())
	}
	text, err := os.ReadFile(dir + "/pid")
	if err != nil || string(text) != strconv.Itoa(os.Getpid()) {
		t.Errorf("pid file: %q, %v", text, err)
	}
	if left, _ := filepath.Glob(dir + "/*.ports"); len(left) != 0 {
		t.Errorf("ports file stays: %v", left)
	}
}

func TestReadyIsReported(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "notify")
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Skip(err)
	}
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	h := newHarness()
	h.signals <- syscall.SIGTERM
	if rc := h.env.run([]string{"-p", "4222"}); rc != 0 {
		t.Fatalf("status %d: %s", rc, h.stderr.String())
	}
	said := make([]byte, 100)
	n, err := systemd.Read(said)
	if err != nil || string(said[:n]) != "READY=1" {
		t.Errorf("%q %v", said[:n], err)
	}
}

func TestDev(t *testing.T) {
	dir := t.TempDir()
	h := newHarness()
	h.signals <- syscall.SIGHUP // is ignored
	h.signals <- syscall.SIGINT
	if rc := h.env.run([]string{"dev", "--data", dir}); rc != 0 {
		t.Fatalf("status %d: %s", rc, h.stderr.String())
	}
	if len(h.configs) != 3 {
		t.Fatalf("%d nodes", len(h.configs))
	}
	ports := map[int]bool{}
	for i, c := range h.configs {
		if c.Port != 4222+i || c.HTTPPort != 8222+i || c.JetStream.StoreDir != filepath.Join(dir, c.ServerName) {
			t.Errorf("node %d: %+v", i, c)
		}
		ports[c.Cluster.Port] = true
		if len(c.Cluster.Routes) != 3 {
			t.Errorf("node %d has routes %v", i, c.Cluster.Routes)
		}
	}
	if len(ports) != 3 {
		t.Errorf("cluster ports %v", ports)
	}
	if got := h.events.String(); got != "start start start shutdown shutdown shutdown" {
		t.Errorf("events: %s", got)
	}
}

// TestDevNamesFreePorts checks that weir dev suggests other ports if one of its ports is in use.
func TestDevNamesFreePorts(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	h := newHarness()
	_, h.startErr = net.Listen("tcp", other.Addr().String())
	port := other.Addr().(*net.TCPAddr).Port
	rc := h.env.run([]string{"dev", "--memory", "--nodes", "1", "--port", strconv.Itoa(port)})
	if want := fmt.Sprintf("weir: port %d is taken. Try weir dev --port ", port); rc != 1 || !strings.HasPrefix(h.stderr.String(), want) {
		t.Errorf("status %d: %s", rc, h.stderr.String())
	}
}

// The other server does not keep weir dev from listening, as on macOS.
func TestDevNoticesAServerBesideIt(t *testing.T) {
	for _, address := range []string{"0.0.0.0:24222", "[::1]:24222"} {
		virtualtest.Case(t, address, func(t *testing.T) {
			h := newHarness()
			if _, err := h.env.network.Listen(address); err != nil {
				t.Fatal(err)
			}
			h.signals <- os.Interrupt
			rc := h.env.run([]string{"dev", "--memory", "--nodes", "1", "--port", "24222"})
			if rc != 1 || !strings.HasPrefix(h.stderr.String(), "weir: port 24222 is taken. Try weir dev --port ") {
				t.Errorf("status %d: %s", rc, h.stderr.String())
			}
		})
	}
}

func TestDevSingleNodeInMemory(t *testing.T) {
	f, err := parseDevFlags([]string{"--nodes", "1", "--memory", "--port", "5000"})
	if err != nil {
		t.Fatal(err)
	}
	configs, err := f.configs()
	if err != nil {
		t.Fatal(err)
	}
	if len(configs) != 1 || configs[0].Cluster.Enabled() || !configs[0].JetStream.InMemory {
		t.Errorf("got %+v", configs[0])
	}
	if on := configs[0].Console.Enabled; on == nil || !*on {
		t.Error("the console wants a password")
	}
	var banner bytes.Buffer
	f.printBanner(&banner, configs)
	for _, want := range []string{"nats://127.0.0.1:5000", "--replicas 1", "lost when this stops", "nats -s nats://127.0.0.1:5000 pub", fmt.Sprintf("127.0.0.1:%d/console/", f.http)} {
		if !strings.Contains(banner.String(), want) {
			t.Errorf("no %q in\n%s", want, banner.String())
		}
	}
}

func TestWillItReload(t *testing.T) {
	running := writeConf(t, "port: 4222")
	for text, want := range map[string]struct {
		status int
		says   string
	}{
		"port: 4222, debug: true": {0, "weir: configuration file %s can be reloaded"},
		"port: 4223":              {3, "weir: config reload not supported for port: old=4222, new=4223"},
		"port: {":                 {1, "weir: %s:1"},
	} {
		h, next := newHarness(), writeConf(t, text)
		status := h.env.run([]string{"-t", "-c", running, "--test_reload", next})
		if says := strings.ReplaceAll(want.says, "%s", next); status != want.status || !strings.Contains(h.stderr.String(), says) {
			t.Errorf("%s: status %d, %s\nwant %d, %s", text, status, h.stderr.String(), want.status, says)
		}
	}
	h := newHarness()
	if status := h.env.run([]string{"-c", running, "--test_reload", running}); status != 1 || !strings.Contains(h.stderr.String(), "--test_reload can only be used together with -t") {
		t.Errorf("without -t: status %d, %s", status, h.stderr.String())
	}
}
