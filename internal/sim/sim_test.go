package sim

import (
	"flag"
	"fmt"
	"testing"
	"testing/cryptotest"
	"testing/synctest"

	"weir/internal/base/basetest"
)

const defaultSeeds = 1

var (
	seed  = flag.Uint64("seed", 0, "run this schedule only")
	seeds = flag.Int("seeds", defaultSeeds, "how many schedules to run")
	first = flag.Uint64("first", 1, "the first of them")
	debug = flag.Bool("debug", false, "log all that the nodes say")

	shortLogs = flag.Bool("short-logs", false, "run every test with Options.ShortLogs")
)

func isDefaultRun() bool { return *seeds <= defaultSeeds && *seed == 0 && *lists == 0 }

// size returns the size of a run: small by default, and large if flags ask for other runs.
func size[T any](small, large T) T {
	if !isDefaultRun() {
		return large
	}
	return small
}

// simulate runs one schedule in a bubble of virtual time.
func simulate(t *testing.T, o Options) {
	cryptotest.SetGlobalRandom(t, o.Seed)
	synctest.Test(t, func(t *testing.T) {
		o.T, o.Wait, o.Logf, o.Debug = t, synctest.Wait, t.Logf, *debug
		for _, f := range Run(o) {
			t.Error(f)
		}
	})
}

func TestOneNode(t *testing.T) {
	simulate(t, Options{Seed: 1, Nodes: 1, Steps: 200})
}

func TestThreeNodesWithoutFaults(t *testing.T) {
	basetest.Long(t)
	simulate(t, Options{Seed: 1, Nodes: 3, Steps: 200})
}

// TestSchedules runs random schedules; -seeds says how many, from -first on. A
// seed that fails is repeated with -seed, and -debug shows all that the nodes say.
func TestSchedules(t *testing.T) {
	from, to := *first, *first+uint64(*seeds)
	if *seed != 0 {
		from, to = *seed, *seed+1
	}
	for s := from; s < to; s++ {
		t.Run(fmt.Sprint(s), func(t *testing.T) { runSchedule(t, s, false) })
		t.Run(fmt.Sprintf("%d-plain", s), func(t *testing.T) { runSchedule(t, s, true) })
	}
}

// runSchedule runs the schedule of a seed, with the shortcuts of rafthost or without them. A
// schedule that fails only with them shows a fault in a shortcut.
func runSchedule(t *testing.T, seed uint64, plain bool) {
	o := schedule(seed)
	o.Plain = plain
	simulate(t, o)
	if t.Failed() {
		t.Logf("to repeat: go test ./internal/sim -run TestSchedules -seed %d -v", seed)
	}
}

// schedule returns the options of the standard run for a seed.
func schedule(seed uint64) Options {
	return Options{Seed: seed, Nodes: 3 + int(seed%3), Steps: 300, Faults: true}
}

// runSchedules runs half as many schedules as TestSchedules, with other options.
func runSchedules(t *testing.T, with func(*Options)) {
	eachSeed(t, *seeds/2, func(t *testing.T, seed uint64) {
		o := schedule(seed)
		with(&o)
		simulate(t, o)
	})
}

// eachSeed runs a subtest for each of count seeds from -first on, at least for one. With -seed, it
// runs that seed only.
func eachSeed(t *testing.T, count int, run func(t *testing.T, seed uint64)) {
	basetest.Long(t)
	from, to := *first, *first+uint64(max(count, 1))
	if *seed != 0 {
		from, to = *seed, *seed+1
	}
	for s := from; s < to; s++ {
		t.Run(fmt.Sprint(s), func(t *testing.T) { run(t, s) })
	}
}

// TestStreamMovesBetweenClusters runs schedules in which the nodes are of two clusters with one
// meta group, and the stream moves from one to the other while clients use it and links fail. It
// runs a fifth as many as TestSchedules, and the second has no faults.
func TestStreamMovesBetweenClusters(t *testing.T) {
	eachSeed(t, *seeds/5, func(t *testing.T, seed uint64) {
		simulate(t, Options{Seed: seed, Nodes: 6, Clusters: 2, Steps: 250, Faults: seed != 2})
	})
}

// TestOrderByKey runs schedules in which a consumer delivers in order by key. It runs a fifth as
// many as TestSchedules.
func TestOrderByKey(t *testing.T) {
	eachSeed(t, *seeds/5, func(t *testing.T, seed uint64) {
		o := schedule(seed)
		o.InOrder, o.Steps = true, 150 // one message of a key at a time takes long
		simulate(t, o)
	})
}

// TestShortLogs runs schedules in which every replica that lags catches up from snapshots. It
// needs two seeds, because all messages count as large with odd ones.
func TestShortLogs(t *testing.T) {
	basetest.Slow(t)
	eachSeed(t, max(*seeds, 2), func(t *testing.T, seed uint64) {
		o := schedule(seed)
		o.ShortLogs, o.SlowDisks = true, seed%5 == 0
		simulate(t, o)
	})
}
