package jetstream

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
	"weir/internal/jetstream/members"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
)

// Problem describes why a stream, or one of its consumers, does not work on this node.
type Problem struct {
	Account, Stream string
	Consumer        string // empty if the problem concerns the stream
	// Missing means that the stream or consumer was asked for by name and does not exist.
	Missing bool
	// Lasting means that neither time nor a restart solves the problem, because data is lost or the
	// disk is full. An operator has to act.
	Lasting bool
	Err     error // what is wrong; nil when Missing
}

func (a *Problem) Error() string {
	switch {
	case a.Missing && a.Consumer != "":
		return fmt.Sprintf("JetStream consumer %q not found for stream %q on account %q", a.Consumer, a.Stream, a.Account)
	case a.Missing:
		return fmt.Sprintf("JetStream stream %q not found on account %q", a.Stream, a.Account)
	}
	return fmt.Sprintf("JetStream stream '%s > %s' %v", a.Account, a.Stream, a.Err)
}

// Healthy returns nil if this node is a member of the meta group, has caught up with it, and all
// replicas that are assigned to it work. A replica that lacks only disk space counts as working,
// unless it waits to be filled again. Healthy does not block.
func (n *Node) Healthy() error {
	if err := n.MetaHealth(); err != nil {
		return err
	}
	if err := n.Failure(); err != nil {
		return err
	}
	for _, p := range n.problems("", "") {
		if !p.Lasting || !diskwatch.LacksRoom(p.Err) {
			return p
		}
	}
	return nil
}

// MetaHealth returns nil if this node has joined the meta group, knows its leader, and has applied
// the entries that were in the meta log when the node started.
func (n *Node) MetaHealth() error {
	if err := n.disk.Err(); err != nil { // checked first, because the later checks may wait for the disk
		return fmt.Errorf("JetStream: %w", err)
	}
	g := n.MetaReplica()
	if g == nil {
		return errors.Join(n.meta.NoLeader(0), n.Failure())
	}
	if err := n.meta.Removed(); err != nil {
		return err
	}
	status := g.Group().Status()
	if status.Err != nil {
		return fmt.Errorf("JetStream meta replica stopped: %w", status.Err)
	}
	if status.Leader.Leader == 0 {
		return n.meta.NoLeader(len(status.Voters))
	}
	if !members.Votes(&status) {
		return errors.New("JetStream is still recovering meta layer: this node does not count for the majority yet")
	}
	// Entries at the end of the log that no other node has may be truncated and never applied. So
	// the goal is at most the log's current last index.
	if err := behind(&status, min(g.Replayed(), status.LastIndex)); err != nil {
		return fmt.Errorf("JetStream is still recovering meta layer: %w", err)
	}
	if !g.Initialised() {
		return errors.New("JetStream is still recovering meta layer: its first nodes are not known yet")
	}
	if why := n.held.Load(); why != nil && g.Leads() {
		return fmt.Errorf("JetStream waits: %w", *why)
	}
	return nil
}

// behind returns an error if a replica has not applied its log up to the index least, or lags
// behind its leader by more than replica.HealthyLag.
func behind(st *rafthost.Status, least uint64) error {
	switch {
	case st.Leader.Self && !st.Leader.Ready:
		return errors.New("entries of former terms are being applied")
	case st.Applied < least:
		return fmt.Errorf("applied %d of %d entries of its log", st.Applied, least)
	case st.Behind == math.MaxInt64:
		return errors.New("it has not caught up with its leader since this server started")
	case st.Behind > replica.HealthyLag:
		return fmt.Errorf("it is %v behind its leader", st.Behind.Round(time.Second))
	}
	return nil
}

// Failure returns an error that concerns this node as a whole, or nil. The causes are a disk that
// hangs, a permanent failure of the meta group or the store, a failed checkpoint, a log that cannot
// create its next file, and a link to a server of a foreign cluster. A full disk is not a failure:
// see Warnings.
func (n *Node) Failure() error {
	if err := n.disk.Err(); err != nil {
		return fmt.Errorf("JetStream: %w", err)
	}
	if err := n.lastingFailure(); err != nil {
		return err
	}
	if err := n.stores.Failure(); err != nil && !diskwatch.LacksRoom(err) {
		return fmt.Errorf("JetStream checkpoint: %w", err)
	}
	if err := n.stores.FileLog.SpaceErr(); err != nil && !diskwatch.LacksRoom(err) {
		return fmt.Errorf("JetStream cannot make the next file of its log: %w", err)
	}
	return n.Foreign()
}

// Warnings lists the problems that do not make this node unhealthy:
//   - Its disk is full. Clients must still be able to connect, to read, purge and delete.
//   - Its clock is wrong or a route is missing. Other servers lead its streams.
//   - Not all servers save their backups in the same place.
//   - Messages were lost, or replicas diverged, because servers were set back to older disks.
//   - The cluster has continued from it, because most servers came back with empty stores.
//   - It keeps former replicas, because not all replicas of their streams work.
func (n *Node) Warnings() (list []Warning) {
	add := func(about Topic, errs ...error) {
		for _, err := range errs {
			if err != nil {
				list = append(list, Warning{about, err})
			}
		}
	}
	if err := n.disk.FS.Room.Err(); err != nil {
		add(AboutRoom, fmt.Errorf("JetStream: %w", n.withAdvice(err)))
	} else if err := n.stores.Failure(); diskwatch.LacksRoom(err) {
		add(AboutRoom, fmt.Errorf("JetStream checkpoint: %w", err))
	} else if err := n.stores.FileLog.SpaceErr(); diskwatch.LacksRoom(err) {
		add(AboutRoom, fmt.Errorf("JetStream has no room for its log: %w", err))
	}
	add(AboutSlowDisk, n.slowDisk())
	add(AboutClock, n.clocks.Problem())
	add(AboutRoutes, n.routes.Problem())
	if err := n.BackupsDiffer(); err != nil {
		add(AboutBackups, fmt.Errorf("backups: %w", err))
	}
	add(AboutOlderDisks, slices.Concat(n.setBackWarnings(), n.keeper.Problems())...)
	add(AboutEmptyStores, n.meta.Continued())
	add(AboutKeptCopies, n.surplus.problems()...)
	return list
}

// Warning is a problem that does not make a node unhealthy.
type Warning struct {
	About Topic
	error
}

// Topic says what a Warning is about.
type Topic int

// The topics of warnings.
const (
	AboutRoom Topic = iota
	AboutSlowDisk
	AboutClock
	AboutRoutes
	AboutBackups
	AboutOlderDisks
	AboutKeptCopies
	AboutEmptyStores
)

// Problems lists the problems of the streams that are assigned to this node. The arguments narrow
// the list to an account, a stream and a consumer; empty ones match everything. A stream or
// consumer that is named but does not exist is reported as Missing.
func (n *Node) Problems(account, stream, consumer string) []*Problem {
	if stream != "" && !n.HasStream(account, stream) {
		return []*Problem{{Account: account, Stream: stream, Missing: true}}
	}
	list := n.problems(account, stream)
	slices.SortFunc(list, func(a, b *Problem) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Stream, b.Stream))
	})
	if len(list) == 0 && consumer != "" {
		if s := n.Stream(account, stream); s != nil && !s.HasConsumer(consumer) {
			list = append(list, &Problem{Account: account, Stream: stream, Consumer: consumer, Missing: true})
		}
	}
	return list
}

// problems lists the problems of the replicas that this node answers for, in no order.
func (n *Node) problems(account, stream string) (list []*Problem) {
	var wanted []*meta.Assignment
	n.View(func(s *meta.State) {
		s.All(func(a *meta.Assignment) bool {
			if (account == "" || a.Account == account) && (stream == "" || a.Name == stream) {
				wanted = append(wanted, a)
			}
			return true
		})
	})
	for _, a := range wanted {
		r, isWanted, _ := a.ReplicaOn(n.cfg.Identity.Node)
		var err error
		switch {
		case a.Unsupported(api.Level) != "":
		case isWanted:
			err = cmp.Or(n.replicaHealth(a, r), n.lostVote(a))
		default:
			err = cmp.Or(n.leavingHealth(a), n.lostVote(a))
		}
		if err != nil {
			list = append(list, &Problem{Account: a.Account, Stream: a.Name, Err: err, Lasting: n.isLasting(a, r, err)})
		}
	}
	return list
}

// isLasting reports whether the problem of a replica lasts until an operator acts: the stream has
// lost too many replicas, its only replica is damaged, or there is no room.
//
// The exception is a lost replica that cannot be filled again on a disk that is not full. It fails
// the probe, because an operator who replaces disks one by one must not go on to the next.
func (n *Node) isLasting(a *meta.Assignment, r base.Replica, err error) bool {
	if diskwatch.LacksRoom(err) {
		return slices.Contains(a.Members, r) || a.Receives(r) || n.IsDiskFull()
	}
	return a.Loss() != "" && a.Survey == nil || len(a.Replicas) == 1 && base.IsCorrupt(n.FailureOf(a.Group, r))
}

// Loss returns a text for operators if a stream has lost too many replicas to elect a leader. It is
// empty otherwise.
func (n *Node) Loss(a *meta.Assignment) string { return n.meta.Loss(a) }

// Broken returns a text for operators if so many replicas of a stream have failed, on servers that
// are online, that the rest is no majority. It is empty otherwise.
func (n *Node) Broken(a *meta.Assignment) string {
	if err := n.meta.FailedReplicas(a); err != nil {
		return err.Error()
	}
	return ""
}

// lastingFailure returns the error that has stopped the meta replica or the stores, or nil.
func (n *Node) lastingFailure() error { return cmp.Or(n.meta.Failure(), n.stores.Broken()) }

// NeedsRestart returns the error that has stopped JetStream on this node until the next restart. It
// returns nil while JetStream works, and for corruption, which a restart would not repair.
func (n *Node) NeedsRestart() error {
	err := n.lastingFailure()
	if err == nil || base.IsCorrupt(err) {
		return nil
	}
	return err
}

// replicaHealth returns why the replica r, which is assigned to this node, is not healthy, or nil.
// The replica of a new stream, or the target of a move, is healthy unless it has failed.
func (n *Node) replicaHealth(a *meta.Assignment, r base.Replica) error {
	s, isNew := n.ByGroup(a.Group), n.isNew(a, r) || n.isArriving(a, r)
	if s == nil || s.Replica() != r.ID {
		if why := n.FailureOf(a.Group, r); why != nil {
			return fmt.Errorf("is not open on this server: %w", why)
		}
		if isNew {
			return nil
		}
		return errors.New("is not open on this server")
	}
	if err := s.Failure(); err != nil {
		return fmt.Errorf("has failed on this server: %w", err)
	}
	if err := s.InstallFailure(); err != nil {
		return fmt.Errorf("is not current: this server cannot store what it lacks: %w", err)
	}
	status := s.Group().Status()
	switch {
	case status.Err != nil:
		return fmt.Errorf("has failed on this server: %w", status.Err)
	case status.Leader.Leader == 0:
		if why := n.meta.WhyLeaderless(a); why != nil {
			return fmt.Errorf("has no leader: %w", why)
		}
		if isNew {
			return nil
		}
		if status.Rival != 0 {
			return fmt.Errorf("has no leader: its replicas here and on %s differ, because servers were set back to older disks. Start its other servers", n.NodeName(status.Rival))
		}
		return errors.New("has no leader")
	case isNew:
		return nil
	case !s.Exists():
		return errors.New("is not current: it has not been made yet")
	}
	if err := behind(&status, 0); err != nil {
		return fmt.Errorf("is not current: %w", err)
	}
	if !members.Votes(&status) {
		return errors.New("is not current: it does not count for the majority yet")
	}
	return nil
}

// A new replica fails no probe while a move fills it. So the old server has to answer for its vote
// until the new one has it, or an operator would stop the next server too early.

// lostVote returns an error if a stream that moves counts on a replica which this server has lost.
func (n *Node) lostVote(a *meta.Assignment) (err error) {
	if a.IsFilled() {
		return nil
	}
	n.View(func(s *meta.State) {
		if s.AnswersForLostVote(a, n.ID()) {
			err = errors.New("has too few working replicas: one has lost its data, and the new one is still being filled")
		}
	})
	return err
}

// leavingHealth is replicaHealth for a stream that does not want a replica on this node.
func (n *Node) leavingHealth(a *meta.Assignment) error {
	r, _, here := a.ReplicaOn(n.ID())
	if !here || !slices.Contains(a.Members, r) || a.IsFilled() {
		return nil
	}
	// A replica that keeps up is healthy, also while the group removes it.
	if s := n.ByGroup(a.Group); s != nil && s.Replica() == r.ID && s.KeepsUp() {
		return nil
	}
	return n.replicaHealth(a, r)
}

// createTime is how long the creation of a stream may take on a busy server before it counts as a
// fault.
const createTime = 10 * time.Second

// isNew reports whether r is one of the first replicas of a stream that was created less than
// createTime ago. Such a replica does not make the server unhealthy, or clients that create streams
// would take the server out of service. This does not apply if the server has restarted since the
// stream was created.
func (n *Node) isNew(a *meta.Assignment, r base.Replica) bool {
	created, now := time.Unix(0, a.Created), n.cfg.Clock.Now()
	return !created.Before(n.started) && now.Sub(created).Abs() < createTime && slices.Contains(a.Initial, r)
}

// isArriving reports whether a move or a scale is filling r, or has just filled it. As with isNew,
// that does not apply to a change from before the server's start: a rolling restart waits for it.
func (n *Node) isArriving(a *meta.Assignment, r base.Replica) bool {
	if a.Reconfig != nil && a.Reconfig.Started < n.started.UnixNano() {
		return false
	}
	s := n.ByGroup(a.Group)
	return a.Receives(r) || s != nil && s.Replica() == r.ID && s.IsArriving()
}
