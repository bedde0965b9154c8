package jobs

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"weir/conformance/internal/trial"
)

// firstLibraries is the release whose programs have to keep working.
const firstLibraries = "7ffc13d"

// TestProgramsOfAnEarlierRelease builds that release's drivers and examples, unchanged, with
// today's libraries.
func TestProgramsOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	if exec.Command("git", "-C", trial.Root, "cat-file", "-e", firstLibraries+"^{commit}").Run() != nil {
		t.Skipf("the history of this clone lacks the release %s; in a shallow clone, run git fetch --unshallow", firstLibraries)
	}
	earlier := []language{
		{"Go", "go", sync.OnceValues(buildEarlierGo)},
		{"TypeScript", "npm", sync.OnceValues(buildEarlierTypeScript)},
	}
	chosen := []string{"add now and later", "add once by a key", "failures", "stop", "results", "permissions", "repeat with cron"}
	for _, c := range cases {
		for _, lang := range earlier {
			if slices.Contains(chosen, c.name) {
				t.Run(c.name+"/"+lang.name, func(t *testing.T) {
					t.Parallel()
					c.run(newScene(t, lang, c.setup))
				})
			}
		}
	}
}

func buildEarlierGo() ([]string, error) {
	return []string{filepath.Join(built, "earlier-driver")}, shell(context.Background(), ".", `
		for file in conformance/jobs/driver/main.go docs/examples/app.go docs/examples/business.go; do
			git show "$RELEASE:$file" > "$BUILT/earlier-${file##*/}"
		done
		go build -o "$BUILT/earlier-driver" "$BUILT/earlier-main.go"
		go build -o "$BUILT/earlier-app" "$BUILT/earlier-app.go" "$BUILT/earlier-business.go"`, "RELEASE="+firstLibraries)
}

// buildEarlierTypeScript uses the packages of the folder above its own.
func buildEarlierTypeScript() ([]string, error) {
	if _, err := typeScript.build(); err != nil {
		return nil, err
	}
	return []string{"node", filepath.Join(built, "earlier", "driver.js")}, shell(context.Background(), built, `
		mkdir earlier && cd earlier
		for file in conformance/jobs/typescript/driver.ts conformance/jobs/typescript/types.ts \
			conformance/jobs/typescript/tsconfig.json docs/examples/app.ts docs/examples/business.ts; do
			git -C "$CHECKOUT" show "$RELEASE:$file" > "${file##*/}"
		done
		../node_modules/.bin/tsc`, "RELEASE="+firstLibraries)
}
