package leaderchange

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"weir/internal/base"
	"weir/internal/router"
)

// held is an Order that records the messages that it lets through.
type held struct {
	Order
	taken []string
}

func newHeld() *held {
	h := new(held)
	h.Has = func(list []*router.Msg) (has []bool) {
		for _, m := range list {
			has = append(has, string(m.Payload) == "stored")
		}
		return has
	}
	h.Answers = func(base.NodeID) bool { return true }
	h.Take = func(node base.NodeID, m *router.Msg) {
		h.taken = append(h.taken, fmt.Sprintf("%d:%s", node, m.Payload))
	}
	h.Refuse = func(m *router.Msg) { h.taken = append(h.taken, fmt.Sprintf("%s refused", m.Payload)) }
	return h
}

// TestOrder replays transcripts. Each step names an event that reaches a leader, followed by the
// messages that the leader then accepts or refuses.
func TestOrder(t *testing.T) {
	const next, former, other, far = 1, 2, 3, 4
	for _, test := range []struct {
		name  string
		far   bool
		steps string
	}{
		{"behind what the former leader forwards", false, "3:a ;barrier 3 0 ;barrier 3 2 3:a;3:b 3:b;takes 2 yes;barrier 1 0 ;barrier 1 2 ;barrier 2 0 ;barrier 2 2 ;takes 2 no"},
		{"what its node held comes first", false, "3:b ;first 3:a ;barrier 3 2 ;first 3:c ;barrier 3 0 3:a,3:c,3:b"},
		{"the former leader is lost", false, "3:b ;barrier 3 0 ;lost 2 ask 1,2,3;takes 2 no;first 3:a ;barrier 3 2 ;barrier 3 0 3:a,3:b"},
		{"what its node sends late is refused", false, "3:b ;end 3:b;first 3:a a refused"},
		{"a former leader refused one before another that is stored", false, "lost 2 ask 1,2,3;barrier 3 0 ;first 3:a ;first 3:b ;first 3:stored ;first 3:c ;barrier 3 0 a refused,b refused,3:stored,3:c"},
		{"a node turns to a later leader", false, "3:a ;end 3:a;3:b 3:b;turned 3 ;3:c c refused;again ;3:d ;barrier 3 0 3:d"},
		{"a node may have turned to another one meanwhile", false, "3:a ;again a refused;3:b b refused;barrier 3 0 ;3:c 3:c"},
		{"nobody else has led since", false, "end ;turned 3 ;3:a a refused;resume ;3:b 3:b"},
		{"a new link", false, "5:a ;barrier 5 2 5:a"},
		{"a publisher's node is lost", false, "3:a ;lost 3 ;barrier 3 2 3:a"},
		{"this leader is one no more", false, "3:a ;end 3:a;takes 2 no;3:b 3:b"},
		{"another former leader", false, "takes 3 no;barrier 3 0 ;barrier 3 9 ;3:a "},
		{"of another cluster", true, "3:a ;barrier 1 0 ;barrier 1 2 ;barrier 2 0 ;barrier 2 2 ;barrier 3 0 ;barrier 3 2 ;barrier 4 0 ;barrier 4 2 3:a"},
	} {
		nodes := []base.NodeID{next, former, other}
		if test.far {
			nodes = append(nodes, far)
		}
		h := newHeld()
		h.Begin(Leadership{Term: 7, Former: former, Far: test.far, Nodes: nodes})
		for _, step := range strings.Split(test.steps, ";") {
			if got := h.step(step); got != step {
				t.Errorf("%s: %q, want %q", test.name, got, step)
			}
		}
	}
}

// step performs the action at the start of a transcript line, and returns the line with the actual
// outcome.
func (h *held) step(line string) string {
	h.taken = nil
	words := strings.Split(line, " ")
	var node, former base.NodeID
	done := 1
	publish := func(word string, first bool) {
		fmt.Sscanf(word, "%d:", &node)
		m := &router.Msg{Payload: []byte(word[2:])}
		switch {
		case first && !h.HoldFirst(node, 7, m, 1000):
			h.Refuse(m)
		case !first && !h.Hold(node, m, 1000):
			h.Take(node, m)
		}
	}
	switch words[0] {
	case "barrier":
		fmt.Sscan(words[1]+" "+words[2], &node, &former)
		h.Passed(Barrier{Node: node, Former: former, Term: 7})
		done = 3
	case "lost":
		fmt.Sscan(words[1], &node)
		_, ask := h.Lost(node, true)
		slices.Sort(ask)
		if len(ask) > 0 {
			h.taken = append(h.taken, "ask "+strings.Trim(strings.ReplaceAll(fmt.Sprint(ask), " ", ","), "[]"))
		}
		done = 2
	case "takes":
		fmt.Sscan(words[1], &node)
		h.taken = []string{map[bool]string{true: "yes", false: "no"}[h.TakesFrom(node, 7)]}
		done = 2
	case "end":
		h.End()
	case "resume":
		h.Resume()
	case "again": // this node leads again after another leader
		for _, m := range h.Begin(Leadership{Term: 7, Nodes: []base.NodeID{3}, LedBefore: true}) {
			h.Refuse(m)
		}
	case "turned":
		fmt.Sscan(words[1], &node)
		h.Turned(node)
		done = 2
	case "first":
		publish(words[1], true)
		done = 2
	default:
		publish(words[0], false)
	}
	return strings.Join(words[:done], " ") + " " + strings.Join(h.taken, ",")
}
