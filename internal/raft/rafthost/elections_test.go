package rafthost

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

// When thousands of groups lose their leader, only a limited number campaign at a time. The meta
// group never waits, and groups for which clients wait have separate slots.
func TestElectionsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e elections
		e.init(base.SystemClock, 1)
		leaderless := func(id base.GroupID) *Group { return &Group{identity: identity{id: id}} }
		for id := range places[firstInLine] {
			g := leaderless(base.GroupID(1000 + id))
			for range 2 { // asking again changes nothing
				if !e.begin(g, firstInLine) {
					t.Errorf("group %v waits, and there is room", g.id)
				}
			}
		}
		for _, id := range []base.GroupID{400, 300, 203, 301} {
			g, u := leaderless(id), firstInLine
			if id == 400 {
				u = anyTime
			}
			for range 2 {
				if e.begin(g, u) {
					t.Errorf("group %v did not wait", id)
				}
			}
		}
		if !e.begin(leaderless(base.MetaGroup), anyTime) || !e.begin(leaderless(500), awaited) {
			t.Error("the meta group waits, or a group for which a client waits")
		}
		if next := e.next(); next != nil {
			t.Errorf("group %v campaigns, and there is no room", next.id)
		}
		clear(e.running)
		var got []base.GroupID
		for g := e.next(); g != nil; g = e.next() {
			got = append(got, g.id)
		}
		if want := []base.GroupID{300, 203, 301, 400}; !slices.Equal(got, want) {
			t.Errorf("they campaign in the order %v, not %v", got, want)
		}
	})
}

// When a node that led very many groups is lost, all groups soon have a new leader, although their
// elections take turns.
func TestLeaderOfManyKilled(t *testing.T) {
	basetest.Long(t)
	simulate(t, 3, func(c *cluster) {
		groups := basetest.Size[base.GroupID](512, 1024)
		for g := base.GroupID(10); g < 10+groups; g++ {
			c.openAll(g, 1, 2, 3)
		}
		for g := base.GroupID(10); g < 10+groups; g++ {
			c.leader(g)
			c.must(c.group(c.leader(g), g).TransferLeader(replica(g, 1).ID))
		}
		c.until("node 1 to lead all", func() bool {
			for g := base.GroupID(10); g < 10+groups; g++ {
				if !c.machine(1, g).lead().Self {
					return false
				}
			}
			return true
		})
		c.kill(1)
		start := time.Now()
		for g := base.GroupID(10); g < 10+groups; g++ {
			c.leader(g)
		}
		if d := time.Since(start); d > time.Second {
			t.Errorf("all have a leader after %v", d)
		}
		for id := base.NodeID(2); id <= 3; id++ {
			if e := &c.nodes[id].host.votes; len(e.queued) > 0 {
				t.Errorf("node %v: %d elections wait", id, len(e.queued))
			}
		}
	})
}

// TestFirstLeaderIsSoonReady checks that a new group on distant servers accepts proposals after one
// round trip, or after two if the other members open the group later.
func TestFirstLeaderIsSoonReady(t *testing.T) {
	const roundTrip = 300 * time.Millisecond
	for _, late := range []time.Duration{0, roundTrip/2 + 10*time.Millisecond} {
		simulate(t, 3, func(c *cluster) {
			c.net.delay = roundTrip / 2
			c.first = 2
			begun, members := time.Now(), replicas(7, 1, 2, 3)
			c.open(2, 7, members)
			time.Sleep(late)
			c.open(1, 7, members)
			c.open(3, 7, members)
			lead := c.leader(7)
			if took := time.Since(begun); lead != 2 || took > late+roundTrip*3/2+20*time.Millisecond {
				t.Errorf("others %v later: node %v leads after %v", late, lead, took)
			}
			c.put(7, "first")
			c.converged(7, 1, 2, 3)
			for _, info := range c.machine(2, 7).seen {
				if info.Leader != 0 && info.Term != bootstrapTerm+1 {
					t.Errorf("others %v later: another election: %+v", late, info)
				}
			}
		})
	}
}

// TestFarVotersElectOnce: where servers are far apart, one election is enough after the loss of a
// leader.
func TestFarVotersElectOnce(t *testing.T) {
	const roundTrip = 300 * time.Millisecond
	for _, lost := range []base.NodeID{1, 2, 3} {
		simulate(t, 3, func(c *cluster) {
			c.net.delay, c.first = roundTrip/2, lost
			c.openAll(7, 1, 2, 3)
			c.put(7, "first")
			c.converged(7, 1, 2, 3)
			begun := time.Now()
			c.kill(lost)
			lead := c.leader(7)
			if took := time.Since(begun); took > roundTrip*9/2+100*time.Millisecond {
				t.Errorf("node %v leads %v after the loss of %v", lead, took, lost)
			}
			if term := c.machine(lead, 7).lead().Term; term != bootstrapTerm+2 {
				t.Errorf("the leader after %v has term %d", lost, term)
			}
		})
	}
}
