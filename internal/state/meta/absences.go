package meta

import (
	"maps"
	"slices"
	"time"

	"weir/internal/base"
)

// Absences measures for how long one node has missed each of the others. It adds up the short steps
// of time in which the node has seen the cluster work without the other. So nothing is counted
// while the node is stopped, suspended or cut off, and the time of day plays no part.
type Absences struct {
	of map[base.NodeID]absence
}

// absence is the time without a link, and the time since the link came back.
type absence struct{ missed, back time.Duration }

// Add counts a step of time. A node's absence is forgotten when it has been linked for half of
// replaceAfter without a break, so the absences of a node that keeps crashing add up.
func (a *Absences) Add(step, replaceAfter time.Duration, s *State, voters []base.Replica, linked func(base.NodeID) bool) {
	maps.DeleteFunc(a.of, func(id base.NodeID, _ absence) bool { return s.isRemoved(id) })
	nodes, hasQuorum := s.Nodes(), countLinked(voters, linked) > len(voters)/2
	for _, n := range nodes {
		x := a.of[n.ID]
		switch {
		case linked(n.ID) && s.IsHeld(n):
			x = absence{} // its maintenance is over
		case linked(n.ID):
			x.back += step
		case hasQuorum && isClusterOnline(nodes, n.Cluster, linked):
			x = absence{missed: x.missed + step}
		}
		if x.missed == 0 || x.back > replaceAfter/2 {
			delete(a.of, n.ID)
		} else {
			base.Put(&a.of, n.ID, x)
		}
	}
}

// Missed returns the times of the nodes that are missing, or have only just returned.
func (a *Absences) Missed() (missed map[base.NodeID]time.Duration) {
	for id, x := range a.of {
		base.Put(&missed, id, x.missed)
	}
	return missed
}

func countLinked(replicas []base.Replica, linked func(base.NodeID) bool) (count int) {
	for _, r := range replicas {
		if linked(r.Node) {
			count++
		}
	}
	return count
}

func isClusterOnline(nodes []*Node, cluster string, linked func(base.NodeID) bool) bool {
	return slices.ContainsFunc(nodes, func(n *Node) bool { return n.Cluster == cluster && linked(n.ID) })
}
