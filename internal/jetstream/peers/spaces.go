package peers

import (
	"maps"
	"reflect"

	"weir/internal/state/meta"
)

// SetSpaces puts new measurements into this node's status if they differ noticeably from the ones
// that the other nodes have.
func (t *Table) SetSpaces(now meta.Spaces) {
	told := t.Status(t.cfg.Self).Spaces
	if differs(told.Memory, now.Memory) || differs(told.File, now.File) {
		t.Change(func(own *Status) { own.Spaces = now })
	}
}

// differs reports whether a figure has changed by more than a hundredth of the room. On a
// large disk that is nearly empty, a quarter of the stored bytes is enough.
func differs(a, b meta.Space) bool {
	const fewBytes = 1 << 20
	stored, room := max(a.Stored-b.Stored, b.Stored-a.Stored), max(a.Room-b.Room, b.Room-a.Room)
	return max(stored, room) > b.Room/100 || stored > max(a.Stored/4, fewBytes) || a.IsCrowdedWith(0) != b.IsCrowdedWith(0)
}

// onlyMeasurementsDiffer reports whether a node has sent a status just for its new measurements,
// which give leaders nothing to do.
func onlyMeasurementsDiffer(before, now Status) bool {
	if before.Spaces == now.Spaces && maps.Equal(before.Distances, now.Distances) {
		return false
	}
	before.Version, before.Spaces, before.Distances = now.Version, now.Spaces, now.Distances
	return reflect.DeepEqual(before, now)
}
