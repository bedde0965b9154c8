package metagroup

import (
	"context"
	"errors"
	"fmt"

	"weir/internal/base"
	"weir/internal/state/meta"
	"weir/internal/store/storedir"
)

// replaceReplica opens a new replica of the meta group in place of this node's replica, which must
// not vote any more because its log is damaged. why describes the damage. The other members fill
// the new replica. replaceReplica retries until they have a leader.
func (m *Member) replaceReplica(as *storedir.Membership, why error) (*Replica, error) {
	m.cfg.Logger.Errorf("JetStream: the log of the meta group is damaged, other servers fill a new one: %v", why)
	m.setFailure(why)
	for m.cfg.Context.Err() == nil {
		ctx, cancel := context.WithTimeout(m.cfg.Context, m.cfg.Peers.Patience(callTimeout))
		a, err := m.newReplica(ctx, as.Replica)
		cancel()
		if err != nil {
			m.cfg.Logger.Debugf("Replace the damaged replica of the meta group: %v", err)
			m.cfg.Pause(attemptPause)
			continue
		}
		return m.become(a, as.Replica, m.cfg.Stores.FileLog.Group(base.MetaGroup, as.Replica).Remove)
	}
	return nil, m.cfg.Context.Err()
}

// become opens a new replica in place of the replica old, whose log removeLog deletes. Unless this
// process has already opened stream replicas, the memory replicas that the new state assigns to
// this node belong to an earlier run of the process.
func (m *Member) become(a JoinAnswer, old base.ReplicaID, removeLog func() error) (*Replica, error) {
	_, diverged := m.cfg.Host.Origin(base.MetaGroup, old)
	next := &storedir.Membership{
		ClusterID: a.ClusterID, Replica: a.Replica, Replaced: true,
		Diverged: diverged || m.Diverged() || m.wasForgotten(a),
		// An only voter that is replaced has confirmed its outdated state itself.
		RanAlone: m.RanAlone() || m.cfg.Host.WasOnlyVoter(base.MetaGroup, old),
	}
	if err := m.boot.Decide(next); err != nil {
		return nil, err
	}
	// After a crash at this point, removeStray deletes the leftovers.
	if err := removeLog(); err != nil {
		return nil, fmt.Errorf("remove the old log of the meta group: %w", err)
	}
	if err := m.cfg.Stores.FileDB.Remove(base.MetaGroup, old); err != nil {
		return nil, fmt.Errorf("remove the old meta state: %w", err)
	}
	m.setFailure(nil)
	next.Replaced = !m.catchup.current.Load() // the stored value is for a restart before the first snapshot
	return m.open(next)
}

// Diverged reports whether this node once had a meta state with changes that the group lacks. Its
// store may then hold streams that the current state does not know.
func (m *Member) Diverged() bool {
	as := m.boot.Membership()
	return as != nil && as.Diverged
}

// EndDivergence records that the store no longer holds any stream of a diverged meta state.
func (m *Member) EndDivergence() error { return m.boot.EndDivergence() }

// newReplica asks the meta group to give this node a new replica in place of old, which must not
// vote any more. The answer names the new replica.
func (m *Member) newReplica(ctx context.Context, old base.ReplicaID) (a JoinAnswer, err error) {
	if a, err = m.newIdentity(ctx, old); err != nil || a.Replica != 0 {
		return a, err
	}
	lost := meta.Command{Body: &meta.ReplicasLost{Lost: []meta.LostReplica{{Group: base.MetaGroup, Replica: old}}}}.Encode()
	for _, h := range m.greetMembers(ctx) {
		_, err = MethodPropose.Call(ctx, m.cfg.Calls, h.Node, lost) // only the leader accepts the command
	}
	return a, errors.Join(errors.New("this node has no new replica yet"), err)
}

// stopped handles the failure of the meta replica. A replica that lacks entries that it has
// acknowledged is replaced. That happens if its disk was replaced by an older copy.
func (m *Member) stopped(err error) {
	m.cfg.Logger.Errorf("JetStream meta replica stopped: %v", err)
	m.setFailure(fmt.Errorf("meta replica stopped: %w", err))
	if base.IsCorrupt(err) && m.cfg.Cluster != "" && m.catchup.confirmed.Swap(false) {
		m.cfg.Spawn(m.catchUp)
	}
}
