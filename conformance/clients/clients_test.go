package clients

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// partTime bounds one part of a client on one server.
const partTime = 10 * time.Minute

// missingTools is the status of a program that cannot run here.
const missingTools = 77

// site holds the servers that a part runs against.
type site struct {
	urls    string
	env     []string
	cluster *procs.Cluster
}

// sites are the kinds of servers that most parts run against.
var sites = map[string]func(context.Context, *testing.T, string) site{
	"one":       func(ctx context.Context, t *testing.T, bin string) site { return startSite(ctx, t, bin, 1) },
	"three":     func(ctx context.Context, t *testing.T, bin string) site { return startSite(ctx, t, bin, 3) },
	"websocket": startWeb,
	"mqtt":      startMQTT,
	"logins":    startLogins,
	"callout":   startCallout,
	"failover":  func(ctx context.Context, t *testing.T, bin string) site { return startSite(ctx, t, bin, 3) },
}

// sitesOf returns the names of the sites that a part runs against.
func sitesOf(part string) []string {
	switch part {
	case "logins", "callout", "failover", "websocket", "mqtt":
		return []string{part}
	case "objects", "large":
		return []string{"one", "three", "websocket"}
	}
	return []string{"one", "three"}
}

func TestClients(t *testing.T) {
	programs, err := filepath.Glob("*/run")
	if err != nil {
		t.Fatal(err)
	}
	for _, program := range programs {
		t.Run(filepath.Dir(program), func(t *testing.T) {
			parts, err := exec.Command("./"+program, "parts").Output()
			skipWithoutTools(t, err)
			for _, part := range strings.Fields(string(parts)) {
				for _, kind := range sitesOf(part) {
					t.Run(part+"/"+kind, func(t *testing.T) {
						t.Parallel()
						compare(t, program, part, kind)
					})
				}
			}
		})
	}
}

func skipWithoutTools(t *testing.T, err error) {
	t.Helper()
	if exit := new(exec.ExitError); errors.As(err, &exit) && exit.ExitCode() == missingTools {
		t.Skipf("the tools of this client are missing: %s", exit.Stderr)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// result holds the output of a client program, and its error.
type result struct {
	lines []string
	err   error
}

// normal returns the lines without the parts that differ from run to run.
func (r result) normal() (lines []string) {
	for _, line := range r.lines {
		lines = append(lines, normal(line))
	}
	return lines
}

// compare runs a part on both servers at the same time, or only on Weir if the part has a file with
// its expected output.
func compare(t *testing.T, program, part, kind string) {
	ctx, cancel := context.WithTimeout(t.Context(), partTime)
	defer cancel()
	begin := func(bin string) <-chan result {
		s, done := sites[kind](ctx, t, bin), make(chan result, 1)
		go func() {
			lines, err := play(ctx, program, part, &s)
			done <- result{lines, err}
		}()
		return done
	}
	programs := servers(t)
	oracle := func() result { return <-begin(programs["nats-server"]) }
	if text, err := os.ReadFile(filepath.Join(filepath.Dir(program), part+".want")); err == nil {
		oracle = func() result { return result{lines: strings.Split(strings.TrimSpace(string(text)), "\n")} }
	}
	weir := begin(programs["weir"])
	want, got := oracle(), <-weir
	skipWithoutTools(t, got.err)
	if want.err != nil { // a new cluster of nats-server may take a healthy peer for offline
		t.Logf("the run on nats-server is repeated: %v", want.err)
		want = oracle()
	}
	skipWithoutTools(t, want.err)
	if len(want.lines) == 0 {
		t.Fatal("no steps were done")
	}
	lines := got.normal()
	wanted := trial.Wanted(t, lines, want.normal(), func() []string { return oracle().normal() })
	for i := range max(len(wanted), len(lines)) {
		if w, g := at(wanted, i), at(lines, i); w != g {
			t.Errorf("%s\nnats-server: %s\n       weir: %s", stepOf(w), from(w, g), from(g, w))
		} else if strings.HasSuffix(g, "the step never ended") {
			t.Errorf("on both servers: %s", g)
		}
	}
	if testing.Verbose() {
		t.Logf("%d steps:\n%s", len(got.lines), strings.Join(got.lines, "\n"))
	}
}

func at(lines []string, i int) string {
	if i < len(lines) {
		return lines[i]
	}
	return "(nothing)"
}

func stepOf(line string) string {
	step, _, _ := strings.Cut(line, ": ")
	return step
}

// from shortens a line by cutting most of the prefix that it shares with other.
func from(line, other string) string {
	same := 0
	for same < min(len(line), len(other)) && line[same] == other[same] {
		same++
	}
	const context = 80
	if same <= context {
		return line
	}
	return "... " + line[same-context:]
}

// play runs a part and returns its output. It performs the requests on lines that begin with
// "please".
func play(ctx context.Context, program, part string, s *site) (lines []string, err error) {
	cmd := exec.CommandContext(ctx, "./"+program, part, s.urls)
	cmd.Env = append(os.Environ(), s.env...)
	cmd.SysProcAttr = procs.ChildAttributes()
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	scanner := bufio.NewScanner(out)
	scanner.Buffer(nil, 1<<20)
	for scanner.Scan() {
		line := scanner.Text()
		wish, asked := strings.CutPrefix(line, "please ")
		if !asked {
			lines = append(lines, line)
			continue
		}
		if err := s.grant(ctx, wish); err != nil {
			return lines, errors.Join(err, cmd.Process.Kill(), cmd.Wait())
		}
		if _, err := io.WriteString(in, "\n"); err != nil {
			return lines, errors.Join(err, cmd.Wait())
		}
	}
	if err := cmd.Wait(); err != nil {
		return lines, fmt.Errorf("%s %s: %w\n%s", program, part, err, complaints.String())
	}
	return lines, scanner.Err()
}

// grant performs a request of a client program, such as "kill n1".
func (s *site) grant(ctx context.Context, wish string) error {
	if wish == "restart all" {
		s.cluster.Kill()
		return s.cluster.Start(ctx)
	}
	what, name, _ := strings.Cut(wish, " ")
	node := s.cluster.Named(name)
	if node == nil {
		return fmt.Errorf("there is no server %q", name)
	}
	switch what {
	case "kill":
		node.Kill()
		return nil
	case "start":
		if err := node.Start(); err != nil {
			return err
		}
		return s.cluster.Ready(ctx)
	case "lame":
		node.LameDuck()
		return nil
	}
	return fmt.Errorf("an unknown wish: %q", wish)
}

func startSite(ctx context.Context, t *testing.T, bin string, nodes int) site {
	t.Helper()
	c := procs.Run(ctx, t, procs.Spec{
		Bin: bin, Nodes: nodes,
		Extra: "websocket { listen: \"127.0.0.1:{mqtt}\", no_tls: true }\nlame_duck_grace_period: 1s\n",
	})
	return site{urls: c.URLs(), env: []string{fmt.Sprint("REPLICAS=", nodes)}, cluster: c}
}

func startWeb(ctx context.Context, t *testing.T, bin string) site {
	t.Helper()
	s := startSite(ctx, t, bin, 1)
	s.urls = fmt.Sprintf("ws://127.0.0.1:%d", s.cluster.Nodes[0].MQTT)
	return s
}

func startMQTT(ctx context.Context, t *testing.T, bin string) site {
	t.Helper()
	c := procs.Run(ctx, t, procs.Spec{Bin: bin, Nodes: 1, Extra: "mqtt { listen: \"127.0.0.1:{mqtt}\" }\n"})
	return site{urls: fmt.Sprintf("mqtt://127.0.0.1:%d", c.Nodes[0].MQTT), cluster: c}
}
