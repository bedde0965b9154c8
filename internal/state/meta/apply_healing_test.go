package meta

import (
	"slices"
	"testing"

	"weir/internal/base"
)

// healed is a cluster of five with one stream on n1, n2 and n3.
type healed struct {
	*model
	group base.GroupID
}

func newHealed(t *testing.T) healed {
	m := newModel(t, 1).add(5)
	return healed{m, m.create(1, mib, 1, 2, 3)}
}

func (h healed) stream() *Assignment { return h.ByGroup(h.group) }

func (h healed) move(from, to base.NodeID) []PlannedMove {
	return []PlannedMove{{h.group, h.stream().Revision, AutoMove{From: from, To: to}}}
}

func (h healed) hold(server string) { h.do(&HoldSet{server, h.now().Add(hour)}) }

// ignores checks that a command changes neither a stream nor a server.
func (h healed) ignores(what string, c *Heal) {
	h.Helper()
	if e := h.do(c); len(e.Changed)+len(e.Nodes) > 0 {
		h.Errorf("%s: %s", what, format(&e))
	}
}

// A plan is applied after the commands that came between its making and its entry.
func TestMoveThatNoLongerFitsDoesNotBegin(t *testing.T) {
	for name, change := range map[string]func(healed){
		"the stream is updated": func(h healed) {
			h.do(&StreamUpdate{Account: "A", Name: "S0", Config: []byte(`{"name":"S0","num_replicas":3,"max_msgs":1}`)})
		},
		"the stream is deleted":     func(h healed) { h.do(&StreamDelete{Account: "A", Name: "S0"}) },
		"it recovers":               func(h healed) { h.stream().Survey = new(Survey) },
		"it is restored":            func(h healed) { h.stream().Restoring = true },
		"its data is given up":      func(h healed) { h.stream().GivenUp = true },
		"it has one replica":        func(h healed) { h.stream().Replicas = h.stream().Replicas[:1] },
		"it moves already":          func(h healed) { h.stream().Auto = new(AutoMove) },
		"the old server is on hold": func(h healed) { h.hold("n1") },
		"the new server is on hold": func(h healed) { h.hold("n4") },
		"the new server is removed": func(h healed) { h.do(&NodeRemove{Node: 4}) },
	} {
		h := newHealed(t)
		plan := &Heal{Begin: h.move(1, 4)}
		change(h)
		h.ignores(name, plan)
	}
	h := newHealed(t)
	h.ignores("from a server without a replica", &Heal{Begin: h.move(5, 4)})
	h.ignores("to a server with a replica", &Heal{Begin: h.move(1, 2)})
}

func TestGivingUpAMove(t *testing.T) {
	h := newHealed(t)
	plan := h.move(1, 4)
	h.ignores("no move runs", &Heal{GiveUp: plan})
	h.do(&Heal{Begin: plan})
	h.ignores("an earlier move", &Heal{GiveUp: plan})
	h.do(&NodeRemove{Node: 1})
	h.do(&Heal{GiveUp: h.move(1, 4)})
	if a := h.stream(); a.Auto != nil || !slices.Equal(a.Nodes(), []base.NodeID{2, 3, 4}) {
		t.Errorf("after its old server was removed: %s", formatAssignment(a))
	}
	h.do(&StreamDelete{Account: "A", Name: "S0"})
	h.ignores("a deleted stream", &Heal{GiveUp: plan})

	h = newHealed(t)
	h.do(&Heal{Begin: h.move(1, 4)})
	h.do(&PeerRemove{Account: "A", Name: "S0", Node: 2, Replacement: 1})
	h.stream().Auto = &AutoMove{From: 1, To: 4}
	h.do(&Heal{GiveUp: h.move(1, 4)})
	if nodes := slices.Sorted(slices.Values(h.stream().Nodes())); !slices.Equal(nodes, []base.NodeID{1, 3, 4}) {
		t.Errorf("after its old server was chosen again, the stream is on %d", nodes)
	}
}

func TestVerdictsOnServersAreCheckedAgain(t *testing.T) {
	h, n1, n5 := newHealed(t), []base.NodeID{1}, []base.NodeID{5}
	h.ignores("a server that is back is removed", &Heal{Remove: n5})
	h.do(&Heal{Absent: []base.NodeID{1, 5}})
	h.ignores("a server with a replica is removed", &Heal{Remove: n1})
	h.hold("")
	h.ignores("under a hold", &Heal{Absent: []base.NodeID{4}, Remove: n5})
	h.do(&Heal{Expired: []Hold{{"", h.now()}, {"n1", h.Holds()[0].Until}}})
	if len(h.Holds()) != 1 {
		t.Error("a hold has ended with another one")
	}
	h.do(&NodeRemove{Node: 5})
	h.ignores("a removed server is back", &Heal{Back: n5})
	if h.Apply(h.Applied()+1, Command{Body: &HoldSet{"n9", h.now()}}).Result.Err == nil {
		t.Error("an unknown server is on hold")
	}

	h = healed{model: newModel(t, 1).add(1)}
	h.do(&Heal{Absent: n1})
	h.ignores("the last server is removed", &Heal{Remove: n1})
}

func TestMoveEndsWhenItsReplicaIsNotWanted(t *testing.T) {
	a := &Assignment{Replicas: []base.Replica{{ID: 1, Node: 1}}, Auto: &AutoMove{From: 1, To: 2}}
	a.endAutoMove()
	if a.Auto != nil {
		t.Error("the move continues")
	}
}

func TestMoveThatIsGivenUpLeavesNoChangePending(t *testing.T) {
	h := newHealed(t)
	h.do(&Heal{Begin: h.move(1, 4)})
	h.stream().Reconfig = new(Reconfig)
	h.do(&Heal{GiveUp: h.move(1, 4)})
	if a := h.stream(); a.Reconfig != nil {
		t.Error(formatAssignment(a))
	}
}

func TestOlderServerCannotJoinAfterTheFinish(t *testing.T) {
	h := newHealed(t)
	h.format = base.Format
	join := &NodeJoin{Name: "n9", Node: 9, Protocol: base.OldestFormat}
	if h.Apply(h.Applied()+1, Command{Body: join}).Result.Err == nil {
		t.Error("it has joined")
	}
}
