// Package jetstream hosts JetStream on one node. It puts the node's parts together, opens and
// removes the replicas that the meta group assigns to the node, and reacts to disks that are full,
// hang or are damaged. Package replica runs the open replicas. See DESIGN.md.
package jetstream

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/host/diskwatch"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/jetstream/ingest"
	"weir/internal/jetstream/metagroup"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/pulls"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/stores"
	"weir/internal/links/rpc"
	"weir/internal/raft/rafthost"
	"weir/internal/router"
	"weir/internal/state/meta"
	"weir/internal/store/encryptedfs"
	"weir/internal/store/storedir"
)

// Config configures a Node. All fields are required unless their comment says otherwise.
type Config struct {
	Identity storedir.Identity
	Name     string // of the server
	Cluster  string // empty: not clustered
	Domain   string // may be empty
	// AckV2 reports whether consumers on this node put the domain and the account into their
	// subjects for acks and flow control. Both forms of subject are always understood.
	AckV2 func() bool // may be nil
	// ReplyV2 reports the same for the reply subjects of mirrors and sources.
	ReplyV2 func() bool // may be nil
	Tags    []string

	FS  vfs.FS
	Dir string // of the store
	// MaxMemory and MaxStore are how many bytes of memory and disk the streams on this node may
	// use.
	MaxMemory, MaxStore int64
	UniqueTag           string
	MaxHAAssets         int
	DefaultMaxConsumers int
	Batches             ingest.BatchLimits
	Backlog             ingest.BacklogLimits
	// Healing says when the cluster moves replicas by itself. The zero value means never.
	Healing meta.Settings
	// FollowWorkers moves busy durable consumers to the servers of their workers.
	FollowWorkers bool
	// FinishUpgradeAfter is how long a new release runs before the upgrade is finished; 0 is for
	// ever.
	FinishUpgradeAfter time.Duration
	// Protocol is what the server announces as its base.Protocol; 0 is that of this program.
	Protocol int

	Accounts *account.Registry
	Router   *router.Router
	Links    Links
	// RTT returns the last round-trip time to a node, or 0 if it is not known. RTT may be nil.
	RTT func(base.NodeID) time.Duration
	// Distance returns the distance of a node, if it is known; see base.Distance. It may be nil.
	Distance func(base.NodeID) (time.Duration, bool)
	// Roster returns the servers that must be linked before the first meta group may form. It is
	// not called without a cluster.
	Roster func() metagroup.Roster
	// Unreached returns the names of the servers that other servers have a route to and this one
	// has not. See peers.Routes.
	Unreached func() []string
	// IsSilent reports whether a linked node has sent nothing for about a second. It may be nil.
	IsSilent func(base.NodeID) bool
	// Lapses is cluster.Mesh.Lapses. It may be nil.
	Lapses func() (count uint64, ok bool)
	// Pulls, unless nil, keeps its notes in the store while the node runs.
	Pulls *pulls.Tracker

	Clock  base.Clock
	Logger base.Logger
	// Joined, if set, is called when the node has become a member of a meta group.
	Joined func()
	// StartAnew, if set, asks the server to replace this node's store by an empty one, provided
	// that CanStartAnew allows it. It must not wait for the replacement.
	StartAnew func()
	// TickInterval is the length of a Raft tick; 0 is the Raft host's default.
	TickInterval time.Duration
	// LogSegment is the size of the Raft log's files in bytes; 0 is its default.
	LogSegment int64
	// LogRoom is the log's share of the disk in bytes; see stores.Config.
	LogRoom int64
	// LogTail is how many entries the log keeps from before the last checkpoint, for replicas that
	// lag; 0 is the Raft host's default.
	LogTail uint64
	// RoundTime and CatchUpStep let tests cut a replica's catch-up into small parts; see
	// rafthost.Options and msgstore.Options. 0 is the default.
	RoundTime   time.Duration
	CatchUpStep int
	// LargeFrom is the size from which a message counts as large: the Raft log and the stream share
	// one copy of it. 0 is the default; a smaller one is for tests.
	LargeFrom int
	// PlainRaft turns the shortcuts of the Raft host off.
	PlainRaft bool
	// CheckpointInterval bounds how much log is replayed after a crash; 0: 30 s.
	CheckpointInterval time.Duration
	// TrimInterval is how long storage must be idle before it frees spare disk space; 0: 10 s. The
	// log deletes the files that it kept for reuse when it has filled no file for that long. A
	// stream's store compacts further when no message was added or removed for that long.
	TrimInterval time.Duration
	// DiskBeat is the time between two checks whether the disk hangs; 0: diskwatch.Beat.
	DiskBeat time.Duration
	// BalanceAfter is how long the balancer waits after a node has returned before it moves work
	// there; 0: 10 s.
	BalanceAfter time.Duration
}

// Node is JetStream on this server.
type Node struct {
	*peers.Table // the other nodes
	*replica.Set // the open replicas
	metagroup.Viewer

	cfg     Config
	present atomic.Pointer[Config] // cfg with the changes of Update
	env     *replica.Services      // the parts that the replicas use
	events  Events                 // see SetEvents
	started time.Time
	tasks   *base.Tasks
	ctx     context.Context // of tasks
	rng     lockedRand

	disk    *stores.Disk
	watch   diskWatch
	stores  *stores.Stores
	files   *encryptedfs.FS // the store's encrypting file system; nil if files are plain
	host    *rafthost.Host
	salvage salvager
	keeper  keeper
	surplus *heldReplicas // see surplus.go
	setBack setBack

	calls        *rpc.Endpoint
	meta         *metagroup.Member
	held         atomic.Pointer[error] // see Hold
	assignments  assignments
	clocks       *peers.Clocks
	routes       *peers.Routes
	watchLeaders sync.Once                     // runs when the first peer is linked
	followOnly   atomic.Bool                   // see FollowOnly
	handingOver  base.Coalescer                // see handOver
	hurrying     base.Coalescers[base.GroupID] // see HurrySubject

	isNewStore bool // the log was empty when the node was made, so there is no stream to open

	turnedOff atomic.Bool // see TurnOff
	stopping  sync.Once
	stopped   chan struct{} // closed when stopErr is set
	stopErr   error
}

// lockedRand is a random source for placement and the choice of runners.
type lockedRand struct {
	mu sync.Mutex
	*rand.Rand
}

// below returns a random number from 0 to n-1.
func (r *lockedRand) below(n int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.IntN(n)
}

// New opens the stores and logs of a node. Nothing runs before Start.
func New(cfg Config) (*Node, error) {
	base.Default(&cfg.CheckpointInterval, 30*time.Second)
	base.Default(&cfg.Protocol, base.Protocol)
	base.Default(&cfg.DiskBeat, diskwatch.Beat)
	base.Default(&cfg.TrimInterval, 10*time.Second)
	if err := cfg.Identity.Make(cfg.FS, cfg.Dir); err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, events: NoEvents{}, stopped: make(chan struct{})}
	n.present.Store(&cfg)
	n.rng.Rand = rand.New(rand.NewPCG(uint64(cfg.Identity.Node), uint64(cfg.Clock.Now().UnixNano())))
	n.disk = stores.WatchDisk(cfg.FS, cfg.Dir, cfg.Name, cfg.Clock, cfg.Logger)
	var err error
	n.cfg.FS, n.files, err = cfg.Identity.Files(n.disk.FS, cfg.Dir, cfg.Logger)
	if err != nil {
		return nil, err
	}
	n.tasks = base.NewTasks(context.Background(), cfg.Clock)
	n.ctx = n.tasks.Context
	n.initPeers()
	n.initReplicas()
	if err := n.openStores(); err != nil {
		return nil, err
	}
	if err = n.openHost(); err == nil {
		n.meta, err = n.newMember(cfg.FS)
	}
	if err != nil {
		n.stores.Close()
		return nil, err
	}
	n.env.Stores, n.env.Host, n.env.Meta = n.stores, n.host, n.meta
	n.isNewStore = len(n.stores.FileLog.Groups()) == 0
	n.initRecovery()
	n.handleCalls()
	return n, nil
}

// initPeers makes the parts that know and call the other nodes.
func (n *Node) initPeers() {
	cfg := &n.cfg
	n.calls = rpc.NewEndpoint(rpc.Config{
		Send: cfg.Links.SendRequest, Call: FrameCall, Reply: frameReply,
		Peers: n.Peers, Spawn: n.tasks.Spawn, Context: n.ctx, HandlerTimeout: replica.ProposalTimeout,
		Distance: func(node base.NodeID) time.Duration { return n.Distance(node) },
		Errors:   append([]error{rafthost.ErrNotTaken, diskwatch.ErrStalled}, ackpublish.Errors...),
	})
	n.Table = peers.New(peers.Config{
		Tasks: n.tasks, Self: n.ID(), Life: n.rng.Uint64(), Calls: n.calls,
		News: func() {
			n.ReconcileLed()
			n.env.Balancer.Soon()
		},
	})
	n.clocks = peers.NewClocks(peers.ClocksConfig{
		Tasks: n.tasks, Logger: cfg.Logger, Calls: n.calls, Peers: n.Table, Clustered: cfg.Cluster != "",
		IsMember: func(id base.NodeID) bool { return n.meta.Counts(id) }, Changed: n.updateDraining, Set: func() { n.ClockWasSet() },
	})
	n.routes = &peers.Routes{Unreached: cfg.Unreached, Log: cfg.Logger, Changed: n.updateDraining}
}

// initReplicas makes the set of replicas, which is empty so far.
func (n *Node) initReplicas() {
	cfg := &n.cfg
	n.env = &replica.Services{
		Tasks: n.tasks, Self: n.ID(), Cluster: cfg.Cluster, Domain: cfg.Domain, AckV2: cfg.AckV2, ReplyV2: cfg.ReplyV2, Logger: cfg.Logger, Accounts: cfg.Accounts, Router: cfg.Router,
		Links: cfg.Links, Calls: n.calls, Peers: n.Table, Clocks: n.clocks, FS: cfg.FS, Dir: cfg.Dir, Disk: n.disk,
		AckPublishes: n.newAckPublishes(), Events: n.events, IsSilent: cfg.IsSilent, Lapses: cfg.Lapses,
	}
	n.Set = replica.NewSet(n.env, cfg.BalanceAfter)
	n.SetLimits(n.Room(), cfg.Batches, cfg.Backlog)
	n.SetDefaultMaxConsumers(cfg.DefaultMaxConsumers)
	n.SetFollowWorkers(cfg.FollowWorkers)
}

// initRecovery makes the parts that handle damaged logs and disks that were set back.
func (n *Node) initRecovery() {
	n.salvage = salvager{
		Node: n.ID(), Dir: n.cfg.Dir, Context: n.ctx, Host: n.host, Log: n.stores.FileLog, DB: n.stores.FileDB, Accounts: n.cfg.Accounts, Logger: n.cfg.Logger,
	}
	n.keeper = keeper{salvager: &n.salvage, FS: n.cfg.FS, Clock: n.cfg.Clock, Disk: n.disk, Stores: n.stores, Recheck: &n.env.Recheck, waiting: newHeldReplicas()}
	n.surplus, n.disk.Kept = newHeldReplicas(), n.KeptRoom
	n.setBack.witnesses = n.newWitnesses()
}

func (n *Node) openHost() (err error) {
	n.host, err = rafthost.New(rafthost.Options{
		Node: n.cfg.Identity.Node, FileLog: n.stores.FileLog, MemLog: n.stores.MemLog,
		Transport: raftTransport{n.cfg.Links}, Clock: n.cfg.Clock, Logger: n.cfg.Logger, NodeName: n.NodeName, RTT: n.cfg.RTT,
		TickInterval: n.cfg.TickInterval, TailEntries: n.cfg.LogTail, Plain: n.cfg.PlainRaft, RoundTime: n.cfg.RoundTime,
	})
	return err
}

type raftTransport struct{ links Links }

func (t raftTransport) Send(to base.NodeID, frame []byte) bool { return t.links.SendRaft(to, frame) }

func (t raftTransport) SendLarge(to base.NodeID, size int, fill func([]byte) []byte) bool {
	return t.links.SendLargeRaft(to, size, fill)
}

// Start starts the node's goroutines. In the background, the node finds or forms the meta group,
// and opens the replicas that are assigned to it.
func (n *Node) Start() {
	n.started = n.cfg.Clock.Now()
	n.env.Started, n.env.IsNewStore = n.started, n.isNewStore
	n.Set.Start()
	n.host.Start()
	if n.cfg.Pulls != nil {
		n.cfg.Pulls.KeepIn(n.cfg.FS, n.cfg.FS.PathJoin(n.cfg.Dir, storedir.PullsDir), n.tasks, n.cfg.Logger)
	}
	n.tasks.Spawn(n.meta.Join)
	n.tasks.Spawn(n.meta.WatchUpgrade)
	n.tasks.Spawn(n.followAssignments)
	n.tasks.Spawn(n.stores.CheckpointFiles)
	n.tasks.Spawn(n.stores.CheckpointMemory)
	n.tasks.Spawn(n.stores.SaveConsumers)
	n.tasks.Spawn(func() { n.tasks.Every(peers.CompareEvery, func(time.Time) { n.clocks.Compare() }) })
	n.tasks.Spawn(func() { n.tasks.Every(peers.LookEvery, func(time.Time) { n.routes.Look() }) })
	n.tasks.Spawn(n.stores.Watch)
	n.tasks.Spawn(n.keeper.Run)
	n.tasks.Spawn(n.followSurplus)
	if n.cfg.Cluster != "" {
		n.tasks.Spawn(n.reportLogEnds)
		n.tasks.Spawn(n.meta.WatchRoom)
		n.tasks.Spawn(n.meta.Heal)
		n.tasks.Spawn(n.meta.Survey)
	}
	if n.cfg.Cluster != "" && n.cfg.Distance != nil {
		n.tasks.Spawn(n.watchDistances)
	}
	n.tasks.Spawn(n.watchDisk)
	n.tasks.Spawn(n.watchDiskSpeed)
	n.tasks.Spawn(n.watchRoom)
	if n.files != nil && n.cfg.Identity.Encryption.Mixed {
		n.tasks.Spawn(n.rewriteFiles)
	}
}

// TurnOff is Stop for a server that continues without JetStream. Publishers get an error for
// messages that are no longer stored.
func (n *Node) TurnOff(ctx context.Context) error {
	n.turnedOff.Store(true)
	return n.Stop(ctx)
}

// stop does the work of Stop. It blocks if the disk hangs.
func (n *Node) stop(ctx context.Context) error {
	atOnce := ctx.Err() != nil
	if err := n.Drain(ctx); err != nil {
		n.cfg.Logger.Debugf("Drain: %v", err)
	}
	if !atOnce { // commit the last acks, even if Drain has used up the time of ctx
		n.RetireRunners(context.WithoutCancel(ctx), true)
	}
	n.tasks.Cancel()
	n.stores.FileLog.StopWaiting()
	// The publishers of a standalone server that shuts down expect their connections to close, and
	// no error.
	n.Set.Stop(n.cfg.Cluster == "" && !n.turnedOff.Load())
	if !atOnce {
		n.stores.FileDB.SettleAll()
	}
	n.stores.Checkpoint()
	n.stores.WriteSavedConsumers()
	return n.stores.Close()
}

// Requests returns the table of the requests that create or update streams and wait for their
// answer.
func (n *Node) Requests() *metagroup.Requests { return &n.meta.Requests }
