package jetstream

import (
	"context"
	"fmt"
	"slices"

	"weir/internal/base"
	"weir/internal/jetstream/members"
	"weir/internal/jetstream/replica"
	"weir/internal/links/rpc"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
)

// Only a group's leader knows which replicas are up to date. So each leader is asked whether its
// group could do without a node, and a group for which no leader vouches counts as unable to.

// methodSpare asks a node which of the groups that it leads have a majority without a given node.
var methodSpare = rpc.Method[base.NodeID, []base.GroupID]{Number: 52, Limit: replica.CallTimeout}

// methodLinks asks a node which nodes it is linked to.
var methodLinks = rpc.Method[rpc.None, []base.NodeID]{Number: 58, Limit: replica.CallTimeout / 4}

// StopEffects describes what would stop working if a server stopped now.
type StopEffects struct {
	// Meta means that the meta group would have no majority.
	Meta bool
	// Streams would have no majority. Singles have one replica, which is meant to be on the server.
	Streams, Singles []*meta.Assignment
	// Silent names the other linked servers that have not answered. They may have just failed, so
	// that leaders still count on them.
	Silent []string
}

// EffectsOfStop finds out what depends on the server with the given name.
func (n *Node) EffectsOfStop(server string) (*StopEffects, error) {
	ctx, cancel := context.WithTimeout(n.ctx, n.Patience(replica.CallTimeout))
	defer cancel()
	isCurrent := n.meta.Confirm(ctx) == nil
	var node *meta.Node
	n.View(func(s *meta.State) { node = s.Node(server) })
	if node == nil {
		return nil, fmt.Errorf("the cluster has no JetStream server %q", base.Shorten(server, 100))
	}
	e, safe := new(StopEffects), map[base.GroupID]bool{}
	take := func(from base.NodeID, groups []base.GroupID, err error) {
		if err != nil && from != node.ID {
			e.Silent = append(e.Silent, n.NodeName(from))
		}
		for _, id := range groups {
			safe[id] = true
		}
	}
	take(n.ID(), n.groupsThatSpare(node.ID), nil)
	methodSpare.CallAll(n.ctx, n.calls, node.ID, take)
	e.Meta = !isCurrent || !safe[base.MetaGroup]
	n.View(func(s *meta.State) {
		s.All(func(a *meta.Assignment) bool {
			switch _, wanted, here := a.ReplicaOn(node.ID); {
			case wanted && a.Config.Replicas <= 1:
				e.Singles = append(e.Singles, a)
			case here && !safe[a.Group]:
				e.Streams = append(e.Streams, a)
			}
			return true
		})
	})
	return e, nil
}

func (n *Node) handleSpare(_ context.Context, _, node base.NodeID) ([]base.GroupID, error) {
	return n.groupsThatSpare(node), nil
}

func (n *Node) handleLinks(context.Context, base.NodeID, rpc.None) ([]base.NodeID, error) {
	return n.Peers(), nil
}

// linkTable has the nodes that each node is linked to. A node that is missing counts as linked
// to all.
type linkTable map[base.NodeID][]base.NodeID

func (t linkTable) connects(a, b base.NodeID) bool {
	lacks := func(from, to base.NodeID) bool {
		list, known := t[from]
		return known && !slices.Contains(list, to)
	}
	return a == b || (!lacks(a, b) && !lacks(b, a))
}

func (n *Node) groupsThatSpare(node base.NodeID) (list []base.GroupID) {
	links := linkTable{}
	methodLinks.CallAll(n.ctx, n.calls, rpc.None{}, func(from base.NodeID, linked []base.NodeID, err error) {
		if err == nil {
			links[from] = linked
		}
	})
	if g := n.MetaReplica(); g != nil && g.Leads() && n.hasMajorityWithout(g.Group(), node, links, false) {
		list = append(list, base.MetaGroup)
	}
	for _, s := range n.AllStreams() {
		// A stream that refuses messages already loses nothing more, and its disks must be
		// replaced.
		needsRoom := !s.InMemory() && members.IsMajority(s.Voters(), func(r base.Replica) bool { return !n.Status(r.Node).Full })
		if s.Leads() && n.hasMajorityWithout(s.Group(), node, links, needsRoom) {
			list = append(list, s.GroupID())
		}
	}
	return list
}

// hasMajorityWithout reports whether a group that this node leads could do without a node. Only
// replicas count that are up to date, on nodes that are not about to stop. One of them must reach
// enough of the others to lead.
func (n *Node) hasMajorityWithout(g *rafthost.Group, node base.NodeID, links linkTable, needsRoom bool) bool {
	st := g.Status()
	staying := []base.Replica{{ID: st.Replica, Node: n.ID()}}
	for _, p := range st.Peers {
		if !p.Learner && p.Current && members.KeepsUp(&st, p.ID) {
			staying = append(staying, p.Replica)
		}
	}
	staying = slices.DeleteFunc(staying, func(r base.Replica) bool {
		status := n.Status(r.Node)
		isStopping := r.Node == node || (status.Draining && !status.Follows)
		return isStopping || !n.Linked(r.Node) || (needsRoom && status.Full) || n.FailureOf(st.Group, r) != nil
	})
	return st.Leader.Self && slices.ContainsFunc(staying, func(leader base.Replica) bool {
		return g.CanDecide(func(id base.ReplicaID) bool {
			return slices.ContainsFunc(staying, func(r base.Replica) bool { return r.ID == id && links.connects(leader.Node, r.Node) })
		})
	})
}
