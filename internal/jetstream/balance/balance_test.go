package balance

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"weir/internal/base"
	"weir/internal/state/groupstate"
)

// stream is a fake stream with a replica on each of its nodes. A replica's id equals its node's id.
type stream struct {
	leader base.NodeID
	nodes  []base.NodeID
	runs   map[base.NodeID]int
}

// replica is a stream as one node sees it.
type replica struct {
	*stream
	node base.NodeID
}

func (r replica) Replica() base.ReplicaID { return base.ReplicaID(r.node) }
func (r replica) IsAlone() bool           { return len(r.nodes) == 1 }
func (r replica) Leads() bool             { return r.leader == r.node }
func (r replica) LeaderNode() base.NodeID { return r.leader }
func (r replica) Far() []base.NodeID      { return nil }
func (r replica) IsSettled() bool         { return true }

func (r replica) Voters() (list []base.Replica) {
	for _, node := range r.nodes {
		list = append(list, base.Replica{ID: base.ReplicaID(node), Node: node})
	}
	return list
}

func (r replica) Candidates() ([]base.Replica, bool) { return r.Voters(), false }
func (r replica) Runs(id base.ReplicaID) int         { return r.runs[base.NodeID(id)] }

func (r replica) Bound(base.ReplicaID) int { return 0 }

func (r replica) AddRuns(sum map[base.NodeID]int) {
	for node, n := range r.runs {
		sum[node] += n
	}
}

func (r replica) Choose(_, to base.ReplicaID, n int) groupstate.Runners {
	return slices.Repeat(groupstate.Runners{{Runner: to}}, n)
}

func (r replica) Move(runners groupstate.Runners, heir base.ReplicaID) {
	for _, c := range runners { // a step takes all consumers from the busiest replica
		most := slices.MaxFunc(r.nodes, func(a, b base.NodeID) int { return r.runs[a] - r.runs[b] })
		r.runs[most]--
		r.runs[base.NodeID(c.Runner)]++
	}
	if heir != 0 {
		r.leader = base.NodeID(heir)
	}
}

// balancerOf returns the balancer of a node, in the state right after another node has connected.
func balancerOf(node base.NodeID, streams []*stream) *Balancer {
	b := New(Config{
		Node: node, Clock: base.SystemClock, IsDraining: func() bool { return false },
		Spawn:       func(func()) {}, // tests call spread
		Leaderships: func() map[base.NodeID]int { return nil },
		Streams: func() (list []Stream) {
			for _, s := range streams {
				if slices.Contains(s.nodes, node) {
					list = append(list, replica{s, node})
				}
			}
			return list
		},
	})
	b.Soon()
	return b
}

// Nodes that each lead one of three replicated streams transfer no leadership, although each node
// also leads streams that have no replica on the other nodes.
func TestLeadersStay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := []base.NodeID{1, 2, 3}
		var streams []*stream
		for _, node := range nodes {
			streams = append(streams, &stream{leader: node, nodes: nodes})
			for range 5 {
				streams = append(streams, &stream{leader: node, nodes: []base.NodeID{node}})
			}
		}
		for _, node := range nodes {
			if b := balancerOf(node, streams); b.spread(b.survey()) > 0 {
				t.Errorf("node %d hands something over", node)
			}
		}
	})
}

// A node that leads many more streams than the other nodes transfers several leaderships per step.
// Otherwise, balancing thousands of streams would take many minutes.
func TestLeadersMoveTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var streams []*stream
		for range 24 {
			streams = append(streams, &stream{leader: 1, nodes: []base.NodeID{1, 2, 3}})
		}
		b := balancerOf(1, streams)
		if step, _ := b.survey().next(); len(step) != 16 {
			t.Errorf("one step hands over %d of 24, not two thirds", len(step))
		}
		b.spread(b.survey())
		leads := map[base.NodeID]int{}
		for _, s := range streams {
			leads[s.leader]++
		}
		if got := fmt.Sprint(leads); got != "map[1:8 2:8 3:8]" {
			t.Errorf("streams by leader: %s", got)
		}
	})
}

// A node that leads one more stream than each of its neighbours, among those that the two share,
// leads far more than they do in all.
func TestLeadersGoByTotals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var streams []*stream
		totals := map[base.NodeID]int{2: 0, 3: 0, 4: 0}
		for other := range totals {
			streams = append(streams, &stream{leader: 1, nodes: []base.NodeID{1, other}})
		}
		b := balancerOf(1, streams)
		b.cfg.Leaderships = func() map[base.NodeID]int { return totals }
		b.spread(b.survey())
		if led := b.CountLed(); led != 1 {
			t.Errorf("the node still leads %d of 3 streams", led)
		}
	})
}

// The consumers of a stream move until no node runs many more of them than another.
func TestConsumersSpread(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &stream{leader: 1, nodes: []base.NodeID{1, 2, 3}, runs: map[base.NodeID]int{1: 12, 2: 12}}
		b := balancerOf(1, []*stream{s})
		for moved := 1; moved > 0; {
			moved = b.spread(b.survey())
		}
		if s.runs[3] < 6 || s.runs[1]+s.runs[2]+s.runs[3] != 24 {
			t.Errorf("consumers by node: %v", s.runs)
		}
	})
}

func TestIsWorth(t *testing.T) {
	for _, x := range []struct {
		most, least int
		want        bool
	}{{0, 0, false}, {1, 0, false}, {2, 0, true}, {2, 1, false}, {9, 7, true}, {80, 70, false}, {80, 69, true}, {50_000, 0, true}} {
		if got := isWorth(x.most, x.least); got != x.want {
			t.Errorf("%d and %d: %v", x.most, x.least, got)
		}
	}
}

func TestMissing(t *testing.T) {
	for want, by := range map[int]map[base.NodeID]int{0: {}, 1: {1: 2, 2: 0}, 3333: {1: 5000, 2: 5000, 3: 0}, 6666: {1: 10_000, 2: 0, 3: 0}} {
		if got := missing(by); got != want {
			t.Errorf("%v: %d", by, got)
		}
	}
}
