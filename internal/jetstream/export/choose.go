package export

import (
	"cmp"
	"slices"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
)

// streamCopy is a replica in the store.
type streamCopy struct {
	Result
	id         msgstore.StoreID
	stored     *replica.Stored  // nil if Err is set
	assignment *meta.Assignment // nil if the meta state does not have the stream
	// extra means that a restore of all streams must not take this copy. It gets only a folder.
	extra bool
}

// isCurrent reports whether the replica still belonged to its stream.
func (c *streamCopy) isCurrent() bool {
	a := c.assignment
	return a != nil && slices.ContainsFunc(slices.Concat(a.Replicas, a.Members), func(r base.Replica) bool { return r.ID == c.id.Replica }) &&
		!slices.Contains(a.Lost, c.id.Replica)
}

// isWhole reports whether the stream cannot have had later messages than this copy.
func (c *streamCopy) isWhole() bool {
	a := c.assignment
	return c.isCurrent() && !c.Damaged && len(a.Replicas) == 1 && slices.Equal(a.Replicas, a.Members)
}

// choose takes the newest readable copy of each stream for the stream, and marks the others as
// extra. copies are ordered oldest first. It returns them by name, and the streams without a copy.
func choose(copies []*streamCopy, state *meta.State) (_ []*streamCopy, absent []*Result) {
	type name struct{ account, stream string }
	taken, failed := map[name]bool{}, map[name]bool{}
	for _, c := range slices.Backward(copies) {
		its := name{c.Account, c.Stream}
		switch {
		case c.Err != nil:
			failed[its] = true
			continue
		case c.assignment == nil && state.Knows(c.id.Group):
			c.extra = true
			c.Notes = append(c.Notes, "The cluster no longer listed this stream, so weir backups restore leaves this replica out")
			continue
		case taken[its]:
			c.extra = true
			c.Notes = append(c.Notes, "This is a former replica, so weir backups restore leaves it out")
		case c.assignment != nil && !c.isCurrent():
			c.Notes = append(c.Notes, "This is a former replica. It lacks all that the stream has stored since the replica left")
		}
		taken[its] = true
	}
	state.All(func(a *meta.Assignment) bool {
		if its := (name{a.Account, a.Name}); !taken[its] && !failed[its] {
			absent = append(absent, &Result{Account: a.Account, Stream: a.Name, Absent: whyAbsent(a, state)})
		}
		return true
	})
	slices.SortStableFunc(copies, func(a, b *streamCopy) int { return byName(&a.Result, &b.Result) })
	slices.SortFunc(absent, byName)
	return copies, absent
}

func byName(a, b *Result) int {
	return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Stream, b.Stream))
}

func whyAbsent(a *meta.Assignment, state *meta.State) string {
	if a.Storage() == api.MemoryStorage {
		return "it was in memory"
	}
	if a.Restoring {
		return "its restore was not complete"
	}
	why, before := "this server has no replica", ". It was assigned to "
	for _, id := range a.Nodes() {
		if node := state.NodeByID(id); node != nil {
			why, before = why+before+node.Name, ", "
		}
	}
	return why
}
