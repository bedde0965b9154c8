package upgrade

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"weir/conformance/internal/trial"
	"weir/conformance/internal/workload"
	"weir/conformance/procs"
)

// TestBackupsDuringUpgrade saves a cluster at each step of its upgrade. Servers of both releases
// continue each other's backups, and find no loss.
func TestBackupsDuringUpgrade(t *testing.T) {
	release := trial.BuildRelease(t, trial.LastRelease)
	ctx := trial.Context(t)
	c := trial.StartSpec(ctx, t, procs.Spec{Bin: release, Extra: fmt.Sprintf("backups { to: %q, every: 1s }", t.TempDir())})
	_, js := trial.Connect(t, c.URLs())
	workload.MakeWork(ctx, t, js)
	storeAlone(ctx, t, js)
	first := c.Nodes[0]
	run := func(command, want string) {
		t.Helper()
		out, err := exec.CommandContext(ctx, trial.Weir, "backups", command, "--server", first.URL()).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("weir backups %s: %v\n%s", command, err, out)
		}
	}
	for _, node := range c.Nodes {
		run("now", "2 streams saved")
		trial.Upgrade(ctx, t, node)
	}
	run("now", "2 streams saved")
	run("restore", "2 exist already")
}
