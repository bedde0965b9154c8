package jetstream

import (
	"context"
	"fmt"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/metagroup"
	"weir/internal/jetstream/replica"
	"weir/internal/links/rpc"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// fitRequest asks a node with a replica of a stream whether the stream's consumers are compatible
// with a proposed configuration. The answer is the result of CheckConsumersAgainst.
type fitRequest struct {
	Account string           `json:"account"`
	Config  api.StreamConfig `json:"config"`
}

// ConsumersFit returns an error if a consumer of the stream conflicts with the proposed
// configuration, or if no server with a replica can be asked.
func (n *Node) ConsumersFit(account string, cfg *api.StreamConfig) (refused *apierr.Error) {
	if s := n.Stream(account, cfg.Name); s != nil {
		_ = s.Await(replica.Acknowledged) // so that the check sees every consumer that a client has created
		s.View(func(m *groupstate.Machine) { refused = m.CheckConsumersAgainst(cfg) })
		return refused
	}
	refused, err := methodFit.Call(n.ctx, n.calls, n.memberOf(account, cfg.Name, 0).Node, fitRequest{account, *cfg})
	if err != nil {
		n.cfg.Logger.Debugf("Ask for the consumers of %s > %s: %v", account, cfg.Name, err)
		return apierr.JSClusterNotAvailErr
	}
	return refused
}

func (n *Node) handleFit(_ context.Context, _ base.NodeID, r fitRequest) (*apierr.Error, error) {
	if n.Stream(r.Account, r.Config.Name) == nil {
		return nil, fmt.Errorf("stream %s > %s has no replica here", r.Account, r.Config.Name)
	}
	return n.ConsumersFit(r.Account, &r.Config), nil
}

func (n *Node) handleApplied(ctx context.Context, from base.NodeID, r replica.AppliedRequest) (replica.ApplyState, error) {
	if r.Share {
		return n.shareOf(r, from), nil
	}
	if r.Group == base.MetaGroup {
		return n.handleMetaApplied(ctx, from, r), nil
	}
	s := n.ByGroup(r.Group)
	if s == nil || s.Replica() != r.Replica || s.Failure() != nil {
		return replica.IsAbsent, nil
	}
	ctx, cancel := context.WithTimeout(ctx, replica.AppliedTimeout/2)
	defer cancel()
	switch {
	case s.Group().WaitApplied(ctx, r.Index) == nil:
		return replica.HasApplied, nil
	case !slices.Contains(s.Assignment().Nodes(), n.ID()) && s.IsSidelined():
		return replica.IsAbsent, nil // its successor need not wait for a second copy
	}
	return replica.IsBehind, nil
}

// Once a client is told that a stream was created, changed or deleted, it may use any node at once.
// But other nodes apply the meta group's log a moment later than its leader, and learn of
// subscriptions over separate links. So the answer waits for these nodes. It waits for
// appliedTimeout at most, because a node may be suspended.

// AwaitDeletionKnown waits until the linked nodes know that a stream was deleted, and that no node
// subscribes to its subjects any more. The meta group's leader calls it after it has applied the
// deletion.
func (n *Node) AwaitDeletionKnown(ctx context.Context, a *meta.Assignment) {
	g := n.MetaReplica()
	if g == nil {
		return
	}
	n.askPeersApplied(ctx, replica.AppliedRequest{Group: base.MetaGroup, Index: g.Applied(), Interest: a.Nodes()})
}

// AwaitInterestKnown waits until the linked nodes know this node's subscriptions. Nodes of other
// clusters learn of subscriptions through gateways. If s is not nil, these nodes are asked to wait
// until they know of a subscription to the subjects of s.
func (n *Node) AwaitInterestKnown(ctx context.Context, s *replica.Stream) {
	r := replica.AppliedRequest{Group: base.MetaGroup}
	if s != nil && len(n.Far()) > 0 {
		r.Account, r.Subjects = s.Account(), s.AppliedConfig().Subjects
	}
	n.askPeersApplied(ctx, r)
}

// awaitFarInterest waits until this node knows of subscriptions to the subjects of the request.
func (n *Node) awaitFarInterest(ctx context.Context, from base.NodeID, r *replica.AppliedRequest) {
	acc := n.cfg.Accounts.Expect(r.Account)
	if n.Peer(from).Cluster == "" || acc == nil {
		return
	}
	for _, subj := range r.Subjects {
		for !n.cfg.Router.IsSubscribed(acc, subj) {
			if !base.Sleep(n.cfg.Clock, interestPoll, ctx.Done()) {
				return
			}
		}
	}
}

// interestPoll is the pause between two checks for another cluster's interest.
const interestPoll = 2 * time.Millisecond

func (n *Node) askPeersApplied(ctx context.Context, r replica.AppliedRequest) {
	replica.MethodApplied.Within(replica.AppliedTimeout).CallAll(ctx, n.calls, r, func(base.NodeID, replica.ApplyState, error) {})
}

// handleMetaApplied waits until this node's meta replica has applied the index of the request. The
// answer arrives after all changes of interest that this node announced before it.
func (n *Node) handleMetaApplied(ctx context.Context, from base.NodeID, r replica.AppliedRequest) replica.ApplyState {
	g := n.MetaReplica()
	if g == nil || g.Failure() != nil {
		return replica.IsAbsent
	}
	waited, cancel := context.WithTimeout(ctx, replica.AppliedTimeout/2)
	defer cancel()
	if g.Group().WaitApplied(waited, r.Index) != nil {
		return replica.IsBehind
	}
	n.awaitFarInterest(waited, from, &r)
	for _, node := range r.Interest {
		if node == n.cfg.Identity.Node {
			n.AwaitInterestKnown(ctx, nil)
		}
	}
	return replica.HasApplied
}

// The numbers of methods are wire format; see package rpc for the list.
var (
	// methodFit asks whether the consumers of a stream are compatible with a configuration.
	methodFit = rpc.Method[fitRequest, *apierr.Error]{Number: 15, Limit: replica.CallTimeout}
	// methodProbe asks a node to prove that it can write to its disk.
	methodProbe = rpc.Method[rpc.None, rpc.None]{Number: 20, Limit: probeTime}
	// methodHurry says that a client waits for a stream.
	methodHurry = rpc.Method[base.GroupID, rpc.None]{Number: 62, Limit: replica.CallTimeout}
)

func (n *Node) handleCalls() {
	replica.MethodApplied.Handle(n.calls, n.handleApplied)
	metagroup.MethodReport.Handle(n.calls, n.handleReport)
	methodLinks.Handle(n.calls, n.handleLinks)
	methodSpare.Handle(n.calls, n.handleSpare)
	methodFit.Handle(n.calls, n.handleFit)
	methodProbe.Handle(n.calls, n.handleProbe)
	methodDiskSpeed.Handle(n.calls, n.handleDiskSpeed)
	methodHurry.Handle(n.calls, n.handleHurry)
}
