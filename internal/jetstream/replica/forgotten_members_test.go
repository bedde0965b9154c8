package replica

import (
	"testing"

	"weir/internal/base"
	"weir/internal/raft/rafthost"
)

// TestFalseOnlyVoter has an only voter whose group has reported several members at index 10. If it
// crashes between the commit of that change and its application, another member may report it.
func TestFalseOnlyVoter(t *testing.T) {
	self := base.Replica{ID: 1, Node: 1}
	for name, x := range map[string]struct {
		changed, last    uint64 // the indexes of its last change of members, and of its last entry
		isReady, isFalse bool
	}{
		"its log ends before the change":             {changed: 1, last: 9, isFalse: true},
		"it has not applied its log yet":             {changed: 1, last: 10},
		"it has applied entries of its own":          {changed: 1, last: 20, isReady: true, isFalse: true},
		"it has removed the others since the report": {changed: 15, last: 20, isReady: true},
	} {
		status := rafthost.Status{Voters: []base.Replica{self}, MembersIndex: x.changed, LastIndex: x.last}
		status.Leader.Ready = x.isReady
		if got := isFalseOnlyVoter(self, status, 10); got != x.isFalse {
			t.Errorf("%s: it is taken for a false only voter: %t", name, got)
		}
	}
}
