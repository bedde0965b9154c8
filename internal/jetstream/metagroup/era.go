package metagroup

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/state/meta"
	"weir/internal/store/storedir"
)

// This file carries out the conclusions of survey.go: one node begins a new meta.Era, and the
// others follow it.

// eraSteps bounds the random distance to the next era. Two nodes that each begin one, unknown to
// each other, should not take the same.
const eraSteps = 4096

// continueAlone makes this node the only voter of a new era, if all members are among the nodes of
// a survey. The leader's ordinary duties then add the others.
func (m *Member) continueAlone(old *Replica, all []standing) error {
	state, err := m.lastState(old)
	if err != nil || state.HasFileStreams() {
		return err
	}
	if state.ClusterID() == "" {
		m.leaveForgottenGroup()
		return nil
	}
	nodes, empty := m.returned(state, all)
	if !slices.ContainsFunc(nodes, func(n meta.NodeJoin) bool { return n.Node == m.cfg.Identity.Node }) {
		return nil
	}
	era, term := meta.EraOf(m.cfg.Stores.FileLog.HighestReplica()), uint64(0)
	for _, s := range all {
		era, term = max(era, meta.EraOf(s.Replica)), max(term, s.Term, s.End.Term)
	}
	m.Plan(func(p *meta.Planner) { era += meta.Era(1 + p.Rand.IntN(eraSteps)) })
	if err := state.BeginEra(era, nodes, m.cfg.Clock.Now().UnixNano()); err != nil {
		return err
	}
	g, err := m.writeSeed(state, term+1)
	if err != nil {
		return err
	}
	if err := m.switchTo(g, old); err != nil {
		m.setFailure(err)
		return err
	}
	m.noteContinued(empty)
	m.cfg.Server.Changed()
	m.Reconcile()
	return nil
}

// returned returns the nodes that have the names of the members, and the names of those with
// another store. It returns nothing if a member is missing.
func (m *Member) returned(state *meta.State, all []standing) (nodes []meta.NodeJoin, empty []string) {
	for _, x := range state.Nodes() {
		i := slices.IndexFunc(all, func(s standing) bool { return s.Self.Name == x.Name })
		if i < 0 {
			return nil, nil
		}
		n := all[i].Self
		nodes = append(nodes, meta.NodeJoin{Name: n.Name, Node: n.Node, Cluster: n.Cluster, Tags: n.Tags, Room: n.Room, Protocol: m.protocolOf(n.Node)})
		if n.Node != x.ID || all[i].End.Index == 0 {
			empty = append(empty, n.Name)
		}
	}
	return nodes, empty
}

// logEnd returns where the replica's log ends.
func (r *Replica) logEnd() (meta.Remains, error) {
	log := r.cfg.Log.Group(base.MetaGroup, r.id)
	last, err := log.LastIndex()
	if err != nil || last == 0 {
		return meta.Remains{}, err
	}
	term, err := log.Term(last)
	return meta.Remains{Replica: r.id, Index: last, Term: term}, err
}

// lastState returns a copy of the meta state with all commands of the log. The lost members may
// have committed those that this node has not applied.
func (m *Member) lastState(g *Replica) (*meta.State, error) {
	m.cfg.Stores.Checkpoints.Lock() // a checkpoint would release the log
	defer m.cfg.Stores.Checkpoints.Unlock()
	end, err := g.logEnd()
	if err != nil {
		return nil, err
	}
	var image *meta.Image
	g.View(func(s *meta.State) { image = s.Image() })
	if former := m.survey.former.Load(); former != nil && end.Index == 0 {
		image = former.image
	}
	state, err := meta.Restore(image.Encode())
	if err != nil {
		return nil, err
	}
	return state, g.applyRest(state, end.Index)
}

// applyRest applies the log up to last to a copy of the state.
func (r *Replica) applyRest(state *meta.State, last uint64) error {
	log := r.cfg.Log.Group(base.MetaGroup, r.id)
	first, err := log.FirstIndex()
	if first = max(first, state.Applied()+1); err != nil || first > last {
		return err
	}
	entries, err := log.Entries(first, last+1, math.MaxUint64)
	for _, e := range entries {
		if e.GetType() != 0 || len(e.Data) == 0 { // a change of members, or the start of a term
			state.Skip(e.GetIndex())
			continue
		}
		cmd, err := meta.Decode(e.Data)
		if err != nil {
			return err
		}
		for _, c := range state.Apply(e.GetIndex(), cmd).Changed {
			if e.GetIndex() <= r.replayed {
				r.cfg.Watcher.earlier(c.After)
			}
		}
	}
	return err
}

// writeSeed stores the first replica of an era. It has no effect until the membership names it.
func (m *Member) writeSeed(state *meta.State, term uint64) (*Replica, error) {
	if err := m.adoptFormat(state.Format()); err != nil {
		return nil, err
	}
	m.cfg.Stores.Checkpoints.Lock()
	defer m.cfg.Stores.Checkpoints.Unlock()
	self := state.NodeByID(m.cfg.Identity.Node)
	g, err := newReplica(m.replicaConfig(), self.Replica)
	if err != nil {
		return nil, err
	}
	g.state = state
	if err := g.saveDurably(); err != nil {
		return nil, err
	}
	return g, m.cfg.Host.BeginAlone(base.MetaGroup, base.Replica{ID: g.id, Node: self.ID}, state.Applied(), term)
}

// switchTo opens the replica g in place of old. After a crash, removeStray deletes the leftovers.
func (m *Member) switchTo(g, old *Replica) error {
	if err := m.cfg.Host.Close(base.MetaGroup); err != nil {
		return err
	}
	m.cfg.Stores.Checkpoints.Lock()
	defer m.cfg.Stores.Checkpoints.Unlock()
	next := &storedir.Membership{ClusterID: m.GroupID(), Replica: g.id}
	if err := m.boot.Decide(next); err != nil {
		return err
	}
	if err := g.Open(next); err != nil {
		return err
	}
	m.SetReplica(g)
	return errors.Join(m.cfg.Stores.FileLog.Group(base.MetaGroup, old.id).Remove(), m.cfg.Stores.FileDB.Remove(base.MetaGroup, old.id))
}

// giveWay gives up this node's replica, which the meta state of another node outdates.
func (m *Member) giveWay(old *Replica, to standing) error {
	switch x := to.Asker; {
	case m.knowsFiles():
		err := base.Corruptf("the cluster of server %s has continued without this store, which knows file streams. "+
			`Stop this server, save them with "weir scrub -c FILE --export DIR", and start it with an empty store`, to.Self.Name)
		m.cfg.Logger.Errorf("JetStream: %v", err)
		m.setFailure(err)
		m.survey.outdated.Store(true)
		m.cfg.Server.Changed()
	case to.ClusterID != m.GroupID():
		m.startEmpty("this server began a new cluster before it met server " + to.Self.Name + ", which has the former one")
	case x != nil && x.ID == m.cfg.Identity.Node && !x.Removed:
		return m.followEra(old, x.Replica)
	default:
		m.startEmpty("the cluster has replaced this server and continued without it")
	}
	return nil
}

// followEra takes the replica that a later era has for this node, which keeps its streams.
func (m *Member) followEra(old *Replica, id base.ReplicaID) error {
	state, err := m.lastState(old)
	if err != nil {
		return err
	}
	if end, err := old.logEnd(); err == nil && end.Index > 0 {
		m.survey.former.Store(&formerState{state.Image(), end})
	}
	wasConfirmed := m.catchup.confirmed.Swap(false)
	if err := m.rejoin(old, JoinAnswer{ClusterID: m.GroupID(), Replica: id}); err != nil {
		m.setFailure(err)
		return err
	}
	if wasConfirmed {
		m.cfg.Spawn(m.catchUp)
	}
	return nil
}

// leaveForgottenGroup leaves a group whose last state was lost before this node received it. The
// nodes then form a new group, for which they need all servers of the configuration.
func (m *Member) leaveForgottenGroup() {
	if r := m.cfg.Roster(); len(r.Missing)+len(r.MissingClusters) == 0 {
		m.startEmpty("all servers that knew the streams of the cluster were replaced")
	}
}

func (m *Member) startEmpty(why string) {
	m.cfg.Logger.Warnf("JetStream: %s. It drops its memory streams, and joins again with an empty store", why)
	m.survey.outdated.Store(true)
	m.catchup.dispensable.Store(true)
	m.cfg.Server.Changed()
	if m.cfg.StartAnew != nil {
		m.cfg.StartAnew()
	}
}

// IsOutdated reports whether the cluster has continued without this node's store, so that its
// replicas must not run.
func (m *Member) IsOutdated() bool { return m.survey.outdated.Load() }

// continuation records that this node has begun an era.
type continuation struct {
	warning error
	at      time.Duration // the clock's elapsed time
}

// continuationShown is how long Continued reports a new era.
const continuationShown = 24 * time.Hour

func (m *Member) noteContinued(empty []string) {
	err := fmt.Errorf("JetStream continues from the remaining servers, because %s. The last messages and changes of streams may be missing", cameBack(empty))
	m.cfg.Logger.Warnf("%v", err)
	m.survey.continued.Store(&continuation{err, m.cfg.Clock.Elapsed()})
}

// Continued returns a warning if the cluster has lately continued from this node without a
// majority.
func (m *Member) Continued() error {
	if c := m.survey.continued.Load(); c != nil && m.cfg.Clock.Elapsed()-c.at < continuationShown {
		return c.warning
	}
	return nil
}
