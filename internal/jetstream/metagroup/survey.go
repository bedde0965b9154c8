package metagroup

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/peers"
	"weir/internal/links/rpc"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
)

// A meta group without a majority cannot record a meta.Survey. So each node asks the others itself,
// and all draw their conclusions from the answers. DESIGN.md has the rules.

// surveyor is the state of Survey.
type surveyor struct {
	linked    chan struct{} // signalled by PeerUp
	stalemate atomic.Pointer[Stalemate]
	continued atomic.Pointer[continuation]
	outdated  atomic.Bool // see IsOutdated
	// former is the state of the replica that this node has given up for one of a later era. It is
	// kept until the new one is filled, because the node that fills it may be lost first.
	former atomic.Pointer[formerState]
	stuck  int // rounds in a row that have found no way to a leader; only Survey uses it
}

type formerState struct {
	image *meta.Image
	end   meta.Remains
}

// standing is a node's answer to a survey.
type standing struct {
	Self JoinRequest `json:"self"`
	// ClusterID and Replica are empty if the node has not joined a meta group.
	ClusterID string         `json:"cluster_id,omitempty"`
	Replica   base.ReplicaID `json:"replica,omitempty"`
	// Waits means that the node knows no leader, although its replica, if it has one, works.
	Waits bool `json:"waits,omitempty"`
	// MemoryOnly means that the node may have no file stream, and knows of none.
	MemoryOnly bool `json:"memory_only,omitempty"`
	// End is where the node's log ends, or zero if it has no meta state. Term is Raft's.
	End  meta.Remains `json:"end"`
	Term uint64       `json:"term,omitempty"`
	// Era is that of the node's meta state, and Asker its entry for the name of the asking node.
	Era       meta.Era   `json:"era,omitempty"`
	Asker     *meta.Node `json:"asker,omitempty"`
	Stalemate *Stalemate `json:"stalemate,omitempty"`
}

// byProgress orders nodes by how much of the meta group they have. No two are equal.
func byProgress(a, b standing) int {
	return cmp.Or(cmp.Compare(meta.EraOf(a.End.Replica), meta.EraOf(b.End.Replica)),
		cmp.Compare(a.End.Term, b.End.Term), cmp.Compare(a.End.Index, b.End.Index), cmp.Compare(a.Self.Node, b.Self.Node))
}

// methodStanding takes the name of the asking node. Its number is part of the wire format.
var methodStanding = rpc.Method[string, standing]{Number: 90, Limit: callTimeout}

const (
	// surveyPause is the time between two rounds of a node without a leader. A node that has a
	// leader and rules out file streams takes part in one of ledRounds.
	surveyPause = 500 * time.Millisecond
	ledRounds   = 10
	// stuckRounds is how many rounds leave time for an election by members that this node does not
	// know of yet.
	stuckRounds = 3
)

// PeerUp has the next round of Survey begin now. The other node may be of another era.
func (m *Member) PeerUp() { base.Wake(m.survey.linked) }

// Survey looks for members that were replaced by servers with empty stores, until the node stops.
func (m *Member) Survey() {
	tick := m.cfg.Clock.NewTicker(surveyPause)
	defer tick.Stop()
	for round := 1; !m.IsOutdated(); round++ {
		select {
		case <-m.cfg.Context.Done():
			return
		case <-m.survey.linked:
			m.survey.stuck = 0
		case <-tick.C():
			if m.hasLeader() && (round%ledRounds != 0 || !m.rulesOutFiles()) {
				m.survey.stuck = 0
				m.survey.stalemate.Store(nil)
				continue
			}
		}
		if err := m.surveyOnce(); err != nil && m.cfg.Context.Err() == nil {
			m.cfg.Logger.Errorf("JetStream cannot continue after servers came back with empty stores: %v", err)
			m.cfg.Pause(removedPause)
		}
	}
}

func (m *Member) surveyOnce() error {
	g := m.MetaReplica()
	if g != nil && g.Initialised() {
		m.survey.former.Store(nil)
	}
	others, complete := m.askStandings()
	self := m.standing(m.cfg.Name)
	m.noteStalemate(g, self, others)
	if g == nil || g.ID() != self.Replica {
		return nil
	}
	if i := slices.IndexFunc(others, m.outdates); i >= 0 {
		return m.giveWay(g, others[i])
	}
	all := append(others, self)
	if !isStuck(g.Group(), self.ClusterID, all, complete) {
		m.survey.stuck = 0
		return nil
	}
	m.survey.stuck++
	switch best := slices.MaxFunc(all, byProgress); {
	case m.survey.stuck < stuckRounds:
	case best.End.Index == 0:
		m.leaveForgottenGroup()
	case best.Self.Node == self.Self.Node:
		return m.continueAlone(g, all)
	}
	return nil
}

// askStandings asks the linked nodes that may belong to this meta group. complete is true if all
// have answered. It waits for no further answer after one that outdates this node.
func (m *Member) askStandings() (list []standing, complete bool) {
	ctx, cancel := context.WithCancel(m.cfg.Context)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	asked := m.possibleMembers()
	for _, p := range asked {
		asking.Go(func() {
			s, err := methodStanding.Call(ctx, m.cfg.Calls, p.Node, m.cfg.Name)
			if err != nil {
				return
			}
			if m.outdates(s) {
				cancel()
			}
			mu.Lock()
			defer mu.Unlock()
			list = append(list, s)
		})
	}
	asking.Wait()
	return list, len(list) == len(asked)
}

// possibleMembers returns the linked nodes of this cluster, and those of other clusters that have
// the name of a member. Without a meta state, that is all of them.
func (m *Member) possibleMembers() (list []peers.Peer) {
	for _, id := range slices.Concat(m.cfg.Peers.Near(), m.cfg.Peers.Far()) {
		p, belongs := m.cfg.Peers.Peer(id), true
		m.View(func(s *meta.State) {
			x := s.Node(p.Name)
			belongs = p.Cluster == "" || s.ClusterID() == "" || x != nil && x.Cluster == p.Cluster
		})
		if belongs {
			list = append(list, p)
		}
	}
	return list
}

func (m *Member) handleStanding(_ context.Context, _ base.NodeID, asker string) (standing, error) {
	return m.standing(asker), nil
}

func (m *Member) standing(asker string) standing {
	s := standing{Self: m.cfg.Server.Self(), MemoryOnly: m.rulesOutFiles() && !m.knowsFiles()}
	as, g := m.boot.Membership(), m.MetaReplica()
	if as == nil || !as.Decided {
		s.Waits = true
		return s
	}
	s.ClusterID, s.Replica = as.ClusterID, as.Replica
	if g == nil || g.ID() != as.Replica {
		return s
	}
	status := g.Group().Status()
	s.Waits, s.Term = status.Err == nil && status.Leader.Leader == 0, status.Term
	g.View(func(state *meta.State) { s.Era, s.Asker = state.Era(), state.Node(asker) })
	if end, err := g.logEnd(); err != nil {
		s.Waits = false
	} else if end.Index > 0 {
		s.End, s.Stalemate = end, m.Stalemate()
	} else if former := m.survey.former.Load(); former != nil {
		s.End = former.end
	}
	return s
}

func (m *Member) hasLeader() bool {
	g := m.MetaReplica()
	return g != nil && g.Leader().Leader != 0
}

func (m *Member) rulesOutFiles() bool { return m.cfg.Server.Self().MaxStore == 0 }

// knowsFiles reports whether this node's store or meta state has a file stream.
func (m *Member) knowsFiles() (knows bool) {
	m.View(func(s *meta.State) { knows = s.HasFileStreams() })
	return knows || m.cfg.Server.HasStreams()
}

// electorate is what isStuck needs of a rafthost.Group.
type electorate interface {
	Status() rafthost.Status
	CanDecide(alive func(base.ReplicaID) bool) bool
}

// isStuck reports whether the nodes have only memory streams, and too few votes to elect a leader.
// Unless the survey is complete, a node that has not answered may know better.
func isStuck(g electorate, clusterID string, all []standing, complete bool) bool {
	if !complete {
		return false
	}
	for _, s := range all {
		if !s.Waits || !s.MemoryOnly || s.ClusterID != "" && s.ClusterID != clusterID {
			return false
		}
	}
	return len(g.Status().Voters) == 0 || !g.CanDecide(func(id base.ReplicaID) bool {
		return slices.ContainsFunc(all, func(s standing) bool { return s.Replica == id })
	})
}

// outdates reports whether another node's meta state has no place for this node's replica.
//
// Within an era, a former store takes its place again when it starts; see askMembership. That
// leaves the node that was replaced while it kept running.
func (m *Member) outdates(other standing) bool {
	as, x := m.boot.Membership(), other.Asker
	if as == nil || !as.Decided {
		return false
	}
	if other.ClusterID != as.ClusterID {
		return meta.EraOf(as.Replica) == 0 && m.hasOverlooked(other)
	}
	if x != nil && x.ID == m.cfg.Identity.Node && x.Removed && !x.Gone && m.Confirmed() {
		return false // a removed node stays out until it restarts
	}
	isReplaced := x != nil && x.ID != m.cfg.Identity.Node && x.Replica > as.Replica
	return other.Era > meta.EraOf(as.Replica) || isReplaced && m.Confirmed() && m.rulesOutFiles() && !m.knowsFiles()
}

// hasOverlooked reports whether this node has replaced a member of the other node's group, and has
// formed a second group that has no streams yet. That happens if the routes name only new servers.
// It is never true on both sides, because only one of them knows the other's name.
func (m *Member) hasOverlooked(other standing) bool {
	x := other.Asker
	if x == nil || x.Removed || x.Cluster != m.cfg.Cluster || !other.MemoryOnly || !m.rulesOutFiles() || m.knowsFiles() {
		return false
	}
	g := m.MetaReplica()
	if g == nil {
		return false
	}
	state, err := m.lastState(g) // after an error, the node stays where it is
	return err == nil && state.Len() == 0 && state.Node(other.Self.Name) == nil
}
