package rafthost

import (
	"testing"
	"time"

	"weir/internal/base"
)

// However many groups of one account are slow to apply, the group of another account continues.
func TestSlowAppliesDelayOnlyTheirAccount(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		slow := make(chan struct{})
		defer close(slow)
		c.account = "other"
		c.openAll(20, 1)
		c.account = "careless"
		for g := base.GroupID(2); g < 10; g++ {
			c.openAll(g, 1)
			c.put(g, "quick")
		}
		for g := base.GroupID(2); g < 10; g++ {
			m := c.nodes[1].machines[g]
			m.mu.Lock()
			m.block = slow
			m.mu.Unlock()
			c.must(c.group(1, g).Propose([]byte("slow")))
		}
		time.Sleep(time.Second)
		c.must(c.group(1, 20).Propose([]byte("meanwhile")))
		c.until("the other account's entry", func() bool { return c.nodes[1].machines[20].get().Last == "meanwhile" })
	})
}
