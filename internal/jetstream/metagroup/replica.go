// Package metagroup implements a server's part in the meta group, the Raft group whose state lists
// the streams and servers. It contains the server's replica, its duties as a member, and its duties
// as the leader. Package jetstream acts on the streams that the state assigns.
package metagroup

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"weir/internal/base"
	"weir/internal/raft/rafthost"
	"weir/internal/raft/raftlog"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
	"weir/internal/store/storedir"
)

// replicaConfig gives a Replica access to its node.
type replicaConfig struct {
	Host  *rafthost.Host
	Log   *raftlog.Log
	DB    *msgstore.DB
	Clock base.Clock
	// Alone means that the server is standalone, so no other server can repair a damaged log.
	Alone bool
	// Checkpoints is held while DB is made durable.
	Checkpoints sync.Locker

	Measures *Measures
	Watcher  replicaWatcher
}

// replicaWatcher is told what happens to a Replica. It is the Member.
type replicaWatcher interface {
	// earlier is called with each stream that the node may have had before it started.
	earlier(*meta.Assignment)
	// adoptFormat is called before the state gets a format, and so before anything is stored in it.
	adoptFormat(format int) error
	// applied receives the effects of a command. restored is called after a snapshot from another
	// member was installed. Both run on the apply worker.
	applied(*Replica, meta.Effects)
	restored()
	leaderChanged(before, now *rafthost.LeaderInfo)
	// Reconcile is called when the members have changed.
	Reconcile()
	// stopped is called with the reason when the replica has failed.
	stopped(error)
}

// Replica is this node's replica of the meta group. The state lives in memory; its snapshot is
// written to the store at checkpoints, and the log is replayed from there.
type Replica struct {
	cfg   replicaConfig
	id    base.ReplicaID
	store *msgstore.Store
	group *rafthost.Group

	mu    sync.RWMutex
	state *meta.State

	lead    atomic.Pointer[rafthost.LeaderInfo]
	voters  atomic.Pointer[[]base.Replica]
	failure atomic.Pointer[error] // the error that stopped the replica
	results *rafthost.Proposals   // each result is a meta.Result
	term    uint64                // term of the last applied entry; apply worker only
	// replayed is the last index that the log held when the node started. Entries up to that index
	// date from an earlier run of the node.
	replayed uint64
	written  uint64 // index of the snapshot in the store; checkpoints only
}

var _ rafthost.WholeMachine = (*Replica)(nil)

// newReplica returns a replica with the state that its store holds. Open starts its Raft group.
func newReplica(cfg replicaConfig, id base.ReplicaID) (*Replica, error) {
	r := &Replica{cfg: cfg, id: id, state: meta.New(), results: rafthost.NewProposals(cfg.Clock)}
	r.lead.Store(&rafthost.LeaderInfo{})
	r.voters.Store(new([]base.Replica))
	store, err := cfg.DB.Store(base.MetaGroup, id)
	if err != nil {
		return nil, fmt.Errorf("open meta store: %w", err)
	}
	r.store = store
	return r, r.load()
}

// Open starts the Raft group from its log. After an error it may be called again.
func (r *Replica) Open(m *storedir.Membership) (err error) {
	r.replayed, err = r.cfg.Log.Group(base.MetaGroup, r.id).LastIndex()
	if err != nil {
		return fmt.Errorf("open meta log: %w", err)
	}
	if m.Replaced {
		r.replayed = max(r.replayed, 1) // so that Restore calls Earlier
	}
	r.group, err = r.cfg.Host.Open(rafthost.GroupConfig{
		ID: base.MetaGroup, Name: "JetStream meta group", Replica: r.id, Members: m.Initial, Machine: r,
		KeepsCommit: true, // so that no restart forgets why a replica was removed
	})
	if err != nil {
		return fmt.Errorf("open meta group: %w", err)
	}
	return nil
}

// ID returns the replica's ID in the group.
func (r *Replica) ID() base.ReplicaID { return r.id }

// Group returns the Raft group. It is valid once Open has returned.
func (r *Replica) Group() *rafthost.Group { return r.group }

// Replayed returns the last index that the log held when the node started.
func (r *Replica) Replayed() uint64 { return r.replayed }

// Leader returns the group's leader, as far as this replica knows.
func (r *Replica) Leader() *rafthost.LeaderInfo { return r.lead.Load() }

// Leads reports whether this node leads the meta group and has applied all entries of earlier
// terms.
func (r *Replica) Leads() bool {
	l := r.lead.Load()
	return l.Self && l.Ready
}

// Voters returns the members that vote.
func (r *Replica) Voters() []base.Replica { return *r.voters.Load() }

// Failure returns the error that stopped the replica, or nil while it works.
func (r *Replica) Failure() error {
	if p := r.failure.Load(); p != nil {
		return *p
	}
	return nil
}

// View calls read with the state, and no entry is applied during the call. read may keep
// assignments and nodes, but not the state itself.
func (r *Replica) View(read func(*meta.State)) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	read(r.state)
}

// Initialised reports whether this replica has applied the group's first command. All other
// commands fail until then.
func (r *Replica) Initialised() (yes bool) {
	r.View(func(s *meta.State) { yes = s.ClusterID() != "" })
	return yes
}

// Assigns reports whether a node should have a replica of a group.
func (r *Replica) Assigns(id base.GroupID, node base.NodeID) (here bool) {
	r.View(func(s *meta.State) {
		if a := s.ByGroup(id); a != nil {
			_, _, here = a.ReplicaOn(node)
		}
	})
	return here
}

// LeavesRemoved reports whether the changes may have moved a replica off a removed node. Once such
// a node has no replicas left, it leaves the meta group too.
func (r *Replica) LeavesRemoved(changes []meta.Change) (leaves bool) {
	r.View(func(s *meta.State) {
		leaves = slices.ContainsFunc(changes, func(c meta.Change) bool { return c.Before != nil && s.LeavesRemoved(c.Before) })
	})
	return leaves
}

// Propose proposes a command on this node, which must lead.
func (r *Replica) Propose(ctx context.Context, body meta.Body) (meta.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, proposalTimeout)
	defer cancel()
	now := r.cfg.Clock.Now().UnixNano()
	result, err := r.results.Propose(ctx, r.group, func(seq uint64) []byte {
		return meta.Command{Proposer: r.id, Seq: seq, Time: now, Body: body}.Encode()
	})
	answer, _ := result.(meta.Result)
	return answer, err
}

// Apply applies committed commands.
func (r *Replica) Apply(entries []rafthost.Entry) error {
	for i := range entries {
		e := &entries[i]
		if e.Term > r.term {
			r.term = e.Term
			r.results.TermStarted(e.Term)
		}
		if e.Data == nil {
			r.mu.Lock()
			r.state.Skip(e.Index)
			r.mu.Unlock()
			continue
		}
		cmd, err := meta.Decode(e.Data)
		if err == nil {
			err = r.cfg.Watcher.adoptFormat(cmd.Format())
		}
		if err != nil {
			return err
		}
		r.mu.Lock()
		effects := r.state.Apply(e.Index, cmd)
		if e.Index <= r.replayed {
			for _, c := range effects.Changed {
				r.cfg.Watcher.earlier(c.After)
			}
		}
		r.mu.Unlock()
		r.cfg.Watcher.applied(r, effects)
		if effects.Proposer == r.id {
			r.results.Answer(effects.Seq, effects.Result)
		}
	}
	return nil
}

// Applied returns the index of the last entry that was applied to the state.
func (r *Replica) Applied() uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.state.Applied()
}

// LeaderChange records the new leader.
func (r *Replica) LeaderChange(l rafthost.LeaderInfo) {
	before := r.lead.Swap(&l)
	if before.Self && (!l.Self || before.Term != l.Term) {
		r.results.LeadershipLost()
	}
	r.cfg.Watcher.leaderChanged(before, &l)
}

// MembersChange records the new voters.
func (r *Replica) MembersChange(voters, _ []base.Replica) {
	r.voters.Store(&voters)
	r.cfg.Watcher.Reconcile()
}

// Stopped records the error that stopped the replica.
func (r *Replica) Stopped(err error) {
	r.failure.Store(&err)
	r.lead.Store(&rafthost.LeaderInfo{Term: r.lead.Load().Term})
	r.results.FailAll()
	r.cfg.Watcher.stopped(err)
}
