package replica

import (
	"context"
	"fmt"
	"maps"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/quota"
	"weir/internal/jetstream/runner"
	"weir/internal/links/rpc"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
)

const (
	// CallTimeout is how long a call to a near node may take.
	CallTimeout = 2 * time.Second
	// ProposalTimeout is how long a proposal may take to be applied. Then its result counts as
	// unknown.
	ProposalTimeout = 10 * time.Second
)

// groupCommand is a command that another node asks a stream's leader to propose.
type groupCommand struct {
	Group base.GroupID              `json:"group"`
	Drop  groupstate.ConsumerDelete `json:"drop"`
}

// dropConsumer deletes a consumer that no client used for its inactive threshold.
func (s *Stream) dropConsumer(id runner.Identity) {
	s.env.Spawn(func() {
		ctx, cancel := context.WithTimeout(s.env.Context, s.patience(CallTimeout))
		defer cancel()
		cmd := groupstate.ConsumerDelete{Name: id.Consumer, ID: id.ID, Epoch: id.Epoch, Time: s.env.Clock.Now().UnixNano()}
		var err error
		if l := s.lead.Load(); l.Self {
			_, err = s.Propose(ctx, &cmd)
		} else {
			_, err = methodPropose.Call(ctx, s.env.Calls, l.LeaderNode, groupCommand{Group: s.id, Drop: cmd})
		}
		s.debug("delete the inactive consumer "+id.Consumer, err) // the runner asks again later
	})
}

func (set *Set) handlePropose(ctx context.Context, _ base.NodeID, c groupCommand) (answer rpc.None, err error) {
	s := set.ByGroup(c.Group)
	if s == nil || !s.Leads() {
		return answer, fmt.Errorf("this node does not lead group %s", c.Group)
	}
	_, err = s.Propose(ctx, &c.Drop)
	return answer, err
}

// detailRequest asks for the infos of the streams that a node leads.
type detailRequest struct {
	Account string   `json:"account"`
	Names   []string `json:"names"`
	// Brief leaves out the infos, for a caller that only wants to wait until published messages are
	// applied.
	Brief bool `json:"brief,omitempty"`
}

// StreamDetails gathers the infos of streams from their leaders, by name. A stream whose leader
// does not answer is left out.
func (set *Set) StreamDetails(ctx context.Context, account string, names []string) map[string]*api.StreamInfo {
	req := detailRequest{Account: account, Names: names}
	found := set.localDetails(ctx, req)
	if len(found) == len(names) {
		return found
	}
	methodDetail.CallAll(ctx, set.env.Calls, req, func(_ base.NodeID, part map[string]*api.StreamInfo, err error) {
		if err == nil {
			maps.Copy(found, part)
		}
	})
	return found
}

func (set *Set) localDetails(ctx context.Context, req detailRequest) map[string]*api.StreamInfo {
	ctx, cancel := context.WithTimeout(ctx, syncTime)
	defer cancel()
	found := make(map[string]*api.StreamInfo)
	var streams []*Stream
	var deleting []*runner.Runner
	for _, name := range req.Names {
		if s := set.Stream(req.Account, name); s != nil && s.Ready() {
			s.debug("wait for messages", s.awaitPublished(ctx))
			streams, deleting = append(streams, s), append(deleting, s.deletingRunners()...)
		}
	}
	if req.Brief {
		return found
	}
	base.AwaitEach(ctx, deleting, (*runner.Runner).Sync)
	for _, s := range streams {
		found[s.name] = s.Info()
	}
	return found
}

// The methods that the replicas on different nodes call on each other.
var (
	// methodUsage returns the usage of an account's streams that the called node leads.
	methodUsage = rpc.Method[string, quota.Usage]{Number: 5, Limit: CallTimeout}
	// methodUsages is methodUsage for many accounts.
	methodUsages = rpc.Method[[]string, []quota.Usage]{Number: 93}
	// methodDetail returns the infos of the streams that the called node leads.
	methodDetail = rpc.Method[detailRequest, map[string]*api.StreamInfo]{Number: 6, Limit: CallTimeout}
	// methodPropose asks a group's leader to propose a command.
	methodPropose = rpc.Method[groupCommand, rpc.None]{Number: 7}
	// methodReappoint asks a group's leader to appoint a replica's runners again.
	methodReappoint = rpc.Method[reappointRequest, rpc.None]{Number: 9}
	// MethodApplied asks whether a replica has applied its log up to an index.
	MethodApplied = rpc.Method[AppliedRequest, ApplyState]{Number: 11}
	// methodRetire makes the runners of some consumers stop delivering.
	methodRetire = rpc.Method[retireRequest, rpc.None]{Number: 12}
	// methodClientCounts describes the clients of consumers that run on the called node.
	methodClientCounts = rpc.Method[clientsRequest, map[string]consumerClients]{Number: 14}
)

func (set *Set) handleCalls() {
	calls := set.env.Calls
	methodLed.Handle(calls, set.handleLed)
	methodUsage.Handle(calls, func(ctx context.Context, _ base.NodeID, account string) (quota.Usage, error) {
		return set.localUsages(ctx, account)[0], nil
	})
	methodUsages.Handle(calls, func(ctx context.Context, _ base.NodeID, accounts []string) ([]quota.Usage, error) {
		return set.localUsages(ctx, accounts...), nil
	})
	methodDetail.Handle(calls, func(ctx context.Context, _ base.NodeID, r detailRequest) (map[string]*api.StreamInfo, error) {
		return set.localDetails(ctx, r), nil
	})
	methodSizes.Handle(calls, set.handleSizes)
	methodWithhold.Handle(calls, set.handleWithhold)
	methodCommit.Handle(calls, set.handleCommit)
	methodPropose.Handle(calls, set.handlePropose)
	methodReappoint.Handle(calls, set.handleReappoint)
	methodRetire.Handle(calls, set.handleRetire)
	methodFollow.Handle(calls, set.handleFollow)
	methodHandover.Handle(calls, set.handleHandover)
	methodByHand.Handle(calls, set.handleByHand)
	methodBound.Handle(calls, func(context.Context, base.NodeID, rpc.None) ([]boundConsumers, error) { return set.boundHere(), nil })
	methodClientCounts.Handle(calls, set.handleClientCounts)
}
