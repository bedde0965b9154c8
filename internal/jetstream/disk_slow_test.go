package jetstream_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/jetstream"
	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

func hasSlowDisk(h *nodetest.Server) bool {
	return slices.ContainsFunc(h.Node.Warnings(), func(w jetstream.Warning) bool { return w.About == jetstream.AboutSlowDisk })
}

// publishFor publishes to the stream S five times a second, and returns the longest wait.
func publishFor(c *nodetest.Cluster, span time.Duration) (longest time.Duration) {
	for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		sent := time.Now()
		c.Publish("S")
		longest = max(longest, time.Since(sent))
	}
	return longest
}

// A node whose disk is slow says so and hands over its work, until the disk keeps up again.
func TestOneSlowDisk(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ sync, segment, longest time.Duration }{
		"syncs":    {sync: time.Second, longest: 50 * time.Millisecond},
		"segments": {segment: 200 * time.Millisecond, longest: 500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, disks := nodetest.StartStalling(t, 0)
				consumers := c.Spread()
				slow := c.Leader("S")
				disks[slow].SlowDown(test.sync, test.segment)
				if longest := publishFor(c, 7*time.Second); longest > test.longest {
					t.Errorf("an ack took %v", longest)
				}
				if c.Leader("S") == slow || c.MetaLeader() == slow || slow.Runs("S", consumers) > 0 {
					t.Error("the node with the slow disk still leads, or runs consumers")
				}
				if longest := publishFor(c, time.Second); longest > 50*time.Millisecond {
					t.Errorf("an ack of the next leader took %v", longest)
				}
				checkAvoidedByNewStreams(c, slow)
				time.Sleep(15 * time.Second) // an idle disk is no quicker
				for _, h := range c.All {
					if hasSlowDisk(h) != (h == slow) || h.Node.Healthy() != nil {
						t.Errorf("%s warns of %v, and its health is %v", h.Name, h.Node.Warnings(), h.Node.Healthy())
					}
				}
				disks[slow].SlowDown(0, 0)
				time.Sleep(15 * time.Second)
				if hasSlowDisk(slow) || slow.Runs("S", consumers) == 0 {
					t.Errorf("the node has not taken its share again: %v", slow.Node.Warnings())
				}
			})
		})
	}
}

func checkAvoidedByNewStreams(c *nodetest.Cluster, slow *nodetest.Server) {
	planned := c.MetaLeader().Node.Meta().Plan(func(p *meta.Planner) {
		p.Clusters = []string{"test"}
		for i := range 30 {
			cfg := nodetest.StreamConfig("NEW", api.FileStorage, 1+i%3)
			_, nodes, leader, err := p.Create(&cfg)
			if id := slow.Node.ID(); err != nil || leader == id || len(nodes) < 3 && slices.Contains(nodes, id) {
				c.T.Errorf("%v is slow, and a new stream is on %v, led by %v: %v", id, nodes, leader, err)
			}
		}
	})
	if !planned {
		c.T.Error("the meta leader plans nothing")
	}
}

// A new leader sends a follower no further entries until that has synced the first. So a node with
// a slow disk must have given its consumers away before, or it would learn of that late.
func TestSlowDiskHandsOffConsumersFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, disks := nodetest.StartStalling(t, 0)
		consumers := c.Spread()
		slow := c.Leader("S")
		for _, d := range disks {
			d.SlowDown(5*time.Millisecond, 0)
		}
		disks[slow].SlowDown(time.Second, 0)
		c.Publish("S")
		c.Until("another leader", func() bool { return !slow.Stream("S").Leads() })
		if n := slow.Runs("S", consumers); n > 0 {
			t.Errorf("the former leader still runs %d consumers", n)
		}
	})
}

// A disk is slow only beside most others, whether or not these have work.
func TestSlowDisksAreCompared(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		replicas, slow int
		reported       bool
	}{
		"all slow":             {3, 3, false},
		"two slow":             {3, 2, false},
		"others idle and slow": {1, 3, false},
		"others idle":          {1, 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, disks := nodetest.StartStalling(t, 0)
				c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, test.replicas), c.All[:test.replicas]...)
				leader := c.Leader("S")
				for _, sync := range []time.Duration{300 * time.Millisecond, 0} {
					for _, h := range c.All[:test.slow] {
						disks[h].SlowDown(sync, 0)
					}
					got := false
					for range 12 {
						got = got || slices.ContainsFunc(c.All, hasSlowDisk)
						publishFor(c, time.Second)
					}
					if got != test.reported || c.Leader("S") != leader {
						t.Errorf("with syncs of %v: reported %t, %s leads after %s", sync, got, c.Leader("S").Name, leader.Name)
					}
				}
			})
		})
	}
}
