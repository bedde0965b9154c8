package leaderchange

import (
	"testing"

	"weir/internal/base"
)

// TestFates checks the fate of a message by its route. Node 1 led first, then node 2, and node 3 is
// the next leader.
func TestFates(t *testing.T) {
	for _, c := range []struct {
		what    string
		to, via base.NodeID
		former  []base.NodeID
		want    fate
	}{
		{"it went to the next leader", 3, 0, nil, awaited},
		{"a former leader forwards it to the next one", 3, 2, []base.NodeID{2}, awaited},
		{"a lost leader was to forward it to the next one", 3, 2, nil, lost},
		{"it went to a former leader, which forwards it", 2, 0, []base.NodeID{2}, forwarded},
		{"it went to a lost leader", 2, 0, []base.NodeID{1}, lost},
		{"it was forwarded to a former leader", 2, 1, []base.NodeID{1, 2}, forwardedTwice},
		{"it was forwarded to a lost leader", 2, 1, []base.NodeID{1}, lost},
	} {
		x := sentMessage{number: 1, to: c.to, via: c.via}
		if got := x.fate(3, c.former, 0); got != c.want {
			t.Errorf("%s: fate %d, not %d", c.what, got, c.want)
		}
	}
}

// TestFatesAfterRestart checks messages that went to the next leader's node, which was lost after
// message 5.
func TestFatesAfterRestart(t *testing.T) {
	for number, want := range map[uint64]fate{5: lost, 6: awaited} {
		x := sentMessage{number: number, to: 3}
		if got := x.fate(3, nil, 5); got != want {
			t.Errorf("message %d: fate %d, not %d", number, got, want)
		}
	}
}

// TestMayRepeat checks which unanswered messages may be published again. Node 2 was the leader of
// the previous era.
func TestMayRepeat(t *testing.T) {
	before := era{node: 2}
	for _, c := range []struct {
		what   string
		x      sentMessage
		newest uint64 // the number of the newest message that may have been stored
		want   bool
	}{
		{"it has a message id", sentMessage{number: 5, to: 2, again: true}, 4, true},
		{"it has none", sentMessage{number: 5, to: 2}, 4, false},
		{"a newer one may be stored", sentMessage{number: 5, to: 2, again: true}, 6, false},
		{"it was on its way from the leader before", sentMessage{number: 5, to: 3, via: 2, again: true}, 4, true},
		{"it went to an older leader", sentMessage{number: 5, to: 1, again: true}, 4, false},
	} {
		if got := c.x.mayRepeat(before, c.newest); got != c.want {
			t.Errorf("%s: repeated %v", c.what, got)
		}
	}
}
