// Package nemesis injects faults: it kills, stops and pauses servers, and breaks the lines between
// them.
package nemesis

import (
	"context"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"weir/conformance/procs"
)

// LongestPause is how long a node stays stopped with SIGSTOP at most.
const LongestPause = 6 * time.Second

// SettleTime is how long a cluster may take to recover and to deliver the remaining messages, once
// all servers run again.
const SettleTime = 2 * time.Minute

// Faults injects random faults into the nodes of a cluster.
type Faults struct {
	t       *testing.T
	cluster *procs.Cluster
	Seed    uint64
	Rand    *rand.Rand
	Counts  map[string]int
	// Presence records when each node was running.
	Presence Presence
	// stepDown asks leaders to step down. Only Run calls it.
	stepDown func(*rand.Rand)
}

// New seeds the faults by the clock or by WEIR_FAULT_SEED. Only Run needs stepDown, and only Run
// and Heal need the cluster.
func New(t *testing.T, c *procs.Cluster, stepDown func(*rand.Rand)) *Faults {
	t.Helper()
	seed := uint64(time.Now().UnixNano())
	if text := os.Getenv("WEIR_FAULT_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("WEIR_FAULT_SEED=%d", seed)
	return &Faults{t: t, cluster: c, stepDown: stepDown, Seed: seed, Rand: rand.New(rand.NewPCG(seed, 0)), Counts: map[string]int{}}
}

// Run injects one fault after another for a time. Some faults come before the nodes have recovered
// from the previous fault.
func (f *Faults) Run(ctx context.Context, during time.Duration) {
	f.t.Helper()
	end := time.Now().Add(during)
	for time.Now().Before(end) {
		f.one(ctx)
		f.Wait(ctx, 2*time.Second)
		if f.Rand.IntN(4) > 0 {
			f.Heal(ctx)
		}
	}
	f.t.Logf("faults: %v", f.Counts)
}

func (f *Faults) one(ctx context.Context) {
	n := f.cluster.Nodes[f.Rand.IntN(len(f.cluster.Nodes))]
	switch dice := f.Rand.IntN(23); {
	case dice < 8:
		f.Counts["killed"]++
		f.Note("%s is killed", n.Name)
		f.Presence.leaves(n.Name)
		n.Kill()
		f.Wait(ctx, 4*time.Second)
		f.Start(n)
	case dice < 15:
		f.Counts["paused"]++
		f.Note("%s is paused", n.Name)
		f.Presence.leaves(n.Name)
		n.Pause()
		f.Wait(ctx, LongestPause)
		n.Resume()
		f.Presence.returns(n.Name)
		f.Note("%s is resumed", n.Name)
	case dice < 18:
		f.Counts["stopped"]++
		f.Note("%s is stopped", n.Name)
		stop, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		f.Presence.leaves(n.Name)
		if err := n.Stop(stop); err != nil {
			f.t.Error(err)
		}
		f.Wait(ctx, 2*time.Second)
		f.Start(n)
	case dice < 21:
		f.Counts["stepped down"]++
		f.Note("leaders step down")
		f.stepDown(f.Rand)
	default:
		f.Counts["all killed"]++
		f.Note("all are killed")
		for _, n := range f.cluster.Nodes {
			f.Presence.leaves(n.Name)
		}
		f.cluster.Kill()
		f.Wait(ctx, time.Second)
		for _, n := range f.cluster.Nodes {
			f.Start(n)
		}
	}
}

// Start starts a server that a fault has ended.
func (f *Faults) Start(n *procs.Node) {
	f.t.Helper()
	f.Note("%s starts", n.Name)
	if err := n.Start(); err != nil {
		f.t.Fatal(err)
	}
	f.Presence.returns(n.Name)
}

// BreakLine breaks a line in one way or another, and mends it.
func (f *Faults) BreakLine(ctx context.Context, l *Line, what string) {
	f.t.Helper()
	defer l.Mend()
	switch f.Rand.IntN(4) {
	case 0:
		f.Do("link cut", what)
		l.Cut()
	case 1:
		f.Do("link away", what)
		l.Block()
		f.Wait(ctx, 3*time.Second)
	case 2:
		f.Do("link lost by one end", what)
		l.CutSilently()
		f.Wait(ctx, 5*time.Second)
	case 3:
		f.Do("link stands still", what)
		l.Stall()
		f.Wait(ctx, 3*time.Second)
	}
}

// Do counts and logs a fault.
func (f *Faults) Do(kind, what string) {
	f.t.Helper()
	f.Counts[kind]++
	f.Note("%s: %s", kind, what)
}

// Heal waits until all nodes are healthy.
func (f *Faults) Heal(ctx context.Context) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, SettleTime)
	defer cancel()
	if err := f.cluster.Ready(ctx); err != nil {
		f.t.Fatal(err)
	}
}

// Wait sleeps for a random time of up to longest, so that the load runs into the fault.
func (f *Faults) Wait(ctx context.Context, longest time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Duration(f.Rand.Int64N(int64(longest)))):
	}
}

// Note logs a line with the time of day, to compare with the logs of servers.
func (f *Faults) Note(format string, args ...any) {
	f.t.Helper()
	f.t.Logf(time.Now().Format("15:04:05.000 ")+format, args...)
}
