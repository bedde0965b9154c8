package rafthost

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
)

// simulateRoutine runs f with a sleeping group in which entries with the data "routine" are
// routine. Besides the leader, only the node listener awaits them.
func simulateRoutine(t *testing.T, f func(c *cluster, lead, listener, other base.NodeID)) {
	t.Helper()
	simulate(t, 3, func(c *cluster) {
		var listener base.NodeID
		c.routine = func(data []byte) bool { return string(data) == "routine" }
		c.awaited = func(r base.ReplicaID) bool { return r == replica(7, listener).ID }
		c.openAll(7, 1, 2, 3)
		lead := c.leader(7)
		listener = 1 + lead%3
		c.put(7, "first")
		c.until("sleep", func() bool { return c.asleep(7, 1, 2, 3) })
		f(c, lead, listener, 1+listener%3)
	})
}

// A follower that awaits routine entries learns of their commit at once. The other followers learn
// of it with the next heartbeat.
func TestCommitNews(t *testing.T) {
	const soon = 5 * time.Millisecond
	simulateRoutine(t, func(c *cluster, _, listener, other base.NodeID) {
		for _, data := range []string{"routine", "urgent", "routine", "routine"} {
			c.put(7, data)
			time.Sleep(soon)
			if got := c.machine(listener, 7).get().Last; got != data {
				t.Errorf("%s: the one who waits has %q", data, got)
			}
			late := c.machine(other, 7).get().Index < c.machine(listener, 7).get().Index
			if late != (data == "routine") {
				t.Errorf("%s: at the other one it is late: %v", data, late)
			}
			time.Sleep(150 * time.Millisecond)
			c.converged(7, 1, 2, 3)
		}
	})
}

// A group does not sleep before its followers know that its last entry is committed.
func TestCommitNewsBeforeSleep(t *testing.T) {
	for _, ticks := range []int{1, 2} {
		simulateRoutine(t, func(c *cluster, lead, _, _ base.NodeID) {
			synctest.Wait() // until no worker reads the option
			for _, n := range c.nodes {
				n.host.o.QuiesceTicks = ticks
			}
			for range 3 {
				c.put(7, "routine")
				time.Sleep(400 * time.Millisecond)
				if !c.asleep(7, 1, 2, 3) {
					t.Errorf("with %d ticks, somebody is awake", ticks)
				}
				c.converged(7, 1, 2, 3)
			}
			if c.leader(7) != lead {
				t.Error("there was an election")
			}
		})
	}
}

// A single entry for a sleeping group costs few frames. It goes to both followers, and each
// acknowledges it. Then the leader tells them that the entry is committed and that the group sleeps
// again, and they answer.
func TestFramesOfALonelyEntry(t *testing.T) {
	simulateRoutine(t, func(c *cluster, _, _, _ base.NodeID) {
		c.awaited = func(base.ReplicaID) bool { return false }
		c.openAll(8, 1, 2, 3)
		c.put(8, "first")
		time.Sleep(10 * time.Second)
		before := c.net.frames()
		c.put(8, "routine")
		time.Sleep(10 * time.Second)
		if n := c.net.frames() - before; n > 10 || !c.asleep(8, 1, 2, 3) {
			t.Errorf("%d frames, asleep: %v", n, c.asleep(8, 1, 2, 3))
		}
		c.converged(8, 1, 2, 3)
	})
}

// A follower that missed a routine entry still receives it, although no message announces its
// commit.
func TestMissedRoutineEntry(t *testing.T) {
	simulateRoutine(t, func(c *cluster, lead, _, other base.NodeID) {
		c.net.set(lead, other, true)
		c.put(7, "routine")
		c.net.set(lead, other, false)
		c.until("all have it", func() bool { return c.machine(other, 7).get().Last == "routine" })
		c.until("sleep", func() bool { return c.asleep(7, 1, 2, 3) })
		c.converged(7, 1, 2, 3)
	})
}
