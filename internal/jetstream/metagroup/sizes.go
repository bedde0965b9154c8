package metagroup

import (
	"context"
	"time"

	"weir/internal/base"
	"weir/internal/links/rpc"
	"weir/internal/state/meta"
)

// MethodReport asks a node what it stores. Its limit is short, because an operator's request may
// wait for a node that is suspended. The method number is part of the wire format.
var MethodReport = rpc.Method[rpc.None, meta.Report]{Number: 50, Limit: time.Second}

// GatherSizes asks all linked nodes what they store. Nodes that do not answer are left out.
func (m *Member) GatherSizes(ctx context.Context) *meta.Sizes {
	sizes := new(meta.Sizes)
	sizes.Add(m.cfg.Identity.Node, m.cfg.Server.Report())
	MethodReport.CallAll(ctx, m.cfg.Calls, rpc.None{}, func(from base.NodeID, r meta.Report, err error) {
		if err == nil {
			sizes.Add(from, r)
		}
	})
	return sizes
}

// PlanMoves is Plan with the sizes of the streams, for plans that copy streams to other nodes.
func (m *Member) PlanMoves(sizes *meta.Sizes, f func(*meta.Planner)) bool {
	return m.Plan(func(p *meta.Planner) {
		p.Sizes = sizes
		f(p)
	})
}

// refillEvery is how often the leader looks for room for the replicas that streams lack.
const refillEvery = 10 * time.Second

// WatchRoom calls RestoreReplicas now and then until the node stops, because no event announces
// that a stream has shrunk or that a disk has room again.
func (m *Member) WatchRoom() { m.cfg.Every(refillEvery, func(time.Time) { m.RestoreReplicas() }) }
