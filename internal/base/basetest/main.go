package basetest

import (
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
)

// RunWithBallast is the TestMain of a package whose tests allocate much and keep little. With so
// small a heap, the runtime collects garbage every few megabytes, and returns pages to the system
// that the next test needs again. A large block that nothing touches prevents both, and takes no
// physical memory.
//
// The race detector needs enough memory as it is, so its runs have no ballast.
func RunWithBallast(m *testing.M) {
	if !detectsRaces() {
		defer runtime.KeepAlive(make([]byte, 512<<20))
		debug.SetGCPercent(20)
	}
	m.Run()
}

// RunOnOneProcessor is RunWithBallast for a package whose tests run one after the other in virtual
// time. Their goroutines mostly wait for each other, and a second processor spends its time on
// waking up.
//
// Runs that search for rare faults keep all processors, and so see more orders of events: those
// with the race detector or with TEST_ROUNDS. So does a run that sets GOMAXPROCS.
func RunOnOneProcessor(m *testing.M) {
	if !detectsRaces() && times() == 1 && os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(1)
	}
	RunWithBallast(m)
}

func detectsRaces() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
