package jetstream

import (
	"context"
	"fmt"
	"strings"

	"weir/internal/base"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

func (n *Node) newAckPublishes() *ackpublish.Node {
	return ackpublish.NewNode(ackpublish.NodeConfig{
		Self: n.cfg.Identity.Node, Clock: n.clocks.Stamping(), Calls: n.calls, Leader: n.GroupLeader, Hold: n.holdDelivery,
		Party: func(id base.GroupID) *ackpublish.Party {
			if s := n.ByGroup(id); s != nil {
				return s.AckPublishes()
			}
			return nil
		},
	})
}

// AckPublishes returns the node's part in publishes that acknowledge or move messages.
func (n *Node) AckPublishes() *ackpublish.Node { return n.env.AckPublishes }

// Protocol returns the protocol of another node, or a negative number if that is not known.
func (n *Node) Protocol(node base.NodeID) int { return n.env.Peers.Protocol(node) }

// GroupLeader returns the node that leads a group. If this node has no replica of the group, it
// returns a node that has one and therefore knows the leader. deleted reports that the group's
// stream was deleted.
func (n *Node) GroupLeader(id base.GroupID) (node base.NodeID, deleted bool) {
	if s := n.ByGroup(id); s != nil {
		if l := s.Leader(); l.LeaderNode != 0 && n.Linked(l.LeaderNode) {
			return l.LeaderNode, false
		}
	}
	var a *meta.Assignment
	n.View(func(m *meta.State) {
		a = m.ByGroup(id)
		deleted = a == nil && m.Knows(id)
	})
	if a == nil || n.ByGroup(id) != nil {
		return 0, deleted
	}
	return n.memberOf(a.Account, a.Name, 0).Node, false
}

// holdDelivery asks the consumer's runner on this node to hold the delivery that the claim's ack
// subject names. If the consumer runs on another node, it returns that node as elsewhere.
func (n *Node) holdDelivery(ctx context.Context, c ackpublish.Claim) (d groupstate.Delivery, elsewhere base.NodeID, err error) {
	subj, ok := runner.ReadSubject(c.Subject)
	ack, numbered := runner.ParseAckTokens(subj.Rest)
	acc := n.cfg.Accounts.Expect(c.Account)
	if !ok || subj.Flow || !numbered || api.IsStamped(c.Subject) || acc == nil || subj.Scope != "" && subj.Scope != runner.Scope(n.cfg.Domain, acc.Hash()) {
		return d, 0, apierr.WeirAckInvalid(fmt.Sprintf("%q is not the reply subject of a delivery in this account", c.Subject))
	}
	ack.Remote = strings.HasSuffix(c.Subject, api.RemoteAckSuffix)
	p := n.ConsumerRunner(c.Account, subj.Stream, subj.Consumer, 0)
	// This node may not know a new stream yet.
	if g := n.MetaReplica(); p.Missing && g != nil {
		if err := g.Group().AwaitCommitted(ctx); err != nil {
			return d, 0, err
		}
		p = n.ConsumerRunner(c.Account, subj.Stream, subj.Consumer, 0)
	}
	switch {
	case p.Missing:
		return d, 0, apierr.WeirAckLost("the consumer " + subj.Consumer + " does not exist")
	case p.Here:
	case p.Node == 0:
		return d, 0, fmt.Errorf("consumer %s > %s has no runner", subj.Stream, subj.Consumer)
	default:
		return d, p.Node, nil
	}
	s := n.Stream(c.Account, subj.Stream)
	if s == nil {
		return d, 0, replica.ErrMoving
	}
	d, err = s.HoldDelivery(ctx, subj.Consumer, ack, c.By)
	return d, 0, err
}
