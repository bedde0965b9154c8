package rafthost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/base/fair"
	"weir/internal/host/limits"
	"weir/internal/raft/raftlog"
)

// Options configure a Host. A zero field gets the default that its comment names.
type Options struct {
	Node base.NodeID
	// FileLog holds the logs of durable groups, MemLog those of memory groups.
	// Either may be nil if no such group is opened. The owner closes them after Stop.
	FileLog, MemLog *raftlog.Log
	Transport       Transport
	Clock           base.Clock  // default: base.SystemClock
	Logger          base.Logger // default: no log
	// NodeName returns the name of a node for log lines. It is called without locks. Default: the
	// node's ID.
	NodeName func(base.NodeID) string
	// RTT returns the approximate round-trip time to a node, or 0 if it is not known. It is called
	// under locks of the host. Default: always 0.
	RTT func(base.NodeID) time.Duration
	// RoundTime is how long one round of a catch-up sends messages; negative means as short as
	// possible. Default: 10 s.
	RoundTime time.Duration
	// Rand spreads the times of elections after a node is lost. Several goroutines use it, under a
	// lock of the host. Default: seeded from the node and the clock.
	Rand *rand.Rand

	TickInterval time.Duration // default: 100 ms
	// QuiesceTicks is the number of idle ticks after which a group goes to sleep; negative means
	// never. The default is 2, because sleeping and waking cost less than a few heartbeats.
	QuiesceTicks int
	// Plain turns all shortcuts off, to find out whether one of them is at fault. See shortcuts.go.
	Plain bool
	// Workers run Raft, and ApplyWorkers run state machines. Default: one of each for every
	// processor.
	Workers, ApplyWorkers int

	MaxUncommittedBytes int // proposed to one group and not yet applied; default: 32 MiB
	MaxInboxBytes       int // received for one group and not yet processed; default: 32 MiB
	// MaxLogBacklog is how many bytes may wait for the disk before followers drop entries; see
	// slow_disk.go. Default: 128 MiB.
	MaxLogBacklog int64
	// Memory is the server's memory in bytes, which bounds the windows of snapshot transfers.
	// Default: limits.Size.
	Memory int64
	// TailEntries is how many entries Compact keeps for replicas that lag. Default: 1024.
	TailEntries uint64
}

// NoTail is the value of Options.TailEntries with which Compact keeps no entries, as CompactAll.
const NoTail = math.MaxUint64

const (
	electionTicks    = 10
	heartbeatTicks   = 1
	maxMessageBytes  = 1 << 20  // of entries in one message to a follower
	maxInflightBytes = 16 << 20 // sent to one follower and not yet answered
	maxApplyingBytes = 4 << 20  // passed to one state machine at a time
	maxSnapshots     = 4        // snapshots that are sent at a time; as many may be received
	// snapshotTimeout is how long a transfer may make no progress before it fails.
	snapshotTimeout = 10 * time.Second
)

func (o *Options) setDefaults() error {
	if o.Node == 0 || o.Transport == nil {
		return errors.New("raft host: Node and Transport are required")
	}
	o.Clock, o.Logger = cmp.Or(o.Clock, base.SystemClock), cmp.Or[base.Logger](o.Logger, base.NopLogger{})
	if o.NodeName == nil {
		o.NodeName = base.NodeID.String
	}
	if o.RTT == nil {
		o.RTT = func(base.NodeID) time.Duration { return 0 }
	}
	o.RoundTime = cmp.Or(o.RoundTime, 10*time.Second)
	if o.Rand == nil {
		o.Rand = rand.New(rand.NewPCG(uint64(o.Node), uint64(o.Clock.Now().UnixNano())))
	}
	o.TickInterval = cmp.Or(o.TickInterval, 100*time.Millisecond)
	o.QuiesceTicks = cmp.Or(o.QuiesceTicks, 2)
	o.Workers = cmp.Or(o.Workers, limits.Sizes().RaftWorkers)
	o.ApplyWorkers = cmp.Or(o.ApplyWorkers, limits.Sizes().ApplyWorkers)
	o.MaxUncommittedBytes = cmp.Or(o.MaxUncommittedBytes, 32<<20)
	o.MaxInboxBytes = cmp.Or(o.MaxInboxBytes, 32<<20)
	o.MaxLogBacklog = cmp.Or(o.MaxLogBacklog, 128<<20)
	o.Memory = cmp.Or(o.Memory, limits.Size())
	o.TailEntries = cmp.Or(o.TailEntries, 1024)
	if o.TailEntries == NoTail {
		o.TailEntries = 0
	}
	return nil
}

// Host runs the Raft groups of one node. All methods are safe for concurrent use.
type Host struct {
	o Options

	ready   *base.Queue[*Group] // groups with input, for the Raft workers
	applies *fair.Queue[*Group] // groups with something to apply, for the apply workers
	// unstored replaces applies for groups whose state machines write no files. It has its own
	// workers.
	unstored *fair.Queue[*Group]
	stalled  atomic.Bool // see SetStalled
	busy     atomic.Bool // so many groups are awake that each gets only some of the ticks
	peers    outboxes
	votes    elections
	unopened unopened
	streams  snapshotStreams
	measures Measures

	mu     sync.RWMutex
	groups map[base.GroupID]*Group
	// opening has the groups that Open is working on.
	opening map[base.GroupID]bool
	// down holds the nodes that PeerDown named and PeerUp has not named since.
	down map[base.NodeID]bool
	// linked holds the nodes that PeerUp named and PeerDown has not named since.
	linked map[base.NodeID]bool
	// lost has the time of the last PeerDown for each node.
	lost    map[base.NodeID]time.Time
	stopped bool

	randMu sync.Mutex

	awakeMu sync.Mutex
	// awake are the groups that get ticks; the others cost nothing.
	awake map[*Group]struct{}

	stop chan struct{}
	wg   sync.WaitGroup
}

// New returns a Host that does nothing before Start.
func New(o Options) (*Host, error) {
	if err := o.setDefaults(); err != nil {
		return nil, err
	}
	h := &Host{
		o:        o,
		ready:    base.NewQueue[*Group](),
		applies:  newApplyQueue(o.ApplyWorkers),
		unstored: newApplyQueue(o.ApplyWorkers),
		groups:   map[base.GroupID]*Group{},
		opening:  map[base.GroupID]bool{},
		down:     map[base.NodeID]bool{},
		lost:     map[base.NodeID]time.Time{},
		awake:    map[*Group]struct{}{},
		stop:     make(chan struct{}),
	}
	h.peers.init(o.Transport)
	h.votes.init(o.Clock, uint64(o.Node))
	h.streams.init(o.Clock.Now())
	h.measures.Sent.Durations.Long, h.measures.Received.Durations.Long = true, true
	return h, nil
}

// Start starts the host's goroutines. Groups may be opened before and after.
func (h *Host) Start() {
	for range h.o.Workers {
		h.wg.Go(h.runWorker)
	}
	for range h.o.ApplyWorkers + spareApplyWorkers {
		h.wg.Go(func() { h.runApplyWorker(h.applies) })
		h.wg.Go(func() { h.runApplyWorker(h.unstored) })
	}
	h.wg.Go(h.tickLoop)
}

// Stop closes all groups and waits for the host's goroutines. It transfers no leadership; see
// TransferAll.
func (h *Host) Stop() {
	h.mu.Lock()
	if h.stopped {
		h.mu.Unlock()
		return
	}
	h.stopped = true
	groups := h.groups
	h.groups = map[base.GroupID]*Group{}
	h.mu.Unlock()
	for _, g := range groups {
		g.shut(ErrStopped)
	}
	close(h.stop)
	h.ready.Close()
	h.applies.Close()
	h.unstored.Close()
	h.wg.Wait()
}

func (h *Host) group(id base.GroupID) *Group {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.groups[id]
}

func (h *Host) allGroups() []*Group {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return slices.Collect(maps.Values(h.groups))
}

// Close closes a group and keeps its log. When it returns, the state machine gets no more calls.
// Peers that followed this replica elect another leader.
func (h *Host) Close(id base.GroupID) error {
	_, err := h.take(id, true)
	return err
}

// Remove closes a group and durably deletes its log, so that this replica can never be opened
// again. To delete the log of a group that is not open, use package raftlog.
func (h *Host) Remove(id base.GroupID) error { return h.remove(id, true) }

// Delete is like Remove, for a group that is deleted on all nodes. It does not ask another replica
// to take over.
func (h *Host) Delete(id base.GroupID) error { return h.remove(id, false) }

func (h *Host) remove(id base.GroupID, resigns bool) error {
	g, err := h.take(id, resigns)
	if err != nil {
		return err
	}
	if err := g.log.Remove(); err != nil {
		return fmt.Errorf("remove the log of %v: %w", id, err)
	}
	return nil
}

func (h *Host) take(id base.GroupID, resigns bool) (*Group, error) {
	h.mu.Lock()
	g := h.groups[id]
	delete(h.groups, id)
	h.mu.Unlock()
	if g == nil {
		return nil, fmt.Errorf("close %v: %w", id, ErrStopped)
	}
	if resigns {
		g.resign()
	}
	g.shut(ErrStopped)
	return g, nil
}

func (h *Host) nodeDown(node base.NodeID) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.down[node]
}

func (h *Host) isLinked(node base.NodeID) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.linked[node]
}

// lostWithin reports whether the link to a node was lost within the last d.
func (h *Host) lostWithin(node base.NodeID, d time.Duration) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	at, ever := h.lost[node]
	return ever && h.o.Clock.Now().Sub(at) < d
}

// HandleFrame handles a frame from a peer. It never blocks, and does not keep the frame.
func (h *Host) HandleFrame(from base.NodeID, frame []byte) {
	err := decodeFrame(frame, func(kind recordKind, id base.GroupID, to base.ReplicaID, d *base.Decoder) {
		switch kind {
		case recordMessage:
			h.handleMessage(from, id, to, d)
		case recordQuiesce:
			h.handleQuiesce(id, to, d)
		case recordGone:
			h.handleGone(id, to, d)
		case recordSnapBegin, recordSnapOffer:
			h.handleSnapBegin(from, id, to, kind, d)
		case recordSnapRequest:
			h.handleSnapRequest(from, d)
		case recordSnapProbe:
			h.handleSnapProbe(from, d)
		case recordSnapChunk:
			h.handleSnapChunk(from, d)
		case recordSnapAck:
			h.handleSnapAck(from, d)
		default:
			d.Fail()
		}
	})
	if err != nil {
		h.o.Logger.Warnf("Raft frame from %s dropped: %v", h.o.NodeName(from), err)
	}
}

func (h *Host) handleMessage(from base.NodeID, id base.GroupID, to base.ReplicaID, d *base.Decoder) {
	g := h.group(id)
	if g == nil {
		h.unopened.hurry(id, false)
	}
	if g == nil || g.replica != to {
		return
	}
	size := len(d.Rest)
	m := decodeMessage(d, uint64(to))
	if !d.Bad && fromPeer(m) && !g.ignoresStalled(m) && !g.exceedsBacklog(m, size) {
		g.deliver(m, size, from)
	}
}

func (h *Host) tickLoop() {
	var awake []*Group
	round := uint64(0)
	base.Every(h.o.Clock, h.o.TickInterval, h.stop, func(time.Time) {
		h.awakeMu.Lock()
		awake = slices.AppendSeq(awake[:0], maps.Keys(h.awake))
		h.awakeMu.Unlock()
		every := uint64(1)
		if h.takes(rareTicks) {
			every = tickEvery(len(awake), h.IsCrowded())
		}
		h.busy.Store(every > 1)
		waking := 0
		for i, g := range awake {
			if g.waking.Load() {
				waking++
			}
			turn, mine := uint64(g.id)+round, every
			if g.rests.Load() && h.takes(rareTicks) {
				mine = restTicks
			}
			if turn%mine == 0 {
				g.tick()
			}
			awake[i] = nil
		}
		h.votes.tick(waking)
		round++
	})
}

// A node with thousands of awake groups ticks each group only at every second or third tick.
// Otherwise it would be busy with heartbeats, which delay messages and so keep more groups awake.
// Followers on a node with few awake groups still receive its heartbeats within an election
// timeout, even if the leader has just woken and skips its first ticks.
const (
	groupsPerTick = 512
	maxTickEvery  = 3
)

// tickEvery returns n such that each group gets every nth tick while awake groups are awake.
// crowded means that more groups wait to wake.
func tickEvery(awake int, crowded bool) uint64 {
	if crowded {
		awake = max(awake, groupsPerTick)
	}
	return uint64(min(1+awake/groupsPerTick, maxTickEvery))
}

func (h *Host) setAwake(g *Group, on bool) {
	h.awakeMu.Lock()
	if on {
		h.awake[g] = struct{}{}
	} else {
		delete(h.awake, g)
	}
	h.awakeMu.Unlock()
}

// random returns a duration in [0, d).
func (h *Host) random(d time.Duration) time.Duration {
	h.randMu.Lock()
	defer h.randMu.Unlock()
	return time.Duration(h.o.Rand.Int64N(int64(d)))
}

// TransferAll transfers every leadership to the most advanced follower that is up and whose node is
// not to be avoided. avoid may be nil. It waits until no leadership that could be transferred is
// left, or until ctx is done.
func (h *Host) TransferAll(ctx context.Context, avoid func(base.NodeID) bool) error {
	for {
		left := 0
		for _, g := range h.allGroups() {
			if g.node.transferAway(avoid) {
				left++
			}
		}
		if left == 0 {
			return nil
		}
		if !base.Sleep(h.o.Clock, h.o.TickInterval, ctx.Done()) {
			return fmt.Errorf("transfer leadership of %d groups: %w", left, ctx.Err())
		}
	}
}

// raftPanic is the panic value for the Raft library's Panicf and Fatalf. It stops the replica, and
// the process continues.
type raftPanic struct{ text string }

func (p raftPanic) Error() string { return "raft: " + p.text }

// raftLogger passes on the Raft library's log lines at a lower level, because its elections are
// only debug output here.
type raftLogger struct {
	out   base.Logger
	group string
}

func (l raftLogger) Debug(...any)                {}
func (l raftLogger) Debugf(string, ...any)       {}
func (l raftLogger) Info(v ...any)               { l.pass(l.out.Tracef, "%s", fmt.Sprint(v...)) }
func (l raftLogger) Infof(f string, v ...any)    { l.pass(l.out.Tracef, f, v...) }
func (l raftLogger) Warning(v ...any)            { l.pass(l.out.Debugf, "%s", fmt.Sprint(v...)) }
func (l raftLogger) Warningf(f string, v ...any) { l.pass(l.out.Debugf, f, v...) }
func (l raftLogger) Error(v ...any)              { l.pass(l.out.Warnf, "%s", fmt.Sprint(v...)) }
func (l raftLogger) Errorf(f string, v ...any)   { l.pass(l.out.Warnf, f, v...) }
func (l raftLogger) Fatal(v ...any)              { panic(raftPanic{fmt.Sprint(v...)}) }
func (l raftLogger) Fatalf(f string, v ...any)   { panic(raftPanic{fmt.Sprintf(f, v...)}) }
func (l raftLogger) Panic(v ...any)              { panic(raftPanic{fmt.Sprint(v...)}) }
func (l raftLogger) Panicf(f string, v ...any)   { panic(raftPanic{fmt.Sprintf(f, v...)}) }

// pass leaves the formatting to the logger, which skips it for levels that are off. With thousands
// of groups, formatting would be a noticeable part of an election.
func (l raftLogger) pass(to func(string, ...any), format string, v ...any) {
	to("%s: raft: "+format, append([]any{l.group}, v...)...)
}
