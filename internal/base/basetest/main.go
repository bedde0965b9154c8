package basetest

import (
	"flag"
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
func RunWithBallast(m *testing.M) {
	if mayTune() {
		defer runtime.KeepAlive(make([]byte, 512<<20))
		debug.SetGCPercent(20)
		if flag.Lookup("test.memprofile").Value.String() == "" {
			runtime.MemProfileRate = 0 // each collection would go through all samples
		}
	}
	m.Run()
}

// RunOnOneProcessor is RunWithBallast for a package whose tests run one after the other in virtual
// time. Their goroutines mostly wait for each other, and a second processor spends its time on
// waking up. Runs with several rounds keep all processors, and so see more orders of events.
func RunOnOneProcessor(m *testing.M) {
	if mayTune() && times() == 1 {
		runtime.GOMAXPROCS(1)
	}
	RunWithBallast(m)
}

// mayTune reports whether the runtime's settings may be changed to save time. They stay as they are
// for benchmarks, for the race detector, and if the environment sets any of them.
func mayTune() bool {
	flag.Parse()
	isSet := func(name string) bool { return os.Getenv(name) != "" }
	return flag.Lookup("test.bench").Value.String() == "" && !detectsRaces() &&
		!slices.ContainsFunc([]string{"GOMAXPROCS", "GOGC", "GOMEMLIMIT"}, isSet)
}

func detectsRaces() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
