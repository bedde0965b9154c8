// Package outbox runs the programs of docs/outbox.md, with a real PostgreSQL and real servers.
package outbox

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"weir/conformance/internal/trial"
)

const examples = trial.Root + "/docs/examples/outbox"

// built is a directory outside of the checkout for the programs of all tests.
var built string

func TestMain(m *testing.M) {
	os.Exit(trial.Run(func() int {
		built = trial.Must(os.MkdirTemp("", "weir-outbox"))
		defer os.RemoveAll(built)
		return m.Run()
	}))
}

var languages = []struct {
	name  string
	needs string                   // the program without which its tests are skipped
	build func() ([]string, error) // returns the command of the example
}{
	{"Go", "go", sync.OnceValues(buildGo)},
	{"TypeScript", "npm", sync.OnceValues(buildTypeScript)},
}

func buildGo() ([]string, error) {
	return []string{filepath.Join(built, "outbox")}, shell(`go build -C "$EXAMPLES" -o "$PWD/outbox" .`)
}

// buildTypeScript installs the built package as a user does, and checks the example's types.
func buildTypeScript() ([]string, error) {
	return []string{"node", filepath.Join(built, "main.js")}, shell(`
		go run -C "$EXAMPLES/../../../packaging" . -npm -out "$PWD/dist"
		cp "$EXAMPLES"/*.ts "$EXAMPLES"/*.json .
		export npm_config_prefer_offline=true npm_config_ignore_scripts=true npm_config_audit=false
		npm ci
		npm install ./dist/weir-jobs-*.tgz
		npm exec --no -- tsc`)
}

func shell(script string) error {
	cmd := exec.CommandContext(context.Background(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = built, append(os.Environ(), "EXAMPLES="+trial.Must(filepath.Abs(examples)))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s\n%w\n%s", script, err, out)
	}
	return nil
}

// inEachLanguage runs a test with each example, and with servers of its own.
func inEachLanguage(t *testing.T, servers int, test func(*scene)) {
	t.Parallel()
	for _, lang := range languages {
		t.Run(lang.name, func(t *testing.T) {
			t.Parallel()
			trial.Need(t, findPostgres)
			trial.Need(t, func() (string, error) { return exec.LookPath(lang.needs) })
			command, err := lang.build()
			if err != nil {
				t.Fatal(err)
			}
			test(newScene(t, command, servers))
		})
	}
}

func read(name string) string { return string(trial.Must(os.ReadFile(name))) }
