package jetstream

import (
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

// Opening says how far a node that starts has come with the streams that no other node has. Two
// equal values mean that it has made no progress in between.
type Opening struct {
	// Done means that all of these streams take messages, except those for which waiting is
	// useless.
	Done bool

	closed, waiting int
	applied         uint64
}

// Opening returns the node's progress.
func (n *Node) Opening() (o Opening) {
	if n.isNewStore || n.disk.IsStalled() || n.lastingFailure() != nil || n.stores.FileLog.SpaceErr() != nil || n.meta.Removed() != nil {
		return Opening{Done: true}
	}
	g := n.MetaReplica()
	if g == nil {
		return o
	}
	current := n.meta.IsCurrent()
	o.applied = g.Applied()
	if !current && o.applied < g.Replayed() {
		return o // the list of streams is not complete
	}
	for _, a := range n.soleAssignments() {
		switch s := n.ByGroup(a.Group); {
		case n.FailureOf(a.Group, a.Members[0]) != nil:
		case s == nil && current && n.meta.Partitioned(): // a memory stream needs the meta group
		case s == nil:
			o.closed++
		case !s.TakesMessages():
			o.waiting++
			o.applied += s.Group().Applied()
		}
	}
	o.Done = o.closed+o.waiting == 0
	return o
}

// soleAssignments returns the streams whose only voter is on this node and can take messages.
func (n *Node) soleAssignments() (list []*meta.Assignment) {
	n.View(func(s *meta.State) {
		s.All(func(a *meta.Assignment) bool {
			if len(a.Members) == 1 && n.assigns(a, a.Members[0].ID) && !a.Restoring && a.Unsupported(api.Level) == "" {
				list = append(list, a)
			}
			return true
		})
	})
	return list
}
