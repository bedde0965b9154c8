package rafthost

import (
	"sync/atomic"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/limits"
)

// simulateMany runs f on three nodes whose many groups sleep. Messages take 5 ms, so that the
// groups cannot all wake in no time.
func simulateMany(t *testing.T, f func(c *cluster, ids []base.GroupID)) {
	t.Helper()
	simulate(t, 3, func(c *cluster) {
		var ids []base.GroupID
		for g := base.GroupID(10); g < 10+1000; g++ {
			c.first, ids = base.NodeID(g%3+1), append(ids, g)
			c.openAll(g, 1, 2, 3)
		}
		c.untilAllSleep(ids)
		c.net.mu.Lock()
		c.net.delay = 5 * time.Millisecond
		c.net.mu.Unlock()
		f(c, ids)
	})
}

// untilAllSleep waits until the groups have leaders and sleep. It returns the largest number of
// groups that were awake on a node meanwhile.
func (c *cluster) untilAllSleep(ids []base.GroupID) (most int) {
	c.t.Helper()
	c.until("all groups to sleep", func() bool {
		time.Sleep(20 * time.Millisecond)
		busy := false
		for _, n := range c.nodes {
			awake := c.awake(n.id)
			most, busy = max(most, awake), busy || awake > 0 || n.host.IsCrowded()
		}
		return !busy
	})
	for _, g := range ids {
		c.leader(g)
		if !c.asleep(g, 1, 2, 3) {
			c.t.Fatalf("group %v is awake without ticks", g)
		}
	}
	return most
}

func (c *cluster) awake(id base.NodeID) int {
	h := c.nodes[id].host
	h.awakeMu.Lock()
	defer h.awakeMu.Unlock()
	return len(h.awake)
}

// After a restart of all nodes, a bounded number of groups is awake at a time, and a group for
// which a client waits is opened and led before the others.
func TestAllNodesRestartWithManyGroups(t *testing.T) {
	basetest.Long(t)
	simulateMany(t, func(c *cluster, ids []base.GroupID) {
		for id, n := range c.nodes {
			c.crash(id)
			c.boot(n)
		}
		var opening atomic.Int32
		for id, n := range c.nodes {
			c.tell(id, false)
			opening.Add(1)
			go func() {
				defer opening.Add(-1)
				n.host.OpenMany(ids, func(i int) {
					time.Sleep(time.Duration(limits.Processors()) * 5 * time.Millisecond)
					c.open(id, ids[i], nil)
				})
			}()
		}
		awaited := ids[len(ids)-1]
		c.until("a leader for the client", func() bool {
			c.nodes[1].host.Hurry(awaited)
			g := c.group(1, awaited)
			return g != nil && g.Leader().Leader != 0
		})
		if awake := c.awake(1); opening.Load() != 3 || awake > 10 {
			t.Errorf("the client's group has a leader when %d nodes still open groups, and %d groups are awake", opening.Load(), awake)
		}
		c.until("all groups to be open", func() bool { return opening.Load() == 0 })
		var chore atomic.Bool
		first := c.group(1, ids[0])
		c.until("a leader for the first group", func() bool { return first.Leader().Leader != 0 })
		first.AfterElections(func() { chore.Store(true) })
		if most := c.untilAllSleep(ids); most > maxWaking+2*places[firstInLine] {
			t.Errorf("%d groups were awake at a time", most)
		}
		if !chore.Load() {
			t.Error("a chore was postponed for ever")
		}
	})
}

// A node without a quorum does no work for its groups. When it is linked again, the groups and
// their chores take turns.
func TestManyGroupsWithoutQuorum(t *testing.T) {
	simulateMany(t, func(c *cluster, ids []base.GroupID) {
		link := func(down bool) {
			c.net.isolate(3, down)
			c.tell(3, down)
			for _, other := range []base.NodeID{1, 2} {
				c.nodes[3].host.peerChanged(other, down)
			}
		}
		link(true)
		time.Sleep(5 * time.Second)
		if awake := c.awake(3); awake >= groupsPerTick {
			t.Errorf("%d groups are awake without a quorum", awake)
		}
		var done atomic.Int32
		for _, g := range ids {
			group := c.group(1, g)
			group.InTurn(func() {
				done.Add(1)
				group.control(group.node.wake)
			})
		}
		link(false)
		if most := c.untilAllSleep(ids); most > maxWaking+2*places[firstInLine] || int(done.Load()) != len(ids) {
			t.Errorf("%d groups were awake at a time, %d chores are done", most, done.Load())
		}
	})
}

// A sleeping follower keeps the entries that a node lacks which has just returned. It may become
// the leader, and would have to send that node a snapshot.
func TestFollowerKeepsEntriesForReturnedNode(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.first = 1
		c.openAll(7, 1, 2, 3)
		c.put(7, "all have it")
		c.converged(7, 1, 2, 3)
		c.kill(3)
		c.put(7, "node 3 lacks it")
		c.until("sleep", func() bool { return c.asleep(7, 1, 2) })
		c.tell(3, false) // the node is linked, and has not opened the group yet
		follower := c.group(2, 7)
		follower.Compact(c.machine(2, 7).checkpoint())
		time.Sleep(time.Second)
		if first, err := follower.log.FirstIndex(); err != nil || first > follower.Applied() {
			t.Errorf("the log begins at %d: %v", first, err)
		}
	})
}
