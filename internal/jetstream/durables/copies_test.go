package durables

import (
	"slices"
	"strings"
	"testing"

	"weir/internal/base"
	"weir/internal/jetstream/stores"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

var stream = &meta.Assignment{Group: 7, Created: 1, Replicas: []base.Replica{{ID: 1, Node: 2}}}

func update(first base.ReplicaID, term, index uint64, whole bool, name string) Update {
	return Update{Key: KeyOf(stream), Term: term, Whole: whole, ConsumerList: stores.ConsumerList{
		Edition: stores.Edition{First: first, Index: index}, Consumers: []stores.SavedConsumer{{Config: api.ConsumerConfig{Name: name}}},
	}}
}

func heldNames(c *Copies) string {
	var names []string
	for _, x := range c.list(KeyOf(stream)).Consumers {
		names = append(names, x.Config.Name)
	}
	slices.Sort(names)
	return strings.Join(names, "")
}

func TestListsAreNeverMerged(t *testing.T) {
	var c Copies
	for _, step := range []struct {
		what   string
		update Update
		lacks  bool
		want   string
	}{
		{"a change without a list", update(1, 2, 5, false, "a"), true, ""},
		{"a list", update(1, 2, 5, true, "a"), false, "a"},
		{"a change", update(1, 2, 6, false, "b"), false, "ab"},
		{"a late list", update(1, 2, 5, true, "a"), false, "ab"},
		{"a change from the next leader", update(1, 3, 9, false, "c"), true, "ab"},
		{"a change after a restart", update(2, 2, 3, false, "c"), true, "ab"},
		{"a list after a restart", update(2, 2, 3, true, "c"), false, "c"},
		{"a list from the replaced server", update(1, 9, 99, true, "d"), false, "c"},
	} {
		lacks := len(c.keep([]Update{step.update})) > 0
		if lacks != step.lacks || heldNames(&c) != step.want {
			t.Fatalf("%s: holds %q, asks for the list: %t", step.what, heldNames(&c), lacks)
		}
	}
}
