package jobs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestApplicationOfTheManual builds both programs of the manual outside of the checkout, and runs
// each twice, as after a deploy. The server has no configuration for them.
func TestApplicationOfTheManual(t *testing.T) {
	source := read("docs/examples/app.ts")
	if lines := strings.Count(source, "\n"); lines > 25 || block(t, "application.md", "import {") != source {
		t.Errorf("app.ts has %d lines, or the page shows another program", lines)
	}
	if !strings.Contains(read("docs/examples/app.go"), block(t, "application.md", "const (")) {
		t.Error("the page shows another program than app.go")
	}
	for _, lang := range languages {
		t.Run(lang.name, func(t *testing.T) {
			t.Parallel()
			command := []string{"node", filepath.Join(built, "app.js")}
			if lang.name == golang.name {
				command = []string{buildFromGit(t)}
			}
			s := newBareScene(t, lang, procs.Spec{Nodes: 1})
			const nightly = "queue.shop.later.default.nightly"
			runApplication(s, command, 1)
			first := s.last("QUEUE_shop", nightly)
			s.equal("the nightly job", first.Header.Get("Nats-Schedule"), "0 0 4 * * *")
			s.equal("its zone", first.Header.Get("Nats-Schedule-Time-Zone"), "Europe/Berlin")
			runApplication(s, command, 2)
			s.equal("the schedule's sequence", s.last("QUEUE_shop", nightly).Sequence, first.Sequence)
		})
	}
}

// TestShopWithALogin runs both programs of the path in TypeScript, with the variables of
// clustering.md. conformance/manual runs those in Go.
func TestShopWithALogin(t *testing.T) {
	t.Parallel()
	s := newBareScene(t, typeScript, procs.Spec{Nodes: 1, Extra: "authorization { user: admin, password: secret }"})
	orders := trial.Must(s.js.CreateStream(s.ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}))
	trial.Must(orders.CreateConsumer(s.ctx, jetstream.ConsumerConfig{Durable: "billing"}))
	login := []string{"NATS_USER=admin", "NATS_PASSWORD=secret"}
	app := s.startExample([]string{"node", filepath.Join(built, "app.js")}, login...)
	app.awaitOutput("invoice: ")
	s.startExample([]string{"node", filepath.Join(built, "billing.js")}, login...)
	trial.Must(s.js.Publish(s.ctx, "orders.eu", []byte("one pallet")))
	app.awaitOutput("made the invoice for order 1\n")
}

// TestApplicationOfTheReadme runs the program that newTypeScript takes from the README.
func TestApplicationOfTheReadme(t *testing.T) {
	t.Parallel()
	s := newBareScene(t, typeScript, procs.Spec{Nodes: 1})
	source := string(trial.Must(os.ReadFile(filepath.Join(built, "readme.js"))))
	source = strings.Replace(source, "connect()", "connect({ servers: process.env.NATS_URL })", 1)
	program := filepath.Join(built, "readme-with-port.js")
	if err := os.WriteFile(program, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	s.startExample([]string{"node", program}).awaitOutput("Hello, Ada!")
}

// runApplication runs the program for the nth time.
func runApplication(s *scene, command []string, n uint64) {
	app := s.startExample(command)
	app.awaitOutput("invoice: ")
	target := s.last("QUEUE_shop", "queue.shop.later.default.nightly").Header.Get("Nats-Schedule-Target")
	trial.Must(s.js.Publish(s.ctx, target, []byte("null"))) // as at night
	s.awaitCount("QUEUE_shop", 1+n)                         // the schedule and the delayed e-mails
	app.terminate()
	s.contains(strings.ToLower(app.output()), "sent to ada@example.com", "cleaned up", "total:", "42")
}

// newBareScene starts servers without a queue, after it has built the programs of a language.
func newBareScene(t *testing.T, lang language, spec procs.Spec) *scene {
	lang.driver(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	spec.Bin = trial.Weir
	s := &scene{T: t, ctx: ctx, lang: lang, cluster: procs.Run(ctx, t, spec)}
	s.nc, s.js = trial.Connect(t, s.cluster.URLs(), nats.UserInfo("admin", "secret"))
	return s
}

// example is a running program of the manual.
type example struct {
	*scene
	cmd  *exec.Cmd
	wait func() error

	mu  sync.Mutex
	out strings.Builder
}

func (s *scene) startExample(command []string, env ...string) *example {
	e := &example{scene: s, cmd: exec.CommandContext(s.ctx, command[0], command[1:]...)}
	e.cmd.Env = append(append(os.Environ(), "NATS_URL="+s.cluster.URLs()), env...)
	e.cmd.Stdout, e.cmd.Stderr, e.wait = e, s.Output(), sync.OnceValue(e.cmd.Wait)
	if err := e.cmd.Start(); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { e.wait() }) // the end of the context has killed it
	return e
}

func (e *example) Write(text []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.out.Write(text)
}

func (e *example) output() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.out.String()
}

func (e *example) awaitOutput(text string) {
	e.Helper()
	e.eventually("the program prints "+text, func(context.Context) error {
		if out := e.output(); !strings.Contains(out, text) {
			return fmt.Errorf("it has printed %q", out)
		}
		return nil
	})
}

// terminate stops the program as a deploy does.
func (e *example) terminate() {
	e.Helper()
	e.equal("the signal", e.cmd.Process.Signal(syscall.SIGTERM), nil)
	e.equal("the end", e.wait(), nil)
}

// buildFromGit follows the page's commands, with a local repository in place of the team's. The
// other modules come from the module cache, and -mod=mod stands for go mod tidy.
func buildFromGit(t *testing.T) string {
	trial.Need(t, func() (string, error) { return exec.LookPath("git") })
	dir, host := t.TempDir(), t.TempDir()
	err := shell(t.Context(), dir, `
		git init -q --bare -b main "$HOST/weir.git"
		(export GIT_DIR="$HOST/weir.git" GIT_WORK_TREE="$CHECKOUT"
		cd "$CHECKOUT" && git add go.mod LICENSE jobs && git -c user.name=test -c user.email=test@example.com commit -qm all)
		go -C "$CHECKOUT/jobs" mod download && go -C "$CHECKOUT/jobs" mod graph
		export GOPROXY="file://$(go env GOMODCACHE)/cache/download" GOMODCACHE="$HOST/modules"
		export GOSUMDB=off GOWORK=off GOFLAGS="-mod=mod -modcacherw -buildvcs=false -trimpath"
		for name in app business; do sed '/^..go:build/d' "$CHECKOUT/docs/examples/$name.go" > $name.go; done
		`+strings.Replace(block(t, "application.md", "go mod init"), "go mod tidy\n", "", 1)+`
		go mod download weir/jobs && go build -o program .`,
		"HOST="+host, "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://"+host+"/.insteadOf", "GIT_CONFIG_VALUE_0=https://git.example.com/team/")
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "program")
}
