package cluster

import (
	"time"

	"weir/internal/base"
)

// Distance returns the distance of a node; see base.Distance. It is measured on the Raft link,
// which has no long queues.
func (m *Mesh) Distance(node base.NodeID) (distance time.Duration, isKnown bool) {
	if l := m.link(node, linkRaft); l != nil {
		return l.stats.distance.Get()
	}
	return 0, false
}
