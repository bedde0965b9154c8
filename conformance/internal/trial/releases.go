package trial

import (
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"weir/conformance/procs"
)

// Releases are the revisions that servers are upgraded from, oldest first.
var Releases = []string{"f736735", "fc79b4b", "abde577", "7ce38d2", "31cb942", "5049a7d", "c796d6e", "56e7b5d", "c62f2ab", "7ffc13d", "a71b917"}

// TooOld are the releases whose servers cannot be in one cluster with this program.
var TooOld = Releases[:len(Releases)-1]

// LastRelease is the release before this program.
var LastRelease = Releases[len(Releases)-1]

// InTurn returns the costly cases that a test runs, such as those with old releases: all of them,
// or one if WEIR_DAY has the number of a day, as in .ci/nightly.
func InTurn[T any](cases []T) []T {
	day, err := strconv.ParseUint(os.Getenv("WEIR_DAY"), 10, 31)
	if err != nil {
		return cases
	}
	return []T{cases[int(day)%len(cases)]}
}

// BuildRelease returns the program of a release. It builds the program from the repository's
// history, and keeps it in the user's cache. It skips the test in a clone that lacks the release.
// A build may take minutes, so call it before Context.
func BuildRelease(t *testing.T, revision string) string {
	t.Helper()
	if exec.Command("git", "-C", Root, "cat-file", "-e", revision+"^{commit}").Run() != nil {
		t.Skipf("the history of this clone lacks the release %s; in a shallow clone, run git fetch --unshallow", revision)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(cache, "weir-conformance", "weir-"+revision)
	if _, err := os.Stat(path); err == nil {
		return path
	}
	// Other packages of tests may build the same release at the same time.
	built := path + "." + rand.Text()
	if err := procs.BuildRevision(t.Context(), Root, revision, built); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(built, path); err != nil {
		t.Fatal(err)
	}
	return path
}

// Upgrade stops a server and starts Weir on its store and configuration.
func Upgrade(ctx context.Context, t *testing.T, node *procs.Node) {
	t.Helper()
	RestartAs(ctx, t, node, Weir)
}

// RestartAs stops a server and starts a program on its store and configuration.
func RestartAs(ctx context.Context, t *testing.T, node *procs.Node, bin string) {
	t.Helper()
	if err := node.Stop(ctx); err != nil {
		t.Fatal(err)
	}
	node.Replace(bin)
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	if err := node.Ready(ctx); err != nil {
		t.Fatal(err)
	}
}
