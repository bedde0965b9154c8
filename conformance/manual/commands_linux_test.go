package manual

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestCommandsOfTheManual types the manual's commands in an empty directory, as a new user would,
// and expects them to work. Each page runs in its own network namespace, so that it can use the
// manual's ports.
func TestCommandsOfTheManual(t *testing.T) {
	nats, err := procs.NatsCLI()
	if err != nil {
		t.Skip(err)
	}
	if text, err := exec.Command("unshare", inOwnNetwork("true")...).CombinedOutput(); err != nil {
		t.Skipf("no network of our own: %v %s", err, text)
	}
	given := readerHas(t)
	for _, w := range walks {
		t.Run(strings.ReplaceAll(w.page+" "+w.section+w.variant+w.library.language, "/", "-"), func(t *testing.T) {
			t.Parallel()
			for _, tool := range w.tools {
				if _, err := exec.LookPath(tool); err != nil {
					t.Skip(err)
				}
			}
			if exec.Command("sh", "-c", w.library.find).Run() != nil {
				t.Skip("a client library is missing: " + w.library.install)
			}
			if len(w.hosts) > 0 {
				if text, err := exec.Command("unshare", inOwnNetwork("ip", "link", "add", "switch", "type", "bridge")...).CombinedOutput(); err != nil {
					t.Skipf("no network of several machines: %v %s", err, text)
				}
			}
			if w.online != nil {
				trial.Command(t.Context(), t, w.online[0], w.online[1:]...)
			}
			dir := t.TempDir()
			for name, target := range map[string]string{"weir": trial.Weir, "nats": nats} {
				if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
					t.Fatal(err)
				}
			}
			script := "exec > said 2>&1\n" + w.script(t, dir)
			for _, want := range w.answers { // background commands may still be running
				script += fmt.Sprintf("until grep -v '^\\$ ' said | grep -qF %q; do sleep 0.05; done\n", want)
			}
			// A page may have to compile the whole server, beside other tests.
			pageContext, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			cmd := exec.CommandContext(pageContext, "unshare", inOwnNetwork("bash", "-c", script)...)
			cmd.Dir = dir
			cmd.Env = append(append(os.Environ(), given...), "HOME="+dir, "XDG_CONFIG_HOME="+filepath.Join(dir, ".config"), "XDG_DATA_HOME=", "PATH="+dir+":"+os.Getenv("PATH"))
			cmd.Env = append(cmd.Env, "TMPDIR="+t.TempDir(), "STATE_DIRECTORY="+t.TempDir()) // for the store of a server without store_dir
			if err := cmd.Run(); err != nil {
				t.Errorf("%v; wanted are %q", err, w.answers)
				logs, _ := filepath.Glob(filepath.Join(dir, "*.log")) // the pattern is well-formed
				for _, name := range append(logs, filepath.Join(dir, "said")) {
					text, _ := os.ReadFile(name) // the file is missing if the script did not start
					t.Logf("%s:\n%s", filepath.Base(name), text[max(0, len(text)-4000):])
				}
			}
		})
	}
}

// TestEveryPageIsWalked fails if a page has commands and no walk, so that new pages are tested too.
func TestEveryPageIsWalked(t *testing.T) {
	walked := make(map[string]bool)
	for _, w := range walks {
		walked[w.page] = true
	}
	pages, err := filepath.Glob(trial.Root + "/docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	reference, err := filepath.Glob(trial.Root + "/docs/reference/*.md")
	if err != nil {
		t.Fatal(err)
	}
	pages = append(pages, reference...)
	for _, page := range append(pages, trial.Root+"/README.md") {
		w := walk{page: strings.TrimPrefix(page, trial.Root+"/")}
		s := &typist{walk: &w, t: t, dir: t.TempDir()}
		for line := range strings.Lines(w.text(t)) {
			s.line(strings.TrimSuffix(line, "\n"))
		}
		if s.commands > 0 && !walked[w.page] {
			t.Errorf("no walk types the %d commands of %s", s.commands, w.page)
		}
	}
}

// readerHas returns the environment variables of a walk: the path of the manual, Go's caches, and a
// key pair for auth callout.
func readerHas(t *testing.T) []string {
	t.Helper()
	manual, err := filepath.Abs(trial.Root + "/docs")
	if err != nil {
		t.Fatal(err)
	}
	caches, err := exec.Command("go", "env", "GOCACHE", "GOMODCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	builds, modules, _ := strings.Cut(strings.TrimSpace(string(caches)), "\n")
	issuer, err := nkeys.CreateAccount(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	key, err := issuer.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	seed, err := issuer.Seed()
	if err != nil {
		t.Fatal(err)
	}
	return []string{"MANUAL=" + manual, "GOPROXY=off", "GOCACHE=" + builds, "GOMODCACHE=" + modules, "ISSUER=" + key, "ISSUER_SEED=" + string(seed)}
}
