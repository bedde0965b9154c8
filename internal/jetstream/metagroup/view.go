package metagroup

import (
	"context"
	"slices"
	"sync/atomic"

	"weir/internal/base"
	"weir/internal/state/meta"
)

// Viewer gives read access to this node's copy of the meta state.
type Viewer struct {
	replica atomic.Pointer[Replica] // nil before the node has joined
}

// SetReplica sets the replica that the Viewer reads.
func (v *Viewer) SetReplica(r *Replica) { v.replica.Store(r) }

// MetaReplica returns the replica that the Viewer reads, or nil before the node has joined.
func (v *Viewer) MetaReplica() *Replica { return v.replica.Load() }

// View calls read with the meta state. It returns false if this node has no meta state yet.
func (v *Viewer) View(read func(*meta.State)) bool {
	g := v.replica.Load()
	if g == nil {
		return false
	}
	g.View(read)
	return true
}

// Format returns the highest base.Format in which the cluster may store data, as far as this node
// knows.
func (v *Viewer) Format() int {
	format := base.OldestFormat
	v.View(func(s *meta.State) { format = s.Format() })
	return format
}

// AssignmentOf returns the assignment of a stream, or nil if this node does not know the stream.
func (v *Viewer) AssignmentOf(account, stream string) (a *meta.Assignment) {
	v.View(func(s *meta.State) { a = s.Stream(account, stream) })
	return a
}

// AssignmentByGroup is like AssignmentOf, but finds the stream by its group.
func (v *Viewer) AssignmentByGroup(id base.GroupID) (a *meta.Assignment) {
	v.View(func(s *meta.State) { a = s.ByGroup(id) })
	return a
}

// NodeByID returns a node's entry in the meta state, or nil if there is none.
func (v *Viewer) NodeByID(id base.NodeID) (x *meta.Node) {
	v.View(func(s *meta.State) { x = s.NodeByID(id) })
	return x
}

// HasStream reports whether an account has a stream, as far as this node knows.
func (v *Viewer) HasStream(account, stream string) bool {
	return v.AssignmentOf(account, stream) != nil
}

// Mirrors returns the assignments of a stream's mirrors.
func (v *Viewer) Mirrors(account, stream string) (list []*meta.Assignment) {
	v.View(func(s *meta.State) { list = s.Mirrors(account, stream) })
	return list
}

// FindTaking returns the account's stream that stores messages published to the subject literal.
func (v *Viewer) FindTaking(account, literal string) (group base.GroupID, name string) {
	v.View(func(m *meta.State) {
		list := m.StreamsOverlapping(account, literal)
		if i := slices.IndexFunc(list, takesPublishes); i >= 0 {
			group, name = list[i].Group, list[i].Name
		}
	})
	return group, name
}

// StreamTaking returns the name of the account's stream that stores messages published to the
// subject literal, or "" if there is none. Unlike FindTaking, it also finds a stream that was
// created a moment ago.
func (v *Viewer) StreamTaking(ctx context.Context, account, literal string) string {
	_, name := v.FindTaking(account, literal)
	if g := v.replica.Load(); name == "" && g != nil && g.Group().AwaitCommitted(ctx) == nil {
		_, name = v.FindTaking(account, literal)
	}
	return name
}

// LeadsMeta reports whether this node leads the meta group and its state is initialised and
// complete.
func (v *Viewer) LeadsMeta() bool {
	g := v.replica.Load()
	return g != nil && g.Leads() && g.Initialised()
}

func takesPublishes(a *meta.Assignment) bool {
	return a.Config.Mirror == nil && (len(a.Config.Subjects) > 0 || len(a.Config.Sources) == 0)
}
