package metagroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/stores"
	"weir/internal/links/rpc"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
	"weir/internal/store/storedir"
)

// Config gives a Member access to its node.
type Config struct {
	*base.Tasks
	Identity storedir.Identity
	// Name is the server's name. Cluster is the name of its cluster, or empty if it is standalone.
	Name, Cluster string
	FS            vfs.FS
	Dir           string
	Logger        base.Logger
	Calls         *rpc.Endpoint
	Peers         *peers.Table
	Host          *rafthost.Host
	Stores        *stores.Stores
	Server        Server
	// Protocol is what this node announces as its base.Protocol.
	Protocol int
	// Roster returns the servers that must be linked before the first meta group may form.
	Roster func() Roster
	// Joined, if set, is called once the node is a member. StartAnew, if set, replaces this node's
	// store with an empty store.
	Joined, StartAnew func()
}

// Server is the rest of JetStream on a Member's node, which acts on the meta state.
type Server interface {
	// Self describes this node according to its current configuration.
	Self() JoinRequest
	// Planner returns the planner for Plan, which fills in State and Status.
	Planner() meta.Planner
	// HasStreams reports whether the store has data of a file stream.
	HasStreams() bool
	// Report returns what this node stores.
	Report() meta.Report
	// OpenAlone opens the replica of a standalone server.
	OpenAlone(*Replica, *storedir.Membership) error
	// Earlier is called with each stream that the node may have had before it started.
	Earlier(*meta.Assignment)
	// Applied receives a command's effects on streams. It runs on the apply worker.
	Applied(*Replica, meta.Effects)
	// Changed is called when all assignments have to be checked.
	Changed()
	// CaughtUp is called when the state is up to date, just before Confirmed becomes true.
	CaughtUp()
	// Current is called when the local replicas match the meta state.
	Current()
	// LateChanged is called when IsLate may have changed.
	LateChanged()
	// KeepsUp reports whether this node has a replica of a stream that votes and is up to date.
	KeepsUp(base.GroupID) bool
	// Elected is called when this node becomes the leader.
	Elected()
	// Settings returns this node's current settings for automatic moves.
	Settings() meta.Settings
	// FinishUpgradeAfter returns the current value of the key finish_upgrade_after, or 0 for never.
	FinishUpgradeAfter() time.Duration
	// Now returns the time that most clocks of the cluster show.
	Now() time.Time
	// ReplicaMove and ServerRemoved publish advisories. They must not block.
	ReplicaMove(*meta.Assignment, api.ReplicaMove)
	ServerRemoved(*meta.Node)
}

// Member is this node's role as a member of the meta group. It joins the group, keeps this node's
// entry in the meta state up to date, and performs the leader's duties while this node leads.
type Member struct {
	*Viewer
	cfg      Config
	boot     *bootstrap
	Requests Requests
	Measures Measures
	failure  atomic.Pointer[error] // see Failure
	// AskTime is the timeout for asking whether the node is still a member.
	AskTime time.Duration

	planning     sync.Mutex // protects the planner's random source
	catchup      catchup
	updatingSelf base.Coalescer // see UpdateSelf
	tending      base.Coalescer // see reconcileLoop
	restoring    base.Coalescer // see restoreAllReplicas
	changing     base.LongMutex // held from the choice of a change of members to its end
	healing      healing
	survey       surveyor
	// admitting keeps an older server from joining while an upgrade is being finished.
	admitting base.LongMutex
	runTime   atomic.Int64 // in nanoseconds; see WatchUpgrade
	// foreignClusters holds the names of the clusters that were found to have their own meta group.
	foreignClusters sync.Map
	warnedForgotten atomic.Bool // see checkForgotten
}

// NewMember returns a Member and registers its handlers for calls from other nodes. The node
// becomes a member when Join is called.
func NewMember(view *Viewer, cfg Config) (m *Member, err error) {
	m = &Member{Viewer: view, cfg: cfg, AskTime: callTimeout, Requests: Requests{tasks: cfg.Tasks, calls: cfg.Calls, meta: view}}
	MethodJoin.Handle(cfg.Calls, m.handleJoin)
	MethodPropose.Handle(cfg.Calls, m.handlePropose)
	methodIsGone.Handle(cfg.Calls, m.handleIsGone)
	methodAnswered.Handle(cfg.Calls, m.Requests.handleAnswered)
	methodStanding.Handle(cfg.Calls, m.handleStanding)
	m.survey.linked = make(chan struct{}, 1)
	m.changing, m.admitting = base.NewLongMutex(), base.NewLongMutex()
	m.handleHealingCalls()
	m.handleUpgradeCalls()
	m.boot, err = newBootstrap(bootConfig{
		FS: cfg.FS, Dir: cfg.Dir, Identity: cfg.Identity, Log: cfg.Logger, Self: cfg.Server.Self, Roster: cfg.Roster,
		Peers: cfg.Peers.Near, FarPeers: cfg.Peers.Far, Name: m.NodeName, IsEmpty: m.IsEmptySurely, Calls: cfg.Calls,
	})
	return m, err
}

// Failure returns the error that keeps this node from working as a member, or nil.
func (m *Member) Failure() error {
	if err := m.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (m *Member) setFailure(err error) { m.failure.Store(&err) }

const (
	// callTimeout is the timeout of a call to a near node.
	callTimeout = 2 * time.Second
	// proposalTimeout is how long a proposal may take to be applied.
	proposalTimeout = 10 * time.Second
)

// Join finds or forms the meta group, then opens this node's replica.
func (m *Member) Join() {
	for !m.boot.IsDecided() {
		ctx, cancel := context.WithTimeout(m.cfg.Context, m.cfg.Peers.Patience(5*time.Second))
		attempt := m.boot.Attempt
		if m.cfg.Cluster == "" && m.boot.Membership() == nil {
			attempt = m.boot.Alone
		}
		err := attempt(ctx)
		cancel()
		if err != nil && m.cfg.Context.Err() == nil {
			m.cfg.Logger.Warnf("JetStream is not yet a member of a meta group: %v", err)
		}
		if !m.boot.IsDecided() && !m.cfg.Pause(attemptPause) {
			return
		}
	}
	g, err := m.open(m.boot.Membership())
	if err != nil {
		m.cfg.Logger.Errorf("JetStream cannot open the meta group: %v", err)
		m.setFailure(err)
		return
	}
	m.SetReplica(g)
	if m.cfg.Joined != nil {
		m.cfg.Joined()
	}
	m.cfg.Server.Changed()
	m.Reconcile()
	m.catchUp()
	m.watchRemoval()
}

// open opens the replica that a membership names and starts its group.
func (m *Member) open(as *storedir.Membership) (*Replica, error) {
	g, err := newReplica(m.replicaConfig(), as.Replica)
	if err != nil {
		return nil, err
	}
	if m.cfg.Cluster == "" {
		err = m.cfg.Server.OpenAlone(g, as)
	} else if err = g.Open(as); base.IsCorrupt(err) {
		return m.replaceReplica(as, err)
	}
	if err != nil {
		return nil, err
	}
	return g, nil
}

func (m *Member) replicaConfig() replicaConfig {
	return replicaConfig{
		Host: m.cfg.Host, Log: m.cfg.Stores.FileLog, DB: m.cfg.Stores.FileDB, Clock: m.cfg.Clock, Alone: m.cfg.Cluster == "",
		Checkpoints: &m.cfg.Stores.Checkpoints, Measures: &m.Measures, Watcher: m,
	}
}

func (m *Member) earlier(a *meta.Assignment) { m.cfg.Server.Earlier(a) }

func (m *Member) restored() { m.cfg.Server.Changed() }

// applied handles the effects of a command. It runs on the apply worker.
func (m *Member) applied(g *Replica, e meta.Effects) {
	m.cfg.Server.Applied(g, e)
	if g.Leads() {
		m.reportMoves(e.Changed)
	}
	if slices.ContainsFunc(e.Changed, func(c meta.Change) bool { return c.After != nil && isUnderReplicated(c.After) }) {
		m.RestoreReplicas()
	}
	if len(e.Changed) > 0 && g.Leads() && g.LeavesRemoved(e.Changed) {
		m.Reconcile()
	}
	if len(e.Nodes) > 0 {
		m.noteRemoval(e.Nodes)
		m.Reconcile()
		m.RestoreReplicas()
		m.UpdateSelf()
	}
}

// awaitLeader waits up to callTimeout for the meta group to have a leader that is ready.
func (m *Member) awaitLeader() {
	for until := m.cfg.Clock.Now().Add(callTimeout); m.cfg.Clock.Now().Before(until); {
		if g := m.MetaReplica(); g != nil {
			if l := g.Leader(); l.Ready || l.Leader != 0 && !l.Self {
				return
			}
		}
		if !m.cfg.Pause(attemptPause) {
			return
		}
	}
}

// Removed returns ErrRemoved if this node knows that it was removed from the cluster.
func (m *Member) Removed() error {
	if x := m.NodeByID(m.cfg.Identity.Node); m.catchup.removed.Load() || x != nil && x.Removed {
		return ErrRemoved
	}
	return nil
}

// noteRemoval logs an error if the changes remove this node from the cluster.
func (m *Member) noteRemoval(changed []*meta.Node) {
	for _, x := range changed {
		if x.ID == m.cfg.Identity.Node && x.Removed {
			m.cfg.Logger.Errorf("JetStream: %v", ErrRemoved)
		}
	}
}

func (m *Member) numNodes() (n int) {
	m.View(func(s *meta.State) { n = len(s.Nodes()) })
	return n
}

// IsMember reports whether the meta state lists this node, and not another node that replaced it.
func (m *Member) IsMember() bool { return m.NodeByID(m.cfg.Identity.Node) != nil }

// Counts reports whether a node is a member that was not removed. Until this node's meta state is
// confirmed, every linked node counts as well.
func (m *Member) Counts(id base.NodeID) bool {
	if x := m.NodeByID(id); x != nil {
		return !x.Removed
	}
	return m.cfg.Peers.Linked(id) && !m.Confirmed()
}

// Confirm waits until this node has applied everything that the group had committed before the
// call.
func (m *Member) Confirm(ctx context.Context) error {
	g := m.MetaReplica()
	if g == nil {
		return ErrNoLeader
	}
	return g.Group().AwaitCommitted(ctx)
}

func (m *Member) handleJoin(ctx context.Context, from base.NodeID, req JoinRequest) (JoinAnswer, error) {
	if a, ok := m.boot.AdmitFirst(from); ok && !req.Member && m.mayBeFirst(from, a.Replica) {
		return a, nil
	}
	g := m.MetaReplica()
	if g == nil {
		return JoinAnswer{}, ErrNoLeader
	}
	if !g.Leads() {
		return JoinAnswer{Leader: g.Leader().LeaderNode}, nil
	}
	isForgotten, err := m.checkForgotten(req)
	if err != nil {
		return JoinAnswer{}, err
	}
	if x := m.NodeByID(req.Node); req.Member && x != nil && x.Name != req.Name { // the node was renamed
		if _, err := g.Propose(ctx, &meta.NodeRename{Node: req.Node, Name: req.Name}); err != nil {
			return JoinAnswer{}, err
		}
	}
	m.admitting.Lock()
	result, err := g.Propose(ctx, &meta.NodeJoin{
		Name: req.Name, Node: req.Node, Cluster: req.Cluster, Tags: req.Tags, Room: req.Room, Member: req.Member, Protocol: m.cfg.Peers.Protocol(req.Node),
	})
	m.admitting.Unlock()
	if err != nil {
		return JoinAnswer{}, err
	}
	if req.Member && result.Err == apierr.JSClusterServerNotMemberErr {
		a := JoinAnswer{Removed: true}
		g.View(func(s *meta.State) { a.Dispensable = s.IsDispensable(req.Node) })
		return a, nil
	}
	if result.Err != nil {
		return JoinAnswer{}, result.Err
	}
	m.Reconcile()
	a := JoinAnswer{Replica: result.Node.Replica, Forgotten: isForgotten}
	g.View(func(s *meta.State) { a.ClusterID = s.ClusterID() })
	return a, nil
}

// mayBeFirst reports whether a founding voter is still a member, as far as this node knows. It is
// asked about a voter that does not yet know that the group was formed.
func (m *Member) mayBeFirst(node base.NodeID, replica base.ReplicaID) bool {
	ok := true
	m.View(func(s *meta.State) {
		if s.ClusterID() != "" {
			x := s.NodeByID(node)
			ok = x != nil && !x.Removed && x.Replica == replica
		}
	})
	return ok
}

// Reconcile makes the leader bring the members of the meta group in line with
// the nodes that the state names.
func (m *Member) Reconcile() {
	if g := m.MetaReplica(); g != nil && g.Leads() {
		m.tending.Run(m.cfg.Spawn, m.reconcileLoop)
	}
}

// Raft returns the Raft status of this node's meta replica, or false if there is no replica yet.
func (m *Member) Raft() (rafthost.Status, bool) {
	g := m.MetaReplica()
	if g == nil {
		return rafthost.Status{}, false
	}
	return g.Group().Status(), true
}

// GroupID returns the ID of the meta group that this node is a member of, or "" before it has
// joined.
func (m *Member) GroupID() string {
	if as := m.boot.Membership(); as != nil && as.Decided {
		return as.ClusterID
	}
	return ""
}

// HasFoundGroup reports whether this node, in its last attempt to join, has met a member of a meta
// group in its cluster.
func (m *Member) HasFoundGroup() bool { return m.boot.found.Load() }

// NoLeader returns the error to report when the meta group has no known leader.
func (m *Member) NoLeader(voters int) error {
	if m.cfg.Cluster == "" && voters > 1 {
		return fmt.Errorf("JetStream store belongs to one of %d servers of a cluster, and this server is in none: configure the cluster, or another store_dir. "+
			"If the other servers are lost, weir scrub --export gets the streams out", voters)
	}
	if s := m.Stalemate(); s != nil {
		return fmt.Errorf("JetStream has not established contact with a meta leader: %s", s.Cause())
	}
	return errors.New("JetStream has not established contact with a meta leader")
}

// Broken returns the error that stopped this node's meta replica, provided that no other node is
// linked that could be asked instead.
func (m *Member) Broken() error {
	g := m.MetaReplica()
	if g == nil || len(m.Others()) > 0 {
		return nil
	}
	return g.Failure()
}
