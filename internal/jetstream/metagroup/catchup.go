package metagroup

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/members"
	"weir/internal/state/meta"
)

// catchup tracks whether this node's meta state is up to date. After a start, the state is from the
// time of the last stop, and streams may have been deleted or recreated elsewhere since. Their old
// replicas on this node would lead alone and acknowledge messages that no client would ever see. So
// this node leads no stream until the state is current.
type catchup struct {
	confirmed   atomic.Bool // the state has caught up
	partitioned atomic.Bool // the node finds no leader to catch up with
	current     atomic.Bool // the local replicas match the state
	late        atomic.Bool // see IsLate
	// removed means that the other members have removed this node from the cluster.
	removed atomic.Bool
	// dispensable means that, in addition, no stream needs the data in this node's store.
	dispensable atomic.Bool
}

const (
	// catchUpPause is the pause between two attempts to catch up. The first pauses are shorter,
	// starting at firstCatchUpPause, because a new meta group needs only a moment to learn its
	// members.
	catchUpPause      = 100 * time.Millisecond
	firstCatchUpPause = 2 * time.Millisecond
	// removedPause is how often a removed node asks whether its store is still needed.
	removedPause = 5 * time.Second
	// partitionedAfter is how long a node waits for more peers when it reaches too few to elect a
	// meta leader. After that it continues with the meta state that it had before it stopped.
	partitionedAfter = 5 * time.Second
	// leaderlessAfter is the same wait for a node that reaches enough of the voters that it knows.
	// They may have lost their votes while it was offline.
	leaderlessAfter = 10 * time.Second
	// lateAfter is how long a node may try to catch up before it gives its leaderships away.
	lateAfter = 2 * time.Second
)

// catchUp waits until this node's meta state is as new as that of the group.
func (m *Member) catchUp() {
	f, g := &m.catchup, m.MetaReplica()
	pause := firstCatchUpPause
	began := m.cfg.Clock.Elapsed()
	for led := began; !m.isCaughtUp(g) || !m.IsMember(); g = m.MetaReplica() {
		now := m.cfg.Clock.Elapsed()
		if g.Leader().Leader != 0 || f.removed.Load() {
			led = now
		}
		isCutOff := (!m.seesMajority(g) && now-began >= partitionedAfter) || now-led >= leaderlessAfter
		m.setLate(!f.current.Load() && now-began >= lateAfter)
		if !f.current.Load() && isCutOff {
			if !f.partitioned.Load() {
				m.noteRunAlone()
				f.partitioned.Store(true)
				m.cfg.Logger.Warnf("JetStream has no meta quorum: streams keep running, but none can be created, changed or deleted until a majority of servers is online")
				if m.cfg.Cluster == "" {
					m.cfg.Logger.Errorf("%v", m.NoLeader(len(g.Group().Status().Voters)))
				}
			}
			m.cfg.Server.Changed()
		}
		if err := m.askMembership(g); err != nil {
			m.cfg.Logger.Debugf("Ask whether this node is a member: %v", err)
		}
		if f.removed.Load() {
			pause = removedPause
		}
		if f.dispensable.Load() || !m.cfg.Pause(pause) {
			return
		}
		pause = min(2*pause, catchUpPause)
	}
	m.setLate(false)
	m.cfg.Server.CaughtUp()
	f.confirmed.Store(true)
	m.cfg.Server.Changed()
	// A node that was removed before it started may still have replicas to hand over.
	m.awaitDispensable(g)
}

// IsLate reports whether this node has waited for a current meta state for so long that it should
// take no leaderships, because it could not serve their streams.
func (m *Member) IsLate() bool { return m.catchup.late.Load() }

func (m *Member) setLate(late bool) {
	if m.catchup.late.Swap(late) != late {
		m.cfg.Server.LateChanged()
	}
}

// isCaughtUp waits a short time for this member to apply everything that the group had committed
// before the call. It reports whether the member did.
func (m *Member) isCaughtUp(g *Replica) bool {
	ctx, cancel := context.WithTimeout(m.cfg.Context, m.cfg.Peers.Patience(time.Second))
	defer cancel()
	return g.Group().AwaitCommitted(ctx) == nil
}

// seesMajority reports whether this node is linked to enough members to elect a leader.
func (m *Member) seesMajority(g *Replica) bool {
	return members.IsMajority(g.Group().Status().Voters, func(r base.Replica) bool { return m.cfg.Peers.Linked(r.Node) })
}

// askMembership asks the meta leader whether this node, which receives no entries from the group,
// is still a member. If another store has taken this store's place in the meantime, the node
// rejoins under a new replica ID.
func (m *Member) askMembership(g *Replica) error {
	ctx, cancel := context.WithTimeout(m.cfg.Context, m.cfg.Peers.Patience(m.AskTime))
	defer cancel()
	// A suspended server does not answer. The group may elect another leader long before the
	// request times out, and a member that has caught up with that leader needs no answer.
	m.cfg.Spawn(func() {
		if g.Group().AwaitCommitted(ctx) == nil && m.IsMember() && m.Removed() == nil {
			cancel()
		}
	})
	ask := m.newIdentity
	if base.IsCorrupt(g.Failure()) {
		ask = m.newReplica
	}
	a, err := ask(ctx, g.ID())
	switch {
	case errors.Is(err, ErrRemoved):
		m.comeBack(a.Dispensable)
		return nil
	case err != nil || a.Replica == 0:
		return err
	}
	return m.rejoin(g, a)
}

// comeBack lets a node that was removed before it started rejoin with an empty store, once no
// stream needs the data in its old store.
func (m *Member) comeBack(isDispensable bool) {
	first := !m.catchup.removed.Swap(true)
	switch {
	case !isDispensable || m.cfg.StartAnew == nil:
		if first {
			m.cfg.Logger.Errorf("JetStream: %v", ErrRemoved)
		}
	default:
		m.catchup.dispensable.Store(true)
		m.cfg.Logger.Noticef("JetStream: this server was removed from the cluster and joins again with an empty store")
		m.cfg.StartAnew()
	}
}

// newIdentity asks the other members of the meta group for this node's current replica ID. The
// answer names a replica only if the ID differs from open, the ID of the open replica.
func (m *Member) newIdentity(ctx context.Context, open base.ReplicaID) (a JoinAnswer, err error) {
	req := m.cfg.Server.Self()
	req.Member, req.Voters = true, m.voterNames()
	for _, h := range m.greetMembers(ctx) {
		a, err := m.boot.Ask(ctx, h.Node, req)
		switch {
		case err != nil:
			return a, err
		case a.Removed:
			return a, ErrRemoved
		case a.Replica != 0 && a.Replica != open:
			return a, nil
		}
	}
	return a, nil
}

// greetMembers greets the other members of this node's meta group and returns their answers. It
// leaves out servers of other eras, and of other meta groups, whose replicas have the same IDs.
func (m *Member) greetMembers(ctx context.Context) []Hello {
	as := m.boot.Membership()
	return slices.DeleteFunc(m.boot.GreetAll(ctx), func(h Hello) bool {
		return !h.Member || h.ClusterID != as.ClusterID || meta.EraOf(h.Replica) != meta.EraOf(as.Replica)
	})
}

// rejoin replaces this node's replica of the meta group with the replica that a names.
func (m *Member) rejoin(old *Replica, a JoinAnswer) error {
	m.cfg.Logger.Noticef("JetStream: rejoining the meta group with a store that was used before")
	m.cfg.Stores.Checkpoints.Lock()
	defer m.cfg.Stores.Checkpoints.Unlock()
	if old != m.MetaReplica() { // a survey has replaced it meanwhile
		return nil
	}
	g, err := m.become(a, old.ID(), func() error { return m.cfg.Host.Remove(base.MetaGroup) })
	if err != nil {
		return err
	}
	m.SetReplica(g)
	return nil
}

// SetCurrent records that the local replicas match the meta state. The state is either confirmed
// or, on a partitioned node, the best that is available.
func (m *Member) SetCurrent() {
	if !m.catchup.current.Swap(true) {
		m.cfg.Server.Current()
	}
}

// Confirmed reports whether the state is known to be up to date.
func (m *Member) Confirmed() bool { return m.catchup.confirmed.Load() }

// Partitioned reports whether the node continues with the meta state that it had before it stopped,
// because it finds no meta leader.
func (m *Member) Partitioned() bool { return m.catchup.partitioned.Load() }

// RanAlone reports whether the node has been partitioned in this run, or in an earlier one since
// ForgetRunAlone. Its streams may then have taken messages on the word of an outdated meta state.
func (m *Member) RanAlone() bool {
	as := m.boot.Membership()
	return m.Partitioned() || (as != nil && as.RanAlone)
}

// ForgetRunAlone ends RanAlone for later runs.
func (m *Member) ForgetRunAlone() error { return m.boot.SetRanAlone(false) }

// noteRunAlone makes RanAlone outlast a restart. A full disk must not keep the streams from
// running, so a failure is only logged.
func (m *Member) noteRunAlone() {
	if m.cfg.Cluster == "" {
		return
	}
	if err := m.boot.SetRanAlone(true); err != nil {
		m.cfg.Logger.Warnf("JetStream cannot record that it runs without a meta leader: %v", err)
	}
}

// IsCurrent reports whether the local replicas match the meta state.
func (m *Member) IsCurrent() bool { return m.catchup.current.Load() }
