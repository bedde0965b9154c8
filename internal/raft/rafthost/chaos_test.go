package rafthost

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

var chaosSeeds = flag.Int("chaos.seeds", 3, "random schedules to run; TEST_ROUNDS times as many")

// TestChaos runs random faults, then heals and checks that nothing that was
// acknowledged is lost, that no two replicas ever differ, and that all converge.
func TestChaos(t *testing.T) {
	for seed := range *chaosSeeds * basetest.Rounds(1) {
		for _, plain := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d/plain=%v", seed, plain), func(t *testing.T) {
				simulate(t, 5, func(c *cluster) {
					c.tune = func(o *Options) { o.Plain = plain }
					newChaos(c, uint64(seed)).run()
				})
			})
		}
	}
}

// chaos drives two groups: 7 keeps its members, 8 changes them.
type chaos struct {
	*cluster
	rand  *rand.Rand
	acked map[base.GroupID]machineState
	next  int
}

func newChaos(c *cluster, seed uint64) *chaos {
	c.net.rand = rand.New(rand.NewPCG(seed, 1))
	return &chaos{cluster: c, rand: rand.New(rand.NewPCG(seed, 2)), acked: map[base.GroupID]machineState{}}
}

func (c *chaos) run() {
	c.openAll(7, 1, 2, 3)
	c.openAll(8, 1, 2, 3)
	c.open(4, 8, nil)
	c.open(5, 8, nil)
	c.grow(7, 300<<10)
	for range 150 {
		c.step()
		for _, g := range []base.GroupID{7, 8} {
			c.tryPut(g)
		}
		time.Sleep(time.Duration(c.rand.IntN(100)) * time.Millisecond)
	}
	c.heal()
	time.Sleep(5 * time.Second) // a leader that was cut off would still take a proposal, and lose it
	for _, g := range []base.GroupID{7, 8} {
		c.put(g, "healed")
		var members []base.NodeID
		for _, r := range c.group(c.leader(g), g).Status().Voters {
			members = append(members, r.Node)
		}
		c.converged(g, members...)
		c.until("the same members everywhere", func() bool {
			s := c.group(c.leader(g), g).Status()
			for _, id := range members {
				if o := c.group(id, g).Status(); o.Joint || !slices.Equal(o.Voters, s.Voters) || !slices.Equal(o.Learners, s.Learners) {
					return false
				}
			}
			return true
		})
		if s := c.machine(members[0], g).get(); s.Index < c.acked[g].Index {
			c.t.Errorf("%v ends at %d, %d was acknowledged", g, s.Index, c.acked[g].Index)
		}
		c.t.Logf("%v: voters %v, index %d, acknowledged %d, term %d, %d entries, %d restores at one",
			g, members, c.machine(members[0], g).get().Index, c.acked[g].Index, c.group(members[0], g).Status().Term,
			c.machine(members[0], g).get().Count, c.machine(members[0], g).restore)
	}
}

func (c *chaos) step() {
	id := base.NodeID(c.rand.IntN(5) + 1)
	up := c.nodes[id].host != nil
	switch p := c.rand.IntN(100); {
	case p < 8 && up:
		if c.rand.IntN(2) == 0 {
			c.crash(id)
		} else {
			c.kill(id)
		}
	case p < 40 && !up:
		c.revive(id)
	case p < 48:
		c.net.isolate(id, true)
		if c.rand.IntN(2) == 0 {
			c.tell(id, true)
		}
	case p < 70:
		c.net.isolate(id, false)
		c.tell(id, false)
	case p < 78:
		c.net.mu.Lock()
		c.net.drop = []float64{0, 0, 0.05, 0.3}[c.rand.IntN(4)]
		c.net.delay = time.Duration(1+c.rand.IntN(20)) * time.Millisecond
		c.net.mu.Unlock()
	case p < 88 && up:
		for _, g := range []base.GroupID{7, 8} {
			if m, group := c.nodes[id].machines[g], c.group(id, g); m != nil && group != nil {
				group.CompactAll(m.checkpoint())
			}
		}
	case p < 95:
		c.randomChange()
	case p < 98:
		c.randomTransfer()
	case up:
		c.reopen(id)
	}
}

// randomTransfer asks the leader of group 8 to transfer leadership to a random voter, which may be
// down.
func (c *chaos) randomTransfer() {
	for _, n := range c.nodes {
		if n.host == nil || n.host.group(8) == nil || !n.machines[8].lead().Self {
			continue
		}
		voters := n.host.group(8).Status().Voters
		if err := n.host.group(8).TransferLeader(voters[c.rand.IntN(len(voters))].ID); err != nil {
			c.t.Errorf("transfer: %v", err)
		}
	}
}

// reopen closes a node's replicas and opens them again.
func (c *chaos) reopen(id base.NodeID) {
	for g, m := range c.nodes[id].machines {
		c.must(c.nodes[id].host.Close(g))
		m.LeaderChange(LeaderInfo{})
		c.open(id, g, nil)
	}
}

// randomChange asks for a change of members where it seems to be possible, and
// does not wait for it.
func (c *chaos) randomChange() {
	node := base.NodeID(c.rand.IntN(5) + 1)
	r := replica(8, node)
	for _, n := range c.nodes {
		if n.host == nil || n.machines[8] == nil || !n.machines[8].lead().Self || n.host.group(8) == nil {
			continue
		}
		g := n.host.group(8)
		s := g.Status()
		var ch MemberChange
		role := ""
		for _, v := range s.Voters {
			if v == r {
				role = "voter"
			}
		}
		for _, l := range s.Learners {
			if l == r {
				role = "learner"
			}
		}
		switch {
		case role == "" && node >= 4: // nodes 1 to 3 are never added again once removed
			ch.AddLearners = []base.Replica{r}
		case role == "learner":
			ch.Promote = []base.ReplicaID{r.ID}
		case role == "voter" && node < 4 && len(s.Voters) > 3:
			ch.Remove = []base.ReplicaID{r.ID}
		default:
			return
		}
		go func() { _ = g.ChangeMembers(c.t.Context(), ch) }()
	}
}

// tryPut proposes an entry on each node that considers itself the leader, and records the state
// that the leader has applied a moment later as acknowledged.
func (c *chaos) tryPut(g base.GroupID) {
	for _, n := range c.nodes {
		if n.host == nil || n.machines[g] == nil || n.host.group(g) == nil || !n.machines[g].lead().Self {
			continue
		}
		m := n.machines[g]
		c.next++
		data := fmt.Sprint(c.next)
		if err := n.host.group(g).Propose([]byte(data)); err != nil {
			if !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrOverloaded) {
				c.t.Errorf("propose: %v", err)
			}
			continue
		}
		time.Sleep(5 * time.Millisecond)
		// An entry that the leader has applied is durable on a majority.
		if s := m.get(); s.Index > c.acked[g].Index {
			c.acked[g] = s
		}
	}
}

func (c *chaos) heal() {
	c.net.mu.Lock()
	c.net.drop, c.net.delay = 0, time.Millisecond
	c.net.mu.Unlock()
	for id, n := range c.nodes {
		c.net.isolate(id, false)
		if n.host == nil {
			c.revive(id)
		}
	}
	for id := range c.nodes {
		c.tell(id, false)
	}
}
