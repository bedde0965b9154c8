package rafthost

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
)

// Entries keep their order, and wait for no tick, whichever worker takes them.
func TestOneWorkerBesideOthers(t *testing.T) {
	simulateRelaxed(t, 1, func(c *cluster) {
		c.openAll(7, 1)
		c.put(7, "strict")
		g, count := c.group(1, 7), c.machine(1, 7).get().Count
		for round := range 300 {
			var last string
			for i := range 1 + round%5 {
				last = fmt.Sprint("relaxed ", round, i)
				c.must(g.Propose([]byte(last)))
				count++
				if (round+i)%3 == 0 {
					g.control(func() {})
					runtime.Gosched()
				}
			}
			synctest.Wait()
			if s := c.machine(1, 7).get(); s.Count != count || s.Last != last {
				t.Fatalf("%d entries up to %q are applied, want %d up to %q", s.Count, s.Last, count, last)
			}
		}
	})
}

func TestOneWorkerNeedsNoRaftWorker(t *testing.T) {
	simulateRelaxed(t, 1, func(c *cluster) {
		c.openAll(7, 1)
		c.put(7, "strict")
		busy := make(chan struct{})
		defer close(busy)
		var others []*Group
		for id := c.group(1, 7).id + 1; len(others) < c.group(1, 7).h.o.Workers; id++ {
			c.openAll(id, 1)
			c.put(id, "strict")
			others = append(others, c.group(1, id))
		}
		for _, g := range others {
			synctest.Wait()
			g.control(func() { <-busy })
		}
		for _, data := range []string{"relaxed 1", "relaxed 2"} {
			synctest.Wait()
			c.must(c.group(1, 7).Propose([]byte(data)))
			synctest.Wait()
			if c.machine(1, 7).get().Last != data {
				t.Errorf("%q waits for a Raft worker", data)
			}
		}
	})
}
