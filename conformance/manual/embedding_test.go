package manual

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/conformance/internal/trial"
)

// reader follows docs/embedding.md in a directory outside of the checkout. The page's commands run
// without a network.
type reader struct {
	t             *testing.T
	checkout, dir string
	env           []string
	blocks        []string // the fenced blocks of the page
}

func newReader(t *testing.T) *reader {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skipf("the page's commands need a shell: %v", err)
	}
	checkout, err := filepath.Abs(trial.Root)
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(checkout, "docs", "embedding.md"))
	if err != nil {
		t.Fatal(err)
	}
	r := &reader{t: t, checkout: checkout, dir: t.TempDir()}
	for i, part := range strings.Split(string(page), "```") {
		_, block, _ := strings.Cut(part, "\n")
		if i%2 == 1 {
			r.blocks = append(r.blocks, block)
		}
	}
	// A module that imports Weir reads go.mod files that a build of the checkout never downloads.
	// go mod graph brings them into the module cache.
	r.env = append(os.Environ(), "CHECKOUT="+checkout, "GOWORK=off")
	r.run(`go -C "$CHECKOUT" mod graph`)
	// The checkout's go.sum stands for the database of checksums, and -mod=mod for go mod tidy,
	// which would download the modules that the tests of other modules need.
	r.env = append(r.env, "GOPROXY=off", "GOSUMDB=off", "GOFLAGS=-mod=mod -modcacherw -buildvcs=false")
	r.run(`cp "$CHECKOUT/go.sum" .`)
	return r
}

// block is the block of the page that begins with a text.
func (r *reader) block(start string) string {
	r.t.Helper()
	for _, block := range r.blocks {
		if strings.HasPrefix(block, start) {
			return strings.Replace(block, "go mod tidy\n", "", 1)
		}
	}
	r.t.Fatalf("no block of the page begins with %q", start)
	return ""
}

func (r *reader) run(script string) string {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = r.dir, r.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return string(out)
}

func TestProgramAndTestOutsideOfCheckout(t *testing.T) {
	r := newReader(t)
	for name, start := range map[string]string{"main.go": "package main\n", "orders_test.go": "package main_test\n"} {
		if err := os.WriteFile(filepath.Join(r.dir, name), []byte(r.block(start)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r.run("go mod init example\n" + strings.ReplaceAll(r.block("go mod edit -require"), "../weir", `"$CHECKOUT"`))
	said := r.run("go build -o program . && ./program && ./program && go test -vet=off -v .")
	for _, want := range []string{"stored as message 1\nstored as message 2\n", "--- PASS: TestFailover", "--- PASS: TestRedelivery"} {
		if !strings.Contains(said, want) {
			t.Errorf("%q is not in:\n%s", want, said)
		}
	}
}

// Go refuses a module from a repository for reasons that a directory does not have, such as a file
// whose name some system cannot store.
func TestModuleFromGitURL(t *testing.T) {
	r := newReader(t)
	if _, err := exec.LookPath("git"); err != nil {
		t.Skipf("the go command needs git to fetch the module: %v", err)
	}
	host := t.TempDir()
	downloads := filepath.Join(strings.TrimSpace(r.run("go env GOMODCACHE")), "cache", "download")
	r.env = append(r.env, "GOMODCACHE="+t.TempDir(), "GOPROXY=file://"+downloads, "REPOSITORY="+filepath.Join(host, "weir.git"),
		"GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://"+host+"/.insteadOf", "GIT_CONFIG_VALUE_0=https://git.example.com/team/")
	r.run(`git init -q --bare -b main "$REPOSITORY"
		export GIT_DIR="$REPOSITORY" GIT_WORK_TREE="$CHECKOUT"
		git add -A && git -c user.name=test -c user.email=test@example.com commit -qm all`)
	said := r.run(r.block("go mod init example") + `
		go mod download weir && ls "$(go list -m -f '{{.Dir}}' weir)"`)
	if !strings.Contains(said, "\nweirtest\n") {
		t.Errorf("the module has:\n%s", said)
	}
}
