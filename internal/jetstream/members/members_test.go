package members

import (
	"math/rand/v2"
	"slices"
	"testing"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/raft/rafthost"
)

// groupModel is a group whose members change in steps. Replica n lives on node n. Replicas have the
// whole log unless they are listed in far.
type groupModel struct {
	leader            base.ReplicaID
	voters, learners  []base.Replica
	wanted, down, far []base.ReplicaID
}

func replicasOf(ids ...base.ReplicaID) (list []base.Replica) {
	for _, id := range ids {
		list = append(list, base.Replica{ID: id, Node: base.NodeID(id)})
	}
	return list
}

func (m *groupModel) isUp(r base.Replica) bool { return !slices.Contains(m.down, r.ID) }

func (m *groupModel) hasMajority() bool {
	up := 0
	for _, r := range m.voters {
		if m.isUp(r) {
			up++
		}
	}
	return up > len(m.voters)/2
}

func (m *groupModel) status() *rafthost.Status {
	st := &rafthost.Status{Replica: m.leader, Voters: m.voters, Learners: m.learners, Committed: 5000}
	for _, r := range slices.Concat(m.voters, m.learners) {
		if r.ID == m.leader {
			continue
		}
		// A replica that is down has the whole log too, because nothing was written since.
		p := rafthost.PeerStatus{Replica: r, Learner: slices.Contains(m.learners, r), Match: 5000, Active: m.isUp(r)}
		if slices.Contains(m.far, r.ID) {
			p.Match = 10
		}
		st.Peers = append(st.Peers, p)
	}
	return st
}

// advance takes steps until no step is left, and returns the reason for waiting, if any.
func (m *groupModel) advance(t *testing.T) *Wait {
	t.Helper()
	for range 50 {
		step := Next(replicasOf(m.wanted...), m.status())
		switch {
		case step.TransferTo != 0:
			if !slices.Contains(m.wanted, step.TransferTo) || !m.isUp(replicasOf(step.TransferTo)[0]) {
				t.Fatalf("%+v: hands over to %d", m, step.TransferTo)
			}
			m.leader = step.TransferTo
			continue
		case step.IsEmpty():
			return step.Waits
		}
		m.learners = append(slices.Clone(m.learners), step.AddLearners...)
		m.voters = append(slices.Clone(m.voters), replicasOf(step.Promote...)...)
		m.learners = slices.DeleteFunc(m.learners, func(r base.Replica) bool {
			return slices.Contains(step.Promote, r.ID) || slices.Contains(step.Remove, r.ID)
		})
		m.voters = slices.DeleteFunc(m.voters, func(r base.Replica) bool { return slices.Contains(step.Remove, r.ID) })
		if !m.hasMajority() {
			t.Fatalf("%+v: %+v leaves no majority", m, step)
		}
	}
	t.Fatalf("%+v: no end", m)
	return nil
}

func (m *groupModel) isDone() bool { return AreSame(m.voters, replicasOf(m.wanted...)) }

func TestSteps(t *testing.T) {
	for _, c := range []struct {
		what   string
		model  groupModel
		waits  api.DesiredStatusType // empty if the group reaches the wanted members
		on     []base.NodeID
		voters []base.ReplicaID // the voters of a group that waits
	}{
		{"up", groupModel{voters: replicasOf(1), wanted: []base.ReplicaID{1, 2, 3}}, "", nil, nil},
		{"down", groupModel{voters: replicasOf(1, 2, 3, 4, 5), wanted: []base.ReplicaID{1}}, "", nil, nil},
		{"move of one", groupModel{voters: replicasOf(1), wanted: []base.ReplicaID{2}}, "", nil, nil},
		{"move, one stays", groupModel{voters: replicasOf(1, 2, 3), wanted: []base.ReplicaID{3, 4, 5}}, "", nil, nil},
		{"move, nobody stays", groupModel{voters: replicasOf(1, 2, 3), wanted: []base.ReplicaID{4, 5, 6}}, "", nil, nil},
		{"a new one is down although it had everything", groupModel{voters: replicasOf(1), wanted: []base.ReplicaID{1, 2}, down: []base.ReplicaID{2}},
			api.WaitsForQuorum, []base.NodeID{2}, []base.ReplicaID{1}},
		{"the one that is to stay is down", groupModel{leader: 2, voters: replicasOf(1, 2, 3), wanted: []base.ReplicaID{1}, down: []base.ReplicaID{1}},
			api.WaitsForQuorum, []base.NodeID{1}, []base.ReplicaID{1, 2, 3}},
		{"a member goes while another is down", groupModel{voters: replicasOf(1, 2, 3), wanted: []base.ReplicaID{1, 2}, down: []base.ReplicaID{2}},
			api.WaitsForQuorum, []base.NodeID{2}, []base.ReplicaID{1, 2, 3}},
		{"who is down goes first", groupModel{voters: replicasOf(1, 2, 3), wanted: []base.ReplicaID{3, 4, 5}, down: []base.ReplicaID{2}, far: []base.ReplicaID{5}},
			api.WaitsForCatchUp, []base.NodeID{5}, []base.ReplicaID{1, 3, 4}},
	} {
		m := c.model
		m.leader = max(m.leader, 1)
		w := m.advance(t)
		var got []base.ReplicaID
		for _, r := range m.voters {
			got = append(got, r.ID)
		}
		slices.Sort(got)
		switch {
		case c.waits == "" && (w != nil || !m.isDone()):
			t.Errorf("%s: ends with %v, waiting for %+v", c.what, got, w)
		case c.waits != "" && (w == nil || w.Type != c.waits || !slices.Equal(w.On, c.on) || !slices.Equal(got, c.voters)):
			t.Errorf("%s: ends with %v, waiting for %+v", c.what, got, w)
		}
	}
}

// For any wanted members and any replicas that are down, no step costs the group its majority. The
// group reaches the wanted members once all replicas are up.
func TestStepsKeepMajority(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	some := func(n int) (ids []base.ReplicaID) {
		for _, i := range rng.Perm(7)[:n] {
			ids = append(ids, base.ReplicaID(i+1))
		}
		return ids
	}
	for range 20000 {
		voters := some(1 + rng.IntN(5))
		m := groupModel{leader: voters[0], voters: replicasOf(voters...), wanted: some(1 + rng.IntN(5)), down: some(rng.IntN(4))}
		m.down = slices.DeleteFunc(m.down, func(id base.ReplicaID) bool { return id == m.leader })
		if !m.hasMajority() {
			continue
		}
		if w := m.advance(t); w == nil != m.isDone() {
			t.Fatalf("%+v waits for %+v", m, w)
		}
		m.down = nil
		if m.advance(t) != nil || !m.isDone() {
			t.Fatalf("%+v does not get there", m)
		}
	}
}

func TestDemotion(t *testing.T) {
	for name, c := range map[string]struct {
		voters, down []base.ReplicaID
		ok           bool
	}{
		"down":        {[]base.ReplicaID{1, 2, 3, 4}, []base.ReplicaID{2}, true},
		"up":          {[]base.ReplicaID{1, 2, 3, 4}, nil, false},
		"last three":  {[]base.ReplicaID{1, 2, 3}, []base.ReplicaID{2}, false},
		"no voter":    {[]base.ReplicaID{1, 3, 4, 5}, []base.ReplicaID{2}, false},
		"no majority": {[]base.ReplicaID{1, 2, 3, 4, 5}, []base.ReplicaID{2, 3, 4}, false},
	} {
		m := groupModel{leader: 1, voters: replicasOf(c.voters...), down: c.down}
		if _, ok := Demotion(m.status(), 2, 3); ok != c.ok {
			t.Errorf("%s: %t", name, ok)
		}
	}
}

// A learner that is offline does not keep a voter from being removed, and can be removed itself.
func TestOfflineLearnerHoldsUpNothing(t *testing.T) {
	m := groupModel{leader: 1, voters: replicasOf(1, 2, 3, 4), learners: replicasOf(5), down: []base.ReplicaID{5}}
	for _, removed := range [][]base.ReplicaID{nil, {4}, {5}} {
		wanted := slices.DeleteFunc(replicasOf(1, 2, 3, 4, 5), func(r base.Replica) bool { return slices.Contains(removed, r.ID) })
		step := NextAmong(wanted, *m.status(), func(n base.NodeID) bool { return n != 5 })
		if !slices.Equal(step.Remove, removed) || step.Waits != nil || len(step.AddLearners) > 0 {
			t.Errorf("without %v: %+v", removed, step)
		}
	}
}
