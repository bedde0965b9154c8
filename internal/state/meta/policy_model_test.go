package meta

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"weir/internal/base"
)

// model is a cluster without Raft and disks, in which the Policy runs on a real State. A tick is
// one round of the meta leader, and a copy takes a random number of ticks. Every plan is checked
// against the rules.
type model struct {
	testing.TB
	*State
	Settings
	rand      *rand.Rand
	policy    Policy
	uniqueTag string
	step      time.Duration
	elapsed   time.Duration
	machines  []*machine // the node with the ID i is at i-1
	voters    []base.Replica
	bytes     map[base.GroupID]int64
	stalled   bool // no copy ends
	moves     []PlannedMove
	outlook   Outlook
}

type machine struct {
	id                       base.NodeID
	room                     int64
	down, evacuated, refuses bool
	absences                 Absences
}

const mib = 1 << 20

func newModel(t testing.TB, seed uint64) *model {
	m := &model{TB: t, State: New(), rand: rand.New(rand.NewPCG(seed, 1)), step: time.Minute, bytes: map[base.GroupID]int64{}}
	m.ReplaceAfter = 15 * time.Minute
	m.do(&MetaInit{ClusterID: "c"})
	return m
}

func (m *model) now() time.Time { return time.Unix(1e9, 0).Add(m.elapsed) }

func (m *model) do(body Body) Effects {
	m.Helper()
	e := m.Apply(m.Applied()+1, Command{Time: m.now().UnixNano(), Body: body})
	if e.Result.Err != nil {
		m.Fatalf("%+v: %v", body, e.Result.Err)
	}
	return e
}

func (m *model) join(cluster string, tags ...string) *machine {
	x := &machine{id: base.NodeID(len(m.machines) + 1), room: 1 << 50}
	m.machines = append(m.machines, x)
	n := m.do(&NodeJoin{Name: fmt.Sprint("n", len(m.machines)), Node: x.id, Cluster: cluster, Tags: tags, Protocol: base.Protocol}).Result.Node
	m.voters = append(m.voters, base.Replica{ID: n.Replica, Node: x.id})
	return x
}

func (m *model) add(servers int) *model {
	for range servers {
		m.join("C")
	}
	return m
}

func (m *model) node(id base.NodeID) *machine { return m.machines[id-1] }
func (m *model) linked(id base.NodeID) bool   { return !m.node(id).down }

// create adds count streams of a size, and returns the group of the last.
func (m *model) create(count int, bytes int64, nodes ...base.NodeID) (group base.GroupID) {
	for range count {
		raw := fmt.Appendf(nil, `{"name":"S%d","num_replicas":%d}`, m.Len(), len(nodes))
		group = m.do(&StreamCreate{Account: "A", Config: raw, Nodes: nodes}).Result.Assignment.Group
		m.bytes[group] = bytes
	}
	return group
}

// planner returns the meta leader's planner, with the sizes if the policy asks for them.
func (m *model) planner() *Planner {
	reports := make([]Report, len(m.machines)+1)
	for _, a := range m.groups {
		for _, r := range a.Members {
			reports[r.Node].File.Stored += m.bytes[a.Group]
			reports[r.Node].Replicas = append(reports[r.Node].Replicas, ReplicaSize{a.Group, m.bytes[a.Group]})
		}
	}
	for _, x := range m.machines {
		reports[x.id].File.Room = x.room
	}
	p := &Planner{State: m.State, Rand: m.rand, UniqueTag: m.uniqueTag, Status: func(n *Node) NodeStatus {
		return NodeStatus{Online: m.linked(n.ID), MaxStore: m.node(n.ID).room, Spaces: reports[n.ID].Spaces}
	}}
	if m.policy.Pace(p, m.Settings) > 0 {
		p.Sizes = new(Sizes)
		for _, x := range m.machines {
			if !x.down {
				p.Sizes.Add(x.id, reports[x.id])
			}
		}
	}
	return p
}

// facts lets the servers count a step of time, and gathers their views.
func (m *model) facts() *Facts {
	f := &Facts{Settings: m.Settings, Now: m.now(), Elapsed: m.elapsed, Voters: m.voters, Linked: m.linked}
	f.HasFailed = func(_ base.GroupID, r base.Replica) bool { return m.node(r.Node).refuses }
	for _, x := range m.machines {
		if x.down {
			x.absences = Absences{}
			continue
		}
		x.absences.Add(m.step, m.ReplaceAfter, m.State, m.voters, m.linked)
		base.Put(&f.Views, x.id, NodeView{Settings: m.Settings, Missed: x.absences.Missed(), Evacuated: x.evacuated})
	}
	return f
}

func (m *model) isUp(list []base.Replica) bool { return countLinked(list, m.linked) > len(list)/2 }

func (m *model) run(d time.Duration) {
	for end := m.elapsed + d; m.elapsed < end; {
		m.elapsed += m.step
		facts := m.facts()
		if m.isUp(m.voters) {
			m.reconcile()
			m.carryOut(m.policy.Next(m.planner(), facts))
		}
	}
}

// reconcile does what the leaders of the groups do.
func (m *model) reconcile() {
	for _, r := range m.MetaReplicas() {
		if m.linked(r.Node) && !slices.Contains(m.voters, r) {
			m.voters = append(m.voters, r)
		}
	}
	for _, id := range m.groupIDs() {
		a := m.groups[id]
		if a.isSettled() || !m.isUp(a.Members) {
			continue
		}
		waits := func(r base.Replica) bool {
			return !a.VotesOn(r.Node) && (m.stalled || !m.linked(r.Node) || m.node(r.Node).refuses || m.rand.IntN(4) == 0)
		}
		if !slices.ContainsFunc(a.Replicas, waits) {
			m.do(a.Report(a.Replicas, a.MembersIndex+1))
		}
	}
}

func (m *model) carryOut(plan Plan) {
	m.outlook = plan.Outlook
	m.moves = append(m.moves, plan.Heal.Begin...)
	changes := m.do(&plan.Heal).Changed
	if len(changes) != len(plan.Heal.Begin)+len(plan.Heal.GiveUp) {
		m.Fatalf("%d changes by %+v", len(changes), plan.Heal)
	}
	for _, c := range changes {
		checkGivesUpNothing(m.TB, c.Before, c.After)
		if !m.isUp(c.Before.Members) {
			m.Fatalf("%s was changed without a majority", formatAssignment(c.Before))
		}
	}
	stored := m.sums(0)
	for _, a := range m.moving {
		if countLinked(a.Members, m.linked) == 0 { // no server can tell its size
			stored[a.Auto.To] -= m.bytes[a.Group]
		}
	}
	for _, move := range plan.Heal.Begin {
		a, to := m.groups[move.Group], m.byNode[move.To]
		if !m.suits(a, move.To, to, stored[to.ID]) || m.byNode[move.From].Cluster != to.Cluster || m.linked(move.From) == (move.Reason == ServerOffline) {
			m.Fatalf("%s moves against the rules", formatAssignment(a))
		}
	}
	if n := plan.Demote; n != nil {
		m.voters = slices.DeleteFunc(m.voters, func(r base.Replica) bool { return r.Node == n.ID })
		if m.linked(n.ID) || len(m.voters) < 3 || !m.isUp(m.voters) {
			m.Fatalf("%s loses its vote, and %v remain", n.Name, m.voters)
		}
	}
}

// suits reports whether a node that then stores so many bytes may have the replica that is on from.
func (m *model) suits(a *Assignment, from base.NodeID, to *Node, stored int64) bool {
	clashes := func(n base.NodeID) bool {
		return n != from && (n == to.ID || m.uniqueTag != "" && m.byNode[n].Tags[0] == to.Tags[0])
	}
	return m.linked(to.ID) && !isExcluded(to) && stored*10 <= m.node(to.ID).room*8 && !slices.ContainsFunc(a.Nodes(), clashes)
}

// sums returns the bytes of each node's wanted replicas, with extra bytes for each replica.
func (m *model) sums(extra int64) []int64 {
	sums := make([]int64, len(m.machines)+1)
	for _, a := range m.groups {
		for _, r := range a.Replicas {
			sums[r.Node] += m.bytes[a.Group] + extra
		}
	}
	return sums
}

// checkGivesUpNothing checks a change that the command Heal has made.
func checkGivesUpNothing(t testing.TB, before, after *Assignment) {
	isDropped := func(r base.Replica) bool { return before.has(r.ID) && !after.has(r.ID) }
	if len(after.Replicas) != len(before.Replicas) || len(before.Replicas) == 1 || after.GivenUp != before.GivenUp ||
		!slices.Equal(after.Members, before.Members) || slices.ContainsFunc(before.Members, isDropped) {
		t.Fatalf("%s has become %s", formatAssignment(before), formatAssignment(after))
	}
}

// expect lets time pass, and checks how many moves begin and how many servers vote then.
func (m *model) expect(d time.Duration, moves, voters int) {
	m.Helper()
	m.moves = nil
	m.run(d)
	if len(m.moves) != moves || len(m.voters) != voters {
		m.Fatalf("at %v: %d moves and %d voters, want %d and %d\n%+v\n%+v", m.elapsed, len(m.moves), len(m.voters), moves, voters, m.moves, m.outlook)
	}
}
