package meta

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

var clusters = flag.Int("clusters", 0, "how many random clusters the tests of the policy run; 0: a few")

// eachCluster runs a test with random clusters. One in a hundred has up to 100 servers and 5,000
// streams, and one in a thousand up to 40,000 streams.
func eachCluster(t *testing.T, test func(*model)) {
	for seed := 1; seed <= cmp.Or(*clusters, basetest.Rounds(6)); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m, servers, streams := newModel(t, uint64(seed)), 8, 150
			switch {
			case seed%1000 == 0:
				servers, streams = 90, 40000
			case seed%100 == 0:
				servers, streams = 90, 5000
			}
			if seed%3 == 0 {
				m.uniqueTag = "az:"
			}
			m.populate(3+m.rand.IntN(servers), 1+m.rand.IntN(streams))
			test(m)
		})
	}
}

func (m *model) joinZone() *machine { return m.join("C", fmt.Sprint("az:", len(m.machines)%3)) }

// populate adds servers, and streams whose sizes differ by up to five orders of magnitude.
func (m *model) populate(servers, streams int) {
	m.RebalanceAfter, m.step = time.Hour, 3*time.Minute
	for range servers {
		m.joinZone()
	}
	spread := 5 * m.rand.Float64()
	for range streams {
		var nodes []base.NodeID
		for _, zone := range m.rand.Perm(3)[:[]int{1, 2, 3, 3, 3, 3, 3, 3}[m.rand.IntN(8)]] {
			nodes = append(nodes, base.NodeID(1+zone+3*m.rand.IntN((servers-zone+2)/3)))
		}
		m.create(1, int64(100*mib/math.Pow(10, spread*m.rand.Float64())), nodes...)
	}
}

// comeToRest runs until nothing has moved for two hours, and then expects three quiet days.
func (m *model) comeToRest() {
	for before, end := -1, m.elapsed+10*24*time.Hour; before < len(m.moves); {
		if m.elapsed > end {
			m.Fatalf("no rest after %d moves: %+v", len(m.moves), m.outlook)
		}
		before = len(m.moves)
		m.run(2 * time.Hour)
	}
	moves := m.moves
	m.step = 3 * time.Hour
	m.expect(72*time.Hour, 0, len(m.voters))
	m.moves = moves
}

// TestPolicyEvensOut adds servers to clusters with steady streams. No replica moves twice, and in
// the end no other replica could bring a server much nearer that is more than a tenth off the mean.
func TestPolicyEvensOut(t *testing.T) {
	eachCluster(t, func(m *model) {
		for range 1 + m.rand.IntN(7) {
			m.joinZone()
		}
		m.comeToRest()
		arrived := map[seat]bool{}
		for _, move := range m.moves {
			if arrived[seat{move.Group, move.From}] {
				m.Fatalf("a replica of %v moves twice", move.Group)
			}
			arrived[seat{move.Group, move.To}] = true
		}
		weights, mean := m.sums(replicaWeight), int64(0)
		for _, w := range weights {
			mean += w / int64(len(m.machines))
		}
		m.eachPossibleMove(func(a *Assignment, from, to base.NodeID) {
			gap, isOff := weights[from]-weights[to], weights[from] > mean*11/10 || weights[to] < mean*9/10
			if isOff && gap > max(mean/10, leastDifference) && m.bytes[a.Group]+replicaWeight < gap/2 && !arrived[seat{a.Group, from}] {
				m.Fatalf("%v could move from %d to %d: %d", a.Group, from, to, weights[1:])
			}
		})
		hasChoice := m.uniqueTag == "" && m.Len() > 10*len(m.machines) && mean > 500*mib
		if hasChoice && (slices.Max(weights) > mean*11/10 || slices.Min(weights[1:]) < mean*9/10) {
			m.Fatalf("the mean is %d, and the servers weigh %d", mean, weights[1:])
		}
	})
}

func (m *model) eachPossibleMove(visit func(a *Assignment, from, to base.NodeID)) {
	stored, nodes := m.sums(0), m.Nodes()
	for _, a := range m.groups {
		for _, from := range a.Nodes() {
			for _, to := range nodes {
				if len(a.Replicas) > 1 && m.isUp(a.Members) && to.ID != from && m.suits(a, from, to, stored[to.ID]+m.bytes[a.Group]) {
					visit(a, from, to.ID)
				}
			}
		}
	}
}

// TestPolicyOverDays lets streams grow, servers die, return and join, and the meta leader change.
// In the end no replica is on a dead or crowded server that could be elsewhere.
func TestPolicyOverDays(t *testing.T) {
	eachCluster(t, func(m *model) {
		for m.elapsed < 48*time.Hour {
			m.randomEvent()
			m.step = time.Duration(1+m.rand.IntN(20)) * time.Minute
			m.run(time.Duration(m.rand.IntN(12)) * m.step)
		}
		for i := 0; !m.isUp(m.voters); i++ {
			m.machines[i].down = false
		}
		m.step = 3 * time.Minute
		m.comeToRest()
		stored := m.sums(0)
		m.eachPossibleMove(func(a *Assignment, from, to base.NodeID) {
			isWhole := countLinked(a.Replicas, m.linked) == len(a.Replicas)
			if !m.linked(from) || isWhole && stored[from]*10 > m.node(from).room*8 {
				m.Fatalf("%s should move from %d to %d", formatAssignment(a), from, to)
			}
		})
		if len(m.voters)/2 > max(3, countLinked(m.voters, m.linked))/2 {
			m.Fatalf("dead servers raise the majority: %v", m.voters)
		}
	})
}

func (m *model) randomEvent() {
	x := m.machines[m.rand.IntN(len(m.machines))]
	switch p := m.rand.IntN(100); {
	case x.down:
		x.down = p < 30
	case p < 25:
		x.down = true
	case p < 35:
		m.joinZone()
	case p < 45:
		x.room = m.sums(0)[x.id]*int64(10+m.rand.IntN(10))/10 + mib
	case p < 60:
		m.policy = Policy{}
	default:
		for _, id := range m.groupIDs() {
			m.bytes[id] += m.rand.Int64N(m.bytes[id]/10 + 1)
		}
	}
}

// BenchmarkPolicy measures a round that looks at 40,000 streams on 100 servers.
func BenchmarkPolicy(b *testing.B) {
	for name, event := range map[string]func(*model){
		"even":   func(*model) {},
		"uneven": func(m *model) { m.joinZone() },
		"repair": func(m *model) { m.node(1).down = true },
	} {
		b.Run(name, func(b *testing.B) {
			m := newModel(b, 1)
			m.populate(99, 40000)
			event(m)
			m.run(m.ReplaceAfter)
			planner, facts := m.planner(), m.facts()
			facts.Elapsed += m.RebalanceAfter
			for b.Loop() {
				m.policy.Next(planner, facts)
			}
		})
	}
}
