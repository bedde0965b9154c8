package jetstream

import (
	"context"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
)

const (
	CreateTime      = createTime
	ParallelOpenMin = parallelOpenMin
)

func (n *Node) Existing(account, stream string) (*replica.Stream, bool) {
	return n.existing(account, stream)
}
func (n *Node) SayDraining() { n.sayDraining() }

func (n *Node) HandleMetaApplied(ctx context.Context, from base.NodeID, r replica.AppliedRequest) replica.ApplyState {
	return n.handleMetaApplied(ctx, from, r)
}

func (n *Node) Host() *rafthost.Host { return n.host }

func (n *Node) OpenAssigned(a *meta.Assignment, r base.Replica) bool { return n.bringUp(open, a, r) }

func (n *Node) HasApplied(a *meta.Assignment, r base.Replica) bool { return n.hasApplied(a, r) }

func (n *Node) CancelTasks() { n.tasks.Cancel() }
