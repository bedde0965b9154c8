package jetstream

import (
	"context"

	"weir/internal/base"
	"weir/internal/links/rpc"
	"weir/internal/state/meta"
)

// Spaces returns how much the replicas on this node store, and how much they could.
func (n *Node) Spaces() meta.Spaces {
	limits, stored := n.Room(), &n.env.Usage.Here
	s := meta.Spaces{
		Memory: meta.Space{Stored: stored.Of(true).Load(), Room: limits.MaxMemory},
		File:   meta.Space{Stored: stored.Of(false).Load(), Room: limits.MaxStore},
	}
	if free, known := n.disk.Available(); known {
		s.File.Room = min(s.File.Room, max(s.File.Stored+int64(free), 1))
	}
	return s
}

// Report returns the node's totals and the size of each of its replicas.
func (n *Node) Report() meta.Report {
	report := meta.Report{Spaces: n.Spaces()}
	for _, s := range n.AllStreams() {
		if bytes := s.StoredBytes(); bytes > 0 {
			report.Replicas = append(report.Replicas, meta.ReplicaSize{Group: s.GroupID(), Bytes: bytes})
		}
	}
	return report
}

func (n *Node) handleReport(context.Context, base.NodeID, rpc.None) (meta.Report, error) {
	return n.Report(), nil
}
