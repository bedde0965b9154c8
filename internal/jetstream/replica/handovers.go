package replica

import (
	"context"
	"maps"
	"slices"
	"sync"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/links/rpc"
)

// handoversPerCall bounds the size of a handoverRequest.
const handoversPerCall = 32

// methodHandover brings the Handovers of runners that have ended to the node of their successors.
// It is not repeated after an error, which only makes cancels wait as after a crash.
var methodHandover = rpc.Method[handoverRequest, rpc.None]{Number: 83, Limit: CallTimeout}

// handoverRequest makes the called node apply the log up to Index, which starts the successors.
type handoverRequest struct {
	Group base.GroupID      `json:"group"`
	Index uint64            `json:"index"`
	List  []runner.Handover `json:"list"`
}

// handovers gathers the Handovers that a replica has yet to send, one for each runner at most.
type handovers struct {
	sending base.Coalescer

	mu     sync.Mutex
	byNode map[base.NodeID][]runner.Handover
}

// handOver queues a Handover for the replica that now runs its consumer. It does not block.
func (s *Stream) handOver(to base.ReplicaID, h runner.Handover) {
	node, q := s.NodeOf(to), &s.runners.handovers
	q.mu.Lock()
	base.Put(&q.byNode, node, append(q.byNode[node], h))
	q.mu.Unlock()
	q.sending.Run(func(f func()) { s.env.Spawn(f) }, s.sendHandovers)
}

func (s *Stream) sendHandovers() {
	q := &s.runners.handovers
	q.mu.Lock()
	byNode := q.byNode
	q.byNode = nil
	q.mu.Unlock()
	nodes, index := slices.Collect(maps.Keys(byNode)), max(s.group.Status().Committed, s.store.Applied())
	base.Parallel(max(len(nodes), 1), len(nodes), func(i int) {
		for list := range slices.Chunk(byNode[nodes[i]], handoversPerCall) {
			if _, err := methodHandover.Call(s.env.Context, s.env.Calls, nodes[i], handoverRequest{s.id, index, list}); err != nil {
				s.debug("hand its consumers over", err)
				return
			}
		}
	})
}

// handleHandover does not end with the call, because the caller may be a server that stops.
func (set *Set) handleHandover(_ context.Context, _ base.NodeID, r handoverRequest) (answer rpc.None, err error) {
	s := set.ByGroup(r.Group)
	if s == nil {
		return answer, nil
	}
	ctx, cancel := context.WithTimeout(s.env.Context, s.patience(CallTimeout))
	defer cancel()
	if err := s.group.WaitApplied(ctx, r.Index); err != nil {
		return answer, err
	}
	for _, h := range r.List {
		if run := s.runners.get(h.Consumer); run != nil {
			run.TakeHandover(h)
		}
	}
	return answer, nil
}
