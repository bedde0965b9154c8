package rafthost

import (
	"math"
	"reflect"
	"testing"

	"weir/internal/base"
)

// logOf describes a log by its leaderships, each as term, name and last index.
func logOf(leaderships ...[3]uint64) *history {
	h := &history{last: position{bootstrapIndex, bootstrapTerm}}
	for _, l := range leaderships {
		h.chain, h.last = h.chain.with(reign{l[0], l[1], h.last}), position{l[2], l[0]}
	}
	return h
}

func TestHistoriesAreCompared(t *testing.T) {
	const a, b, c, open = 11, 13, 15, math.MaxUint64
	type l = [3]uint64
	unnamed := &history{last: position{10, 2}} // a log that 0.3.0 wrote
	forgetful := logOf(l{2, a, 10}, l{3, b, 20}, l{4, c, open})
	forgetful.chain = forgetful.chain[2:]
	for _, test := range []struct {
		name         string
		own          *history
		committed    position
		leader       *history
		admits, more bool
	}{
		{"empty", &history{}, position{}, logOf(l{2, a, open}), true, false},
		{"behind", logOf(l{2, a, 5}), position{5, 2}, logOf(l{2, a, 10}, l{3, b, open}), true, false},
		{"a tail that was not committed", logOf(l{2, a, 12}), position{10, 2}, logOf(l{2, a, 10}, l{3, b, open}), true, true},
		{"a leadership that committed nothing", logOf(l{2, a, 10}, l{3, b, 15}), position{10, 2}, logOf(l{2, a, 10}, l{4, c, open}), true, true},
		{"far ahead", logOf(l{2, a, 900}), position{900, 2}, logOf(l{2, a, 10}, l{3, b, open}), false, true},
		{"a term is led twice", logOf(l{2, a, 10}, l{3, b, 30}), position{30, 3}, logOf(l{2, a, 10}, l{3, c, open}), false, true},
		{"the same, and the commit is forgotten", logOf(l{2, a, 10}, l{3, b, 30}), position{10, 2}, logOf(l{2, a, 10}, l{3, c, open}), false, true},
		{"only elections differ", logOf(l{2, a, 10}, l{3, b, 11}, l{4, b, 12}), position{12, 4}, logOf(l{2, a, 10}, l{5, c, open}), false, false},
		{"without names, behind", unnamed, position{10, 2}, logOf(l{2, a, 10}, l{3, b, open}), true, false},
		{"without names, ahead", unnamed, position{10, 2}, logOf(l{2, a, 9}, l{3, b, open}), false, true},
		{"before the known leaderships", logOf(l{2, a, 10}), position{10, 2}, forgetful, true, false},
		{"beyond the known leaderships", logOf(l{2, a, 21}), position{21, 2}, forgetful, false, true},
	} {
		leader := decodeHistory(test.leader.encode())
		if admits, more := test.own.admits(leader, test.committed), test.own.hasMoreThan(leader); admits != test.admits || more != test.more {
			t.Errorf("%s: admits the leader %t, has more %t", test.name, admits, more)
		}
	}
}

// TestLeadershipsThatLoopAreRefused checks that decoding rejects a chain of leaderships with a
// loop, because a walk through it would never end.
func TestLeadershipsThatLoopAreRefused(t *testing.T) {
	h := &history{last: position{5, 2}, chain: reigns{{term: 2, name: 1, after: position{4, 2}}}}
	if got := decodeHistory(h.encode()); got != nil {
		t.Errorf("decoded %+v", got)
	}
}

func TestOriginFollowsTheMembers(t *testing.T) {
	mark := stored{members: initialMembers([]base.Replica{{ID: 1, Node: 2}})}.encode()
	for _, want := range []origin{{}, {owner: "S", diverged: true, reigns: logOf([3]uint64{2, 11, 10}).chain}} {
		with := mark // as 0.3.0 has written it
		if want.owner != "" {
			with = want.append(mark)
		}
		if got, err := decodeStored(with); err != nil || !reflect.DeepEqual(got.origin, want) {
			t.Errorf("origin %+v, %v; want %+v", got.origin, err, want)
		}
	}
}

func TestHistoryIncludes(t *testing.T) {
	second, fourth := reign{2, 22, position{1, 1}}, reign{4, 44, position{10, 2}}
	sender := &history{last: position{20, 4}, chain: reigns{second, fourth}}
	for name, c := range map[string]struct {
		other history
		want  bool
	}{
		"an earlier term":                 {history{last: position{10, 2}, chain: reigns{second}}, true},
		"the same entry":                  {*sender, true},
		"a later entry":                   {history{last: position{21, 4}, chain: sender.chain}, false},
		"an entry that was replaced":      {history{last: position{11, 2}, chain: reigns{second}}, false},
		"a term that was led twice":       {history{last: position{5, 2}, chain: reigns{{2, 23, second.after}}}, false},
		"a term that the sender lacks":    {history{last: position{5, 3}, chain: reigns{{3, 33, second.after}}}, false},
		"a leadership without a name":     {history{last: position{5, 2}}, false},
		"a term that both have forgotten": {history{last: position{1, 1}}, false},
		"another stream":                  {history{owner: 1, last: position{5, 2}, chain: reigns{second}}, false},
	} {
		if got := sender.includes(&c.other); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
