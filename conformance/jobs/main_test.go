// Package jobs runs one list of cases against both job libraries, with real servers. A driver
// program for each language makes the calls. TypeScript's uses the package that packaging builds.
package jobs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"weir/conformance/internal/trial"
)

// built is a directory outside of the checkout for the programs of all tests.
var built string

func TestMain(m *testing.M) {
	os.Exit(trial.Run(func() int {
		built = trial.Must(os.MkdirTemp("", "weir-jobs"))
		defer os.RemoveAll(built)
		return m.Run()
	}))
}

type language struct {
	name  string
	needs string                   // the program without which its tests are skipped
	build func() ([]string, error) // returns the command of the driver
}

var (
	golang     = newGo("Go", sync.OnceValues(thisTree))
	typeScript = newTypeScript("TypeScript", sync.OnceValues(thisTree))
	languages  = []language{golang, typeScript}

	lastTree     = sync.OnceValues(treeOfLastRelease)
	oldLanguages = []language{newGo("the last release's Go", lastTree), newTypeScript("the last release's TypeScript", lastTree)}
)

// tree is a checkout, and the directory for its programs.
type tree struct{ checkout, built string }

func thisTree() (tree, error) {
	checkout, err := filepath.Abs(trial.Root)
	return tree{checkout, built}, err
}

// treeOfLastRelease has hidden folders, which TypeScript's compiler leaves out.
func treeOfLastRelease() (tree, error) {
	t := tree{filepath.Join(built, ".last-checkout"), filepath.Join(built, ".last")}
	return t, shell(context.Background(), built, `mkdir -p .last .last-checkout
		git -C "$CHECKOUT" archive `+trial.LastRelease+` | tar -x -C .last-checkout`)
}

func (l language) driver(t testing.TB) []string {
	t.Helper()
	trial.Need(t, func() (string, error) { return exec.LookPath(l.needs) })
	command, err := l.build()
	if err != nil {
		t.Fatal(err)
	}
	return command
}

// shell runs a script in a directory. CHECKOUT and BUILT name those directories.
func shell(ctx context.Context, dir, script string, env ...string) error {
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CHECKOUT="+trial.Must(filepath.Abs(trial.Root)), "BUILT="+built)
	cmd.Env = append(cmd.Env, env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s\n%w\n%s", script, err, out)
	}
	return nil
}

// newLanguage returns a language whose driver a script builds in the tree's directory.
func newLanguage(name, needs string, find func() (tree, error), script string, command ...string) language {
	return language{name, needs, sync.OnceValues(func() ([]string, error) {
		t, err := find()
		if err != nil {
			return nil, err
		}
		command[len(command)-1] = filepath.Join(t.built, command[len(command)-1])
		return command, shell(context.Background(), t.built, script, "CHECKOUT="+t.checkout, "BUILT="+t.built)
	})}
}

func newGo(name string, find func() (tree, error)) language {
	return newLanguage(name, "go", find, `go build -C "$CHECKOUT/conformance" -trimpath -o "$BUILT" ./jobs/driver`, "driver")
}

// newTypeScript installs the built package as a user does. It checks the driver and the manual's
// programs against the package's types.
func newTypeScript(name string, find func() (tree, error)) language {
	return newLanguage(name, "npm", find, `
		go run -C "$CHECKOUT/packaging" -trimpath . -npm -out "$BUILT/dist"
		cp "$CHECKOUT"/conformance/jobs/typescript/*.* "$CHECKOUT"/docs/examples/*.ts .
		sed -n '/^import { /,/^console.log/p' "$CHECKOUT/README.md" > readme.ts
		export npm_config_prefer_offline=true npm_config_ignore_scripts=true npm_config_audit=false
		npm ci
		npm install ./dist/weir-jobs-*.tgz
		npm exec --no -- tsc`, "node", "driver.js")
}

func read(name string) string {
	return string(trial.Must(os.ReadFile(filepath.Join(trial.Root, name))))
}

// block returns the fenced block of a page of the manual that begins with a text.
func block(t testing.TB, page, start string) string {
	t.Helper()
	for i, part := range strings.Split(read("docs/"+page), "```") {
		_, text, _ := strings.Cut(part, "\n")
		if i%2 == 1 && strings.HasPrefix(text, start) {
			return text
		}
	}
	t.Fatalf("no block of %s begins with %q", page, start)
	return ""
}
