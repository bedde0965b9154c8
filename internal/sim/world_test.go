package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/host/virtual"
	"weir/internal/protocol/api"
)

// Options configure a run.
type Options struct {
	Seed  uint64
	Nodes int
	// Clusters is the number of equally large clusters that the nodes form. Zero means one.
	Clusters int
	Steps    int  // the number of steps in the schedule
	Faults   bool // the schedule injects faults
	Plain    bool // Raft without its shortcuts
	InOrder  bool // a consumer delivers in order by key
	Debug    bool // the log includes the servers' debug lines
	Acking   bool // most steps publish results with the acks of their tasks
	Dying    bool // most steps work on tasks that become dead letters
	JobCalls bool // most steps send requests about jobs
	Flows    bool // most steps add and run flows, and jobs that replace others
	Crashing bool // most steps work on jobs that crash their workers
	Leaving  bool // most steps work on messages that leave their stream
	Rushing  bool // clients work fast on a consumer with max_deliver
	Jobs     bool // most steps work on a consumer with the options for job queues
	Stock    bool // workers pull as the stock clients do
	Hanging  bool // most faults are disks that hang during an election

	ShortLogs    bool // logs keep nothing for replicas that lag, so these catch up from snapshots
	SlowDisks    bool // many faults are slow disks that then lose power
	Devices      bool // most steps are MQTT devices that send each other messages
	Leaf         bool // the cluster has a leaf node
	Suspending   bool // many faults are servers that are suspended for a while
	Lines        bool // all faults are far, thin and stalling lines
	SoundNetwork bool // no fault cuts or delays the network
	RightClocks  bool // no clock is wrong or jumps, except by ClockSteps
	ClockSteps   bool // many faults are clocks that are wrong by minutes or years for a while

	// JetStream has further keys for the block of that name.
	JetStream string

	T testing.TB
	// Wait returns once nothing happens any more at this instant of virtual time.
	Wait func()
	Logf func(format string, args ...any)
}

// world holds the servers of a run, their network, and the state of their clients and checkers.
type world struct {
	options       Options
	rand          *rand.Rand // the schedule's random source; only the driver uses it
	began         time.Time
	network       *virtual.Network
	nodes         []*node // the servers of the clusters, without the leaf node
	leaf          *node   // nil if the run has no leaf node
	accounts      string  // the accounts block of the configuration, if any
	checkpoints   time.Duration
	skew          time.Duration   // the most that a clock is wrong by when its server starts
	background    sync.WaitGroup  // shutdowns of crashed servers, and goroutines of clients
	over          context.Context // ends with the run
	end           context.CancelFunc
	replicas      int
	logTail       uint64
	wiped         bool        // a disk was wiped or damaged, or no disk may be
	setsBack      atomic.Bool // a node has come back with an older disk
	reported      sync.Map    // the streams that a server has logged as possibly lacking messages
	routeChanges  moments     // when a server logged that a route opened or closed
	damaged       *node       // the node whose disk has a flipped bit
	suspendedLong bool        // a node was suspended for longer than pings may take
	retention     api.Retention
	storage       api.Storage
	scales        bool   // the main stream's number of replicas changes
	cluster       string // the cluster requested for the main stream; empty for any

	history   history
	registers registers
	ears      map[string]ear
	sides     map[string]side
	sideNames []string // in the order in which they were drawn
	streams   []string // the names of all streams
	holdings  []*holding
	checks    checker

	failMu sync.Mutex
	failed []string
}

func newWorld(o Options) *world {
	w := newCluster(o)
	if !o.RightClocks {
		w.skew = 500 * time.Millisecond
	}
	w.checkpoints = time.Duration(1+w.rand.IntN(8)) * time.Second
	w.replicas = min(o.Nodes, 3)
	w.logTail = uint64(1 + w.rand.IntN(200))
	w.retention = []api.Retention{api.LimitsRetention, api.LimitsRetention, api.InterestRetention, api.WorkQueueRetention}[w.rand.IntN(4)]
	w.scales = o.Faults && w.chance(30)
	w.wiped = w.scales // the disk of a stream's only replica must not be wiped
	w.storage = api.FileStorage
	if !w.scales && w.chance(12) && !o.Hanging && !o.SlowDisks {
		w.storage, w.wiped = api.MemoryStorage, true
	}
	if o.Clusters > 1 {
		w.placeInClusters()
	}
	w.streams = []string{streamName}
	w.history.init(w)
	return w
}

// jitter is the most that a healthy network adds to its latency.
const jitter = 900 * time.Microsecond

// newCluster returns a world whose nodes have empty disks, without any workload.
func newCluster(o Options) *world {
	w := &world{options: o, rand: rand.New(rand.NewPCG(o.Seed, 0x7765697273696d)), began: now(), ears: map[string]ear{}}
	w.network = virtual.NewJitteryNetwork(w.newRand(), jitter)
	w.over, w.end = context.WithCancel(context.Background())
	w.history.world = w
	w.checks.init(w)
	for i := range o.Nodes {
		w.nodes = append(w.nodes, &node{world: w, index: i, name: fmt.Sprintf("n%d", i+1), disk: newDisk(w.newRand())})
	}
	if o.Leaf {
		w.leaf = &node{world: w, index: o.Nodes, name: "leaf", disk: newDisk(w.newRand())}
	}
	return w
}

// servers are the nodes of the clusters, and the leaf node.
func (w *world) servers() []*node {
	if w.leaf == nil {
		return w.nodes
	}
	return append(slices.Clone(w.nodes), w.leaf)
}

// newRand returns a separate random source, whose use does not affect the driver's draws.
func (w *world) newRand() *rand.Rand {
	return rand.New(rand.NewPCG(w.rand.Uint64(), w.rand.Uint64()))
}

// between draws a duration from low to high.
func (w *world) between(low, high time.Duration) time.Duration {
	return low + time.Duration(w.rand.Int64N(int64(high-low)+1))
}

func (w *world) chance(percent int) bool { return w.rand.IntN(100) < percent }

func (w *world) logf(format string, args ...any) {
	w.options.Logf("%9.4f "+format, append([]any{now().Sub(w.began).Seconds()}, args...)...)
}

// fail records that a promise was broken. The run continues to its end.
func (w *world) fail(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	w.logf("BROKEN: %s", text)
	w.failMu.Lock()
	defer w.failMu.Unlock()
	w.failed = append(w.failed, text)
}

func (w *world) failures() []string {
	w.failMu.Lock()
	defer w.failMu.Unlock()
	return w.failed
}

// startAll starts the nodes that are down. It returns false if a node cannot start.
func (w *world) startAll() bool {
	for _, n := range w.servers() {
		if !n.up() && !w.startNode(n) {
			return false
		}
	}
	return true
}

func (w *world) startNode(n *node) bool {
	err := n.start(w.between(-w.skew, w.skew))
	if err == nil {
		err = w.history.attach(n.life)
	}
	if err != nil {
		w.fail("%v", err)
	}
	return err == nil
}

// stopAll ends the run.
func (w *world) stopAll() {
	w.end()
	for _, n := range w.servers() {
		if n.up() {
			n.stop()
		}
	}
	w.network.Close()
	w.background.Wait()
}

// upNodes returns the nodes of the clusters that are up and not suspended.
func (w *world) upNodes() []*node {
	var list []*node
	for _, n := range w.nodes {
		if n.runs() {
			list = append(list, n)
		}
	}
	return list
}

// someNode draws one of the nodes that clients can talk to; nil when there is none.
func (w *world) someNode() *node {
	if w.leaf != nil && w.leaf.runs() && w.chance(40) {
		return w.leaf
	}
	list := w.upNodes()
	if len(list) == 0 {
		return nil
	}
	return list[w.rand.IntN(len(list))]
}

// eventually lets virtual time pass until a condition holds. It returns false if limit passes
// first.
func (w *world) eventually(limit time.Duration, holds func() bool) bool {
	for end := now().Add(limit); !holds(); {
		if now().After(end) {
			return false
		}
		sleep(20 * time.Millisecond)
	}
	return true
}

// moments records when something has happened.
type moments struct {
	mu   sync.Mutex
	list []time.Time
}

func (m *moments) add() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.list = append(m.list, now())
}

// between reports whether there is a moment from one time to another.
func (m *moments) between(from, to time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.list, func(t time.Time) bool { return !t.Before(from) && !t.After(to) })
}

// now returns the true virtual time, from which the clocks of the servers may differ.
func now() time.Time { return base.SystemClock.Now() }

// sleep lets virtual time pass.
func sleep(d time.Duration) { base.Sleep(base.SystemClock, d, nil) }
