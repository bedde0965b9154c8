package rafthost

import (
	"context"
	"testing"
	"time"
)

// A single voter that has restarted answers a learner's read only after it has committed an entry
// of its new term. The commit index in its log may be lower than the last entry that it
// acknowledged.
func TestLearnerReadsAfterRestartOfSingleVoter(t *testing.T) {
	simulate(t, 2, func(c *cluster) {
		c.openAll(7, 1)
		c.open(2, 7, nil)
		c.change(7, MemberChange{AddLearners: replicas(7, 2)})
		c.putMany(7, 5)
		c.converged(7, 1, 2)
		c.net.isolate(2, true)
		c.put(7, "acknowledged")
		acknowledged := c.machine(1, 7).get().Index
		c.crash(1)
		c.boot(c.nodes[1])
		disk := c.nodes[1].disk
		disk.stickAt(2) // the vote is stored, and the first entry of the term is not
		c.open(1, 7, nil)
		c.net.isolate(2, false)
		c.until("the voter to lead", func() bool { return c.group(1, 7).Status().Leader.Self })
		ctx, cancel := context.WithTimeout(c.ctx(), 5*time.Second)
		defer cancel()
		if index, err := c.group(2, 7).ReadIndex(ctx); err == nil && index < acknowledged {
			t.Errorf("read index %d, but %d was acknowledged", index, acknowledged)
		}
		disk.stick(false)
		index, err := c.group(2, 7).ReadIndex(c.ctx())
		c.must(err)
		if index < acknowledged {
			t.Errorf("read index %d, but %d was acknowledged", index, acknowledged)
		}
	})
}
