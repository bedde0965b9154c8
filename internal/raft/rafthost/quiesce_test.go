package rafthost

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
)

func (c *cluster) asleep(g base.GroupID, nodes ...base.NodeID) bool {
	for _, n := range nodes {
		if !c.group(n, g).Status().Quiesced {
			return false
		}
	}
	return true
}

func TestSleep(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		const groups = 50
		for g := base.GroupID(1); g <= groups; g++ {
			c.openAll(g, 1, 2, 3)
		}
		c.open(1, 100, replicas(100, 1))
		for g := base.GroupID(1); g <= groups; g++ {
			c.put(g, "a")
		}
		time.Sleep(10 * time.Second)
		before := c.net.frames()
		time.Sleep(time.Hour)
		if n := c.net.frames() - before; n != 0 {
			t.Errorf("%d frames in an hour of sleep", n)
		}
		for id, n := range c.nodes {
			if s := n.host.Stats(); s.Awake != 0 {
				t.Errorf("node %v: %+v", id, s)
			}
		}
		lead := c.leader(1)
		start := time.Now()
		c.put(1, "b")
		if d := time.Since(start); d > 10*time.Millisecond {
			t.Errorf("woke within %v", d)
		}
		time.Sleep(10 * time.Second)
		if c.leader(1) != lead || !c.asleep(1, 1, 2, 3) {
			t.Error("did not go back to sleep")
		}
		// The loss of the leader wakes the group.
		start = time.Now()
		c.kill(lead)
		c.leader(1)
		if d := time.Since(start); d > 300*time.Millisecond {
			t.Errorf("new leader of a sleeping group after %v", d)
		}
		// A member that is down does not keep its groups awake.
		time.Sleep(10 * time.Second)
		for g := base.GroupID(1); g <= groups; g++ {
			c.put(g, "c")
		}
		time.Sleep(10 * time.Second)
		for id, n := range c.nodes {
			if n.host != nil && n.host.Stats().Awake != 0 {
				t.Errorf("node %v, one member being down: %+v", id, n.host.Stats())
			}
		}
		c.revive(lead)
		for g := base.GroupID(1); g <= groups; g++ {
			c.converged(g, 1, 2, 3)
		}
		time.Sleep(10 * time.Second)
		for g := base.GroupID(1); g <= groups; g++ {
			if !c.asleep(g, 1, 2, 3) {
				t.Errorf("%v is awake", g)
			}
		}
	})
}

// A sleeping leader that wakes keeps its leadership, although it has not heard from any follower
// for a long time.
func TestWakingLeaderStays(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.net.delay = 50 * time.Millisecond
		c.openAll(7, 1, 2, 3)
		c.put(7, "a")
		first := c.group(1, 7).Status().Term
		for i := range 40 {
			time.Sleep(4*time.Second + time.Duration(i)*37*time.Millisecond)
			_, err := c.group(c.leader(7), 7).ReadIndex(c.ctx())
			c.must(err)
		}
		if term := c.group(1, 7).Status().Term; term != first {
			t.Errorf("term %d, want %d, that of the first leader", term, first)
		}
	})
}

// A replica that keeps up counts as current although it lacks the latest entries. One that does not
// keep up soon stops being current.
func TestCurrent(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(1, 1, 2, 3)
		c.putMany(1, 10)
		lead := c.leader(1)
		slow := lead%3 + 1
		current := func() (lag uint64, is bool) {
			for _, p := range c.group(lead, 1).Status().Peers {
				if p.Node == slow {
					lag, is = p.Lag, p.Current
				}
			}
			return lag, is
		}
		time.Sleep(3 * time.Second)
		c.nodes[slow].disk.stick(true)
		defer c.nodes[slow].disk.stick(false)
		c.put(1, "a")
		if lag, is := current(); lag == 0 || !is {
			t.Errorf("current: %t, lacks %d entries", is, lag)
		}
		time.Sleep(3 * time.Second)
		if lag, is := current(); lag == 0 || is {
			t.Errorf("later: current: %t, lacks %d entries", is, lag)
		}
	})
}

// A returning replica is not current until it has the entries that were committed without it, even
// if the group has slept since.
func TestReturningReplicaIsNotCurrent(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(1, 1, 2, 3)
		c.putMany(1, 10)
		lead := c.leader(1)
		away := lead%3 + 1
		time.Sleep(10 * time.Second)
		c.kill(away)
		c.putMany(1, 200)
		c.until("sleep", func() bool { return c.asleep(1, lead) })
		c.net.mu.Lock()
		c.net.delay = 50 * time.Millisecond
		c.net.mu.Unlock()
		c.revive(away)
		lacked := false
		c.until("the rest of the log", func() bool {
			for _, p := range c.group(lead, 1).Status().Peers {
				if p.Node != away || !p.Active {
					continue
				}
				lacked = lacked || p.Lag > 0
				if p.Lag > 0 && p.Current {
					t.Errorf("current without the last %d entries", p.Lag)
				}
				return p.Lag == 0 || p.Current
			}
			return false
		})
		if !lacked {
			t.Error("the replica returned with everything")
		}
	})
}

// A group that is woken while it is being closed does not stay in the set of groups that get ticks.
func TestWokenWhileClosed(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.openAll(7, 1)
		c.put(7, "a")
		time.Sleep(5 * time.Second) // until the group sleeps
		g, hit, hold := c.group(1, 7), make(chan struct{}), make(chan struct{})
		g.control(func() { close(hit); <-hold; g.node.wake() })
		<-hit
		closed := make(chan struct{})
		go func() { g.shut(ErrStopped); close(closed) }()
		synctest.Wait()
		close(hold)
		<-closed
		if n := c.nodes[1].host.Stats().Awake; n != 0 {
			t.Errorf("%d groups are awake", n)
		}
	})
}

// A learner that is opened while its group sleeps cannot call an election, which would wake the
// others. It asks for the leader instead.
func TestLearnerOpenedWhileOthersSleep(t *testing.T) {
	simulate(t, 4, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.open(4, 7, nil)
		c.change(7, MemberChange{AddLearners: []base.Replica{replica(7, 4)}})
		c.put(7, "a")
		c.converged(7, 1, 2, 3, 4)
		// The leader stays awake for a learner's acknowledgements, even if the learner is offline.
		c.until("acknowledgements", func() bool { return c.acknowledged(7) })
		c.must(c.nodes[4].host.Close(7))
		c.machine(4, 7).LeaderChange(LeaderInfo{})
		c.until("sleep", func() bool { return c.asleep(7, 1, 2, 3) })
		g := c.open(4, 7, nil)
		c.until("a leader", func() bool { return g.Leader().Leader != 0 })
		c.until("sleep of all", func() bool { return c.asleep(7, 1, 2, 3, 4) })
	})
}

// A restarted node opens its groups one by one, long after its link is up. No leader stays awake
// meanwhile. A group without new entries keeps sleeping, and a group with new entries wakes when
// the node opens it.
func TestRestartedNodeWakesWhoHasNews(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		const same, changed = base.MetaGroup + 1, base.MetaGroup + 2 // a meta leader always wakes
		for g := same; g <= changed; g++ {
			c.openAll(g, 1, 2, 3)
			c.put(g, "a")
			c.converged(g, 1, 2, 3)
		}
		c.until("one node that leads neither", func() bool { return len(c.followers(same, changed)) > 0 })
		gone := c.followers(same, changed)[0]
		time.Sleep(5 * time.Second) // until the groups sleep
		c.kill(gone)
		c.put(changed, "b")
		time.Sleep(5 * time.Second)
		c.boot(c.nodes[gone])
		c.tell(gone, false)
		for range 100 {
			time.Sleep(50 * time.Millisecond)
			for id, n := range c.nodes {
				if s := n.host.Stats(); s.Awake != 0 {
					t.Errorf("node %v waits for one that has opened nothing yet: %+v", id, s)
				}
			}
		}
		before := c.net.frames()
		c.open(gone, same, nil)
		c.until("sleep", func() bool { return c.asleep(same, 1, 2, 3) })
		if n := c.net.frames() - before; n > 5 {
			t.Errorf("%d frames until a replica knew its leader that had everything", n)
		}
		c.open(gone, changed, nil)
		c.converged(changed, 1, 2, 3)
		c.until("sleep", func() bool { return c.asleep(changed, 1, 2, 3) })
	})
}

// followers are the nodes that lead none of the groups.
func (c *cluster) followers(groups ...base.GroupID) (list []base.NodeID) {
	for id := base.NodeID(1); int(id) <= len(c.nodes); id++ {
		if !slices.ContainsFunc(groups, func(g base.GroupID) bool { return c.leader(g) == id }) {
			list = append(list, id)
		}
	}
	return list
}

// hostStats counts a host's groups that get ticks, and the snapshots that it is sending and
// receiving.
type hostStats struct{ Awake, Sending, Receiving int }

func (h *Host) Stats() (s hostStats) {
	h.awakeMu.Lock()
	s.Awake = len(h.awake)
	h.awakeMu.Unlock()
	s.Sending, s.Receiving = h.streams.count()
	return s
}

// count returns the numbers of snapshots being sent and received.
func (t *snapshotStreams) count() (out, in int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range t.byKey {
		if k.outgoing {
			out++
		} else {
			in++
		}
	}
	return out, in
}
