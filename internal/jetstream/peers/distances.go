package peers

import (
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/base"
)

// distances are the distances from this node to the linked nodes; see base.Distance. They are read
// without a lock, because publishes depend on them.
type distances struct {
	byNode   atomic.Pointer[map[base.NodeID]time.Duration] // lacks the nodes that are not measured yet
	farthest atomic.Int64
	hasFar   atomic.Bool // see HasFar

	// Table.mu guards these fields.
	isNews   bool          // the distances in a status have changed since the last Compare
	far      int           // how many of those distances are much longer than the shortest
	linkedAt time.Duration // the elapsed time of the last new link
}

// MeasureEvery is how often Measure should be called.
const MeasureEvery = time.Second

// Measure reads the distances of the linked nodes from their links.
func (t *Table) Measure(distanceOf func(base.NodeID) (time.Duration, bool)) {
	byNode, farthest := make(map[base.NodeID]time.Duration), time.Duration(0)
	for _, node := range t.Which(func(p *Peer) bool { return p.JetStream }) {
		if d, isKnown := distanceOf(node); isKnown {
			byNode[node], farthest = d, max(farthest, d)
		}
	}
	t.distances.byNode.Store(&byNode)
	t.distances.farthest.Store(int64(farthest))
}

// Distance returns the distance of a linked node, or 0 if it is not known.
func (t *Table) Distance(node base.NodeID) time.Duration { return (*t.distances.byNode.Load())[node] }

// Patience returns how long to wait for any of the linked nodes; see base.Patience.
func (t *Table) Patience(near time.Duration) time.Duration {
	return base.Patience(near, time.Duration(t.distances.farthest.Load()))
}

// PatienceWith is Patience for the nodes of some replicas.
func (t *Table) PatienceWith(replicas []base.Replica, near time.Duration) time.Duration {
	var farthest time.Duration
	for _, r := range replicas {
		farthest = max(farthest, t.Distance(r.Node))
	}
	return base.Patience(near, farthest)
}

// Spacing returns base.Spacing for the commands that this node proposes to a group of voters.
func (t *Table) Spacing(voters []base.Replica) time.Duration {
	if base.Spacing(time.Duration(t.distances.farthest.Load())) == 0 {
		return 0
	}
	var room [8]time.Duration
	others, byNode := room[:0], *t.distances.byNode.Load()
	for _, r := range voters {
		if d, isKnown := byNode[r.Node]; isKnown {
			others = append(others, d)
		}
	}
	return base.Spacing(majorityDistance(others, len(voters)))
}

// majorityDistance returns the distance within which a leader has a majority of the voters, given
// its distances to the other voters. It returns 0 if it needs none of them, or has too few.
func majorityDistance(others []time.Duration, voters int) time.Duration {
	needed := voters / 2
	if needed == 0 || len(others) < needed {
		return 0
	}
	slices.Sort(others)
	return others[needed-1]
}
