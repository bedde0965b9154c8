package basetest

import (
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
)

// RunOnOneProcessor is the TestMain of a package whose tests run one after the other in virtual
// time. Their goroutines mostly wait for each other, and a second processor spends its time on
// waking up. One processor and rare garbage collections save about a quarter of the processor
// time, at the cost of a larger heap.
//
// Runs that search for rare faults keep all processors, and so see more orders of events: those
// with the race detector or with TEST_ROUNDS. So does a run that sets GOMAXPROCS.
func RunOnOneProcessor(m *testing.M) {
	if !detectsRaces() {
		debug.SetGCPercent(300)
		if times() == 1 && os.Getenv("GOMAXPROCS") == "" {
			runtime.GOMAXPROCS(1)
		}
	}
	os.Exit(m.Run())
}

func detectsRaces() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
