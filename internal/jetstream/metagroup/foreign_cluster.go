package metagroup

import (
	"context"
	"errors"
	"fmt"

	"weir/internal/jetstream/peers"
	"weir/internal/links/rpc"
	"weir/internal/state/meta"
)

// ErrRemoved is the error of a node that an operator has removed from the cluster.
var ErrRemoved = errors.New("this server was removed from the cluster. After a restart it joins again with an empty store, unless a stream still needs the old one")

// IsEmpty reports whether this node is the only member of its meta group and the group has no
// streams.
func (m *Member) IsEmpty() (empty bool) {
	m.View(func(s *meta.State) { empty = len(s.Nodes()) == 1 && s.Len() == 0 })
	return empty
}

// IsEmptySurely is like IsEmpty, but is safe on a node that has just started. It requires the node
// to lead, because only the leader knows that it has applied the whole log.
func (m *Member) IsEmptySurely() bool {
	g := m.MetaReplica()
	return g != nil && g.Leads() && m.IsEmpty()
}

// CanStartAnew reports whether this node's store may be replaced with an empty store. That is the
// case if the store has no streams, or if the node was removed and no stream needs its data.
func (m *Member) CanStartAnew() bool { return m.catchup.dispensable.Load() || m.IsEmpty() }

// CheckClusterID checks that a linked node that is in a meta group is in the same group as this
// node. Two groups that formed separately, before their nodes were linked, cannot merge. A node
// that is alone in a group without streams leaves its group and joins the other. Otherwise the
// operator has to choose a group, and both sides log an error. The side whose group is smaller than
// its configuration says is also unhealthy for as long as the link lasts.
//
// Clusters that are joined by gateways may each have their own meta group. Each cluster then keeps
// its own streams.
func (m *Member) CheckClusterID(p *peers.Peer) {
	mine := m.boot.Membership()
	if mine == nil || !mine.Decided {
		return // this node will join the peer's group, or form a group with the peer
	}
	m.cfg.Spawn(func() {
		m.awaitLeader()
		for until := m.cfg.Clock.Now().Add(callTimeout); ; {
			ctx, cancel := context.WithTimeout(m.cfg.Context, m.cfg.Peers.Patience(callTimeout))
			h, err := MethodHello.Call(ctx, m.cfg.Calls, p.Node, rpc.None{})
			cancel()
			switch {
			case err != nil, !h.Member, h.ClusterID == mine.ClusterID: // the next link repeats the check
				return
			case p.Cluster != "":
				m.noteForeignCluster(p.Cluster)
				return
			}
			err = fmt.Errorf("server %s is a member of another meta group: its store and this server's were created separately. Delete the JetStream store directory of one of them", h.Name)
			if m.numNodes() < m.cfg.Roster().Size {
				m.cfg.Peers.NoteForeign(p.Node, err)
			}
			switch {
			case m.cfg.StartAnew != nil && m.IsEmptySurely() && givesWay(m.cfg.Identity.Node, h):
				m.cfg.Logger.Noticef("JetStream: this server has no streams and joins the cluster of server %s", h.Name)
				m.cfg.StartAnew()
				return
			case m.cfg.Clock.Now().Before(until): // the other node may be about to leave its group
				if !m.cfg.Pause(attemptPause) {
					return
				}
			default:
				m.cfg.Logger.Errorf("JetStream: %v", err)
				return
			}
		}
	})
}

// noteForeignCluster logs, once per cluster, that another cluster has its own meta group.
func (m *Member) noteForeignCluster(name string) {
	if _, known := m.foreignClusters.LoadOrStore(name, true); !known {
		m.cfg.Logger.Warnf("JetStream: cluster %s has a meta group of its own, so that each cluster keeps its own streams; to share them, start one of the clusters again with empty JetStream store directories", name)
	}
}

// InSight returns how many voters of the meta group this node reaches (including itself), how many
// voters the group has, and how many clusters its nodes are in.
func (m *Member) InSight() (linked, voters, clusters int) {
	g := m.MetaReplica()
	if g == nil {
		return 0, 0, 0
	}
	g.View(func(s *meta.State) { clusters = len(s.Clusters()) })
	all := g.Voters()
	for _, r := range all {
		if m.cfg.Peers.Linked(r.Node) {
			linked++
		}
	}
	return linked, len(all), clusters
}
