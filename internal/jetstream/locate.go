package jetstream

import (
	"cmp"
	"context"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// Place says where a request is to be answered.
type Place struct {
	// Here means that this node can answer now.
	Here bool
	// Node is the node to ask otherwise. If it is 0 and no other field is set, the place is not
	// known yet, and the caller should try again in a moment.
	Node base.NodeID
	// Missing means that the stream or consumer does not exist, as far as this node knows.
	Missing bool
	// Runner identifies a consumer's runner on Node. It is zero unless this node has a replica.
	Runner runner.Appointment
}

// MetaLeader returns where the meta group's leader is. The leader of a new group takes requests
// only once the group's first nodes are recorded. If this node's meta replica has failed,
// MetaLeader names some other node, which knows the leader.
func (n *Node) MetaLeader() Place {
	g := n.MetaReplica()
	if g == nil {
		return Place{}
	}
	l := g.Leader()
	if peers := n.Peers(); g.Failure() != nil && len(peers) > 0 {
		return Place{Node: peers[0]}
	}
	if !l.Self {
		return Place{Node: l.LeaderNode}
	}
	return Place{Here: l.Ready && g.Initialised() && n.held.Load() == nil}
}

// CatchUpMeta waits until this node, if it leads the meta group, has applied all committed entries.
// Other nodes may have applied them earlier, and answered clients.
func (n *Node) CatchUpMeta() {
	g := n.MetaReplica()
	if g == nil || !g.Leader().Self {
		return
	}
	committed := g.Group().Status().Committed
	if g.Applied() >= committed {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.Patience(replica.CallTimeout))
	defer cancel()
	if err := g.Group().WaitApplied(ctx, committed); err != nil {
		n.cfg.Logger.Debugf("Catch up with the meta group: %v", err)
	}
}

// existing returns this node's replica of a stream. The replica of a deleted stream is removed a
// moment after the deletion. Until then existing returns nil and true.
func (n *Node) existing(account, stream string) (s *replica.Stream, deleted bool) {
	s = n.Stream(account, stream)
	if s == nil {
		return nil, false
	}
	if a := n.AssignmentOf(account, stream); a == nil || a.Group != s.GroupID() {
		return nil, true
	}
	return s, false
}

// StreamLeader says where a stream's leader is.
func (n *Node) StreamLeader(account, stream string) Place {
	s, deleted := n.existing(account, stream)
	if s != nil {
		if l := s.Leader(); l.Self {
			return Place{Here: s.Ready()}
		} else if n.Linked(l.LeaderNode) {
			return Place{Node: l.LeaderNode}
		}
		return Place{}
	}
	p := n.memberOf(account, stream, 0)
	// The meta leader may already know of a new stream with the same name.
	if meta := n.MetaLeader(); deleted && p.Missing && !meta.Here {
		return Place{Node: meta.Node}
	}
	return p
}

// memberOf returns another linked node that has a replica of the stream. It prefers working
// replicas to failed ones, and among the working replicas the one on the node hint.
func (n *Node) memberOf(account, stream string, hint base.NodeID) Place {
	var a *meta.Assignment
	if !n.View(func(s *meta.State) { a = s.Stream(account, stream) }) {
		return Place{}
	}
	if a == nil || a.Restoring {
		return Place{Missing: true}
	}
	var working, failed base.NodeID
	for _, r := range a.Replicas {
		if r.Node == n.cfg.Identity.Node || !n.Linked(r.Node) {
			continue
		}
		if n.FailureOf(a.Group, r) != nil {
			failed = r.Node
		} else if working == 0 || r.Node == hint {
			working = r.Node
		}
	}
	return Place{Node: cmp.Or(working, failed)}
}

// Replicas returns the nodes that a stream is assigned to.
func (n *Node) Replicas(account, stream string) (nodes []base.NodeID) {
	n.View(func(s *meta.State) {
		if a := s.Stream(account, stream); a != nil {
			for _, r := range a.Replicas {
				nodes = append(nodes, r.Node)
			}
		}
	})
	return nodes
}

// ConsumerRunner returns where a consumer runs. If this node has no replica of the stream, it
// returns a node that has one, preferably hint. If the replica here does not know the consumer, it
// returns the stream's leader.
func (n *Node) ConsumerRunner(account, stream, consumer string, hint base.NodeID) Place {
	n.Hurry(account, stream)
	s := n.Stream(account, stream)
	if s == nil {
		p := n.memberOf(account, stream, hint)
		if g := n.MetaReplica(); p.Missing && g.Leader().Self {
			if g.Applied() < g.Group().Status().Committed {
				return Place{} // other servers may have applied the stream's creation and answered the client
			}
			return n.memberOf(account, stream, hint) // the creation may have been applied just now
		}
		return p
	}
	// Read this before the lookup. A replica that became ready after the lookup may have applied
	// the consumer's creation in between.
	ready := s.Ready()
	var replica base.ReplicaID
	var appointed runner.Appointment
	found := false
	s.View(func(m *groupstate.Machine) {
		if c := m.Consumer(consumer); c != nil {
			replica, found = c.Runner, true
			appointed = runner.Appointment{Group: s.GroupID(), Consumer: c.ID, Epoch: c.Epoch}
		}
	})
	switch {
	case !found && ready:
		return Place{Missing: true}
	case !found:
		return n.StreamLeader(account, stream)
	case replica == s.Replica():
		return Place{Here: true}
	}
	if node := s.NodeOf(replica); n.Linked(node) {
		return Place{Node: node, Runner: appointed}
	}
	return Place{}
}

// HasInterest reports whether a message to the subject of a push consumer would reach a client.
func (n *Node) HasInterest(acc *account.Account, subj string) bool {
	return n.env.HasInterest(acc, subj)
}
