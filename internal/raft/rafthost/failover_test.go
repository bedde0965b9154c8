package rafthost

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

func TestLeaderKilled(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		var worst, sum time.Duration
		const rounds = 20
		c.openAll(7, 1, 2, 3)
		for range rounds {
			c.putMany(7, 3)
			c.converged(7, 1, 2, 3)
			lead := c.leader(7)
			c.kill(lead)
			start := time.Now()
			c.leader(7)
			took := time.Since(start)
			worst, sum = max(worst, took), sum+took
			c.put(7, "x")
			c.revive(lead)
		}
		c.converged(7, 1, 2, 3)
		t.Logf("new leader after %v on average, %v at worst", sum/rounds, worst)
		if sum/rounds > 150*time.Millisecond || worst > time.Second {
			t.Errorf("new leader after %v on average, %v at worst", sum/rounds, worst)
		}
	})
}

// A leader's last messages may arrive after the report that its node is down. They must not make
// the followers wait for that leader.
func TestLeaderKilledAsItSends(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.put(7, "a")
		lead := c.leader(7)
		c.must(c.group(lead, 7).Propose([]byte("b")))
		synctest.Wait() // the entry is in flight
		c.kill(lead)
		start := time.Now()
		c.leader(7)
		if d := time.Since(start); d > 300*time.Millisecond {
			t.Errorf("new leader after %v", d)
		}
	})
}

func TestLeaderKilledUnnoticed(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.putMany(7, 3)
		lead := c.leader(7)
		c.crash(lead)
		start := time.Now()
		c.leader(7)
		if d := time.Since(start); d > 5*time.Second {
			t.Errorf("new leader after %v", d)
		}
		c.putMany(7, 3)
	})
}

func TestPartitionedLeaderStepsDown(t *testing.T) {
	for _, noticed := range []bool{false, true} {
		simulate(t, 3, func(c *cluster) {
			c.openAll(7, 1, 2, 3)
			c.putMany(7, 3)
			lead := c.leader(7)
			c.net.isolate(lead, true)
			start := time.Now()
			limit := 2100 * time.Millisecond
			if noticed {
				limit = 20 * time.Millisecond
				for _, o := range []base.NodeID{1, 2, 3} {
					if o != lead {
						c.nodes[lead].host.PeerDown(o)
						c.nodes[o].host.PeerDown(lead)
					}
				}
			}
			_ = c.group(lead, 7).Propose([]byte("never"))
			c.until("step down", func() bool { return !c.machine(lead, 7).lead().Self })
			if d := time.Since(start); d > limit {
				t.Errorf("noticed %v: stepped down after %v", noticed, d)
			}
			c.putMany(7, 3)
			c.net.isolate(lead, false)
			for _, o := range []base.NodeID{1, 2, 3} {
				c.tell(o, false)
			}
			c.put(7, "y")
			c.converged(7, 1, 2, 3)
		})
	}
}

// TestLeaderAloneStepsDown checks that a leader steps down at once when the other replicas fail
// while their nodes stay up.
func TestLeaderAloneStepsDown(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		time.Sleep(10 * time.Second) // so that "since the start" differs from "just now"
		c.putMany(7, 3)
		lead := c.leader(7)
		for id := range c.nodes {
			if id != lead {
				c.group(id, 7).Fail(errors.New("disk full"))
			}
		}
		start := time.Now()
		c.until("step down", func() bool { return !c.machine(lead, 7).lead().Self })
		if d := time.Since(start); d > 20*time.Millisecond {
			t.Errorf("stepped down after %v", d)
		}
		for _, p := range c.group(lead, 7).Status().Peers {
			if p.Active || p.Since > 2*time.Second {
				t.Errorf("status %+v", p)
			}
		}
	})
}

// TestLeaderWithFailedLog checks that a new leader is elected quickly when the leader's log fails,
// so that it cannot transfer leadership first.
func TestLeaderWithFailedLog(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.putMany(7, 3)
		lead := c.leader(7)
		start := time.Now()
		c.group(lead, 7).fail(errors.New("append to the log: input/output error"))
		delete(c.nodes[lead].machines, 7)
		c.leader(7)
		if d := time.Since(start); d > 500*time.Millisecond {
			t.Errorf("new leader after %v", d)
		}
		c.put(7, "goes on")
	})
}

func TestRestartOfAll(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.openAll(8, 1, 2, 3)
		for round := range 6 {
			c.putMany(7, 5)
			c.putMany(8, 2)
			if round%2 == 1 {
				for id := range c.nodes {
					m := c.machine(id, 7)
					c.group(id, 7).CompactAll(m.checkpoint())
				}
			}
			acked := c.machine(c.leader(7), 7).get()
			for id := range c.nodes {
				c.crash(id)
			}
			for id := range c.nodes {
				c.revive(id)
			}
			c.until("what was acknowledged", func() bool { return c.machine(1, 7).get().Index > acked.Index })
			c.put(7, "z")
			c.converged(7, 1, 2, 3)
		}
		if n := c.machine(1, 7).get().Count; n != 36 {
			t.Errorf("%d entries with data, want 36", n)
		}
	})
}

// TestFirstLeaderOfSlowMembers: the first leader of a new group asks for votes before the others
// have opened it.
func TestFirstLeaderOfSlowMembers(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		for g := base.GroupID(7); g < 17; g++ {
			members, m := replicas(g, 1, 2, 3), newMachine()
			c.nodes[1].machines[g] = m
			_, err := c.nodes[1].host.Open(GroupConfig{ID: g, Replica: replica(g, 1).ID, Members: members, Machine: m, Campaign: true})
			c.must(err)
			opened := time.Now()
			c.until("it has asked", func() bool { return time.Since(opened) > 10*c.net.delay })
			c.open(2, g, members)
			c.open(3, g, members)
			if leader := c.leader(g); leader != 1 || time.Since(opened) >= campaignRetry {
				t.Errorf("%v leads after %v", leader, time.Since(opened))
			}
		}
	})
}

// In whichever order the members open a new group, they do not split the vote, so the first
// election succeeds.
func TestFirstLeaderWithoutARival(t *testing.T) {
	basetest.Long(t)
	simulate(t, 5, func(c *cluster) {
		random := rand.New(rand.NewPCG(1, 2))
		c.kill(5)
		for g := base.GroupID(7); g < 507; g++ {
			members, first := replicas(g, 1, 2, 3, 4, 5), random.IntN(4)
			for _, n := range random.Perm(4) {
				id, m := base.NodeID(n+1), newMachine()
				c.nodes[id].machines[g] = m
				_, err := c.nodes[id].host.Open(GroupConfig{ID: g, Replica: replica(g, id).ID, Members: members, Machine: m, Campaign: n == first})
				c.must(err)
				time.Sleep(time.Duration(random.IntN(5000)) * time.Microsecond)
			}
			opened := time.Now()
			c.leader(g)
			if time.Since(opened) >= campaignRetry {
				t.Errorf("%v has a leader %v after the last of its members opened it", g, time.Since(opened))
			}
		}
	})
}

func TestTransfer(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		for g := base.GroupID(7); g < 27; g++ {
			c.openAll(g, 1, 2, 3)
		}
		c.openAll(100, 1)
		for g := base.GroupID(7); g < 27; g++ {
			c.leader(g)
		}
		c.must(c.nodes[1].host.TransferAll(c.ctx(), nil))
		for g := base.GroupID(7); g < 27; g++ {
			c.put(g, "a")
			if c.leader(g) == 1 {
				t.Errorf("node 1 still leads %v", g)
			}
		}
		c.must(c.group(c.leader(7), 7).TransferLeader(replica(7, 1).ID))
		c.until("node 1 to lead", func() bool { return c.leader(7) == 1 })
		if err := c.group(1, 7).TransferLeader(99); !errors.Is(err, ErrUnknownReplica) {
			t.Errorf("transfer to a stranger: %v", err)
		}
	})
}

// TransferAll does not transfer leadership to a node that is also shutting down.
func TestTransferAvoids(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		lead := c.leader(7)
		stays := lead%3 + 1
		c.must(c.nodes[lead].host.TransferAll(c.ctx(), func(n base.NodeID) bool { return n != stays }))
		if now := c.leader(7); now != stays {
			t.Errorf("%v leads, want %v", now, stays)
		}
		c.must(c.nodes[stays].host.TransferAll(c.ctx(), func(base.NodeID) bool { return true }))
		if now := c.leader(7); now != stays {
			t.Errorf("%v leads after all others went, want %v", now, stays)
		}
	})
}

// Leadership is transferred to the follower that has applied all entries. A replica that has
// received all entries but applied few of them would keep publishers waiting if it led.
func TestLeadershipGoesToWhoHasApplied(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		for range 4 {
			lead := c.leader(7)
			late, other := lead%3+1, (lead+1)%3+1
			m := c.machine(late, 7)
			block := make(chan struct{})
			m.mu.Lock()
			m.block = block
			m.mu.Unlock()
			c.putMany(7, 5)
			c.until("both followers to have everything, and one to have applied it", func() bool {
				st := c.group(lead, 7).Status()
				for _, p := range st.Peers {
					if p.Match < st.LastIndex || p.Node == other && p.Applied < st.LastIndex {
						return false
					}
				}
				return true
			})
			c.must(c.nodes[lead].host.TransferAll(c.ctx(), nil))
			m.mu.Lock()
			m.block = nil
			m.mu.Unlock()
			close(block)
			if now := c.leader(7); now != other {
				t.Errorf("%v leads, want %v: %v is late", now, other, late)
			}
			c.converged(7, 1, 2, 3)
		}
	})
}

// A transfer to an isolated follower fails, and the entries that were proposed meanwhile are still
// committed.
func TestProposalsSurviveFailedTransfer(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		lead := c.leader(7)
		to := lead%3 + 1
		c.put(7, "a")
		c.net.isolate(to, true)
		c.put(7, "b")
		c.must(c.group(lead, 7).TransferLeader(replica(7, to).ID))
		c.put(7, "c")
		if c.leader(7) != lead {
			t.Errorf("leader changed")
		}
	})
}

func TestClosedLeaderHandsOver(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.put(7, "a")
		time.Sleep(5 * time.Second) // until the group sleeps
		lead := c.leader(7)
		start := time.Now()
		c.must(c.nodes[lead].host.Close(7))
		delete(c.nodes[lead].machines, 7)
		c.leader(7)
		if d := time.Since(start); d > 500*time.Millisecond {
			t.Errorf("new leader after %v", d)
		}
		c.put(7, "b")
	})
}

func TestReadIndex(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		for i := range 5 {
			c.put(7, "a")
			want := c.machine(c.leader(7), 7).get().Index
			for id := range c.nodes {
				g := c.group(id, 7)
				index, err := g.ReadIndex(c.ctx())
				c.must(err)
				if index < want {
					t.Errorf("read index %d on node %v, %d is acknowledged", index, id, want)
				}
				c.must(g.WaitApplied(c.ctx(), index))
				if c.machine(id, 7).get().Count < i+1 {
					t.Errorf("stale read on node %v", id)
				}
			}
			time.Sleep(time.Duration(i) * time.Second)
		}
		lead := c.leader(7)
		c.net.isolate(lead, true)
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if i, err := c.group(lead, 7).ReadIndex(ctx); err == nil {
			t.Errorf("a leader that is cut off answered a read: %d", i)
		}
	})
}

// TestReadIndexAfterRestart crashes a replica that has asked its leader for a read index. The
// leader can answer only after the replica has restarted and asked again. The old answer must not
// be used for the new request, which has to cover the entries written meanwhile.
func TestReadIndexAfterRestart(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.first = 1
		c.openAll(7, 1, 2, 3)
		c.put(7, "first")
		c.converged(7, 1, 2, 3)
		c.net.mute(3, 1, true)
		ended := make(chan struct{})
		go func() {
			_, _ = c.group(2, 7).ReadIndex(c.ctx())
			close(ended)
		}()
		time.Sleep(c.net.delay * 3 / 2) // the request has reached the leader
		c.crash(2)
		<-ended
		time.Sleep(c.net.delay * 3) // node 3's heartbeat response was dropped
		c.net.mute(3, 1, false)
		c.put(7, "second")
		written := c.machine(1, 7).get().Index
		c.boot(c.nodes[2])
		index, err := c.open(2, 7, nil).ReadIndex(c.ctx())
		c.must(err)
		if index < written {
			t.Errorf("read up to %d, although %d was acknowledged before", index, written)
		}
	})
}

func TestReadIndexOfSingleVoterAfterRestart(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.openAll(7, 1)
		c.putMany(7, 10)
		want := c.machine(1, 7).get().Index
		c.crash(1)
		c.boot(c.nodes[1])
		g := c.open(1, 7, nil)
		index, err := g.ReadIndex(c.ctx())
		c.must(err)
		if index < want {
			t.Errorf("read index %d, %d was acknowledged", index, want)
		}
	})
}

// The leader of a sleeping group stops at a moment when its links are full. The followers still
// learn of it and elect a new leader.
func TestLeaderStopsBehindFullLinks(t *testing.T) {
	for name, stop := range map[string]func(c *cluster, lead base.NodeID){
		"failed": func(c *cluster, lead base.NodeID) { c.group(lead, 7).Fail(errors.New("disk error")) },
		"closed": func(c *cluster, lead base.NodeID) { c.must(c.nodes[lead].host.Close(7)) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(c *cluster) {
				c.openAll(7, 1, 2, 3)
				c.put(7, "a")
				time.Sleep(5 * time.Second) // until the group sleeps
				lead := c.leader(7)
				c.net.isolate(lead, true) // all frames are dropped
				stop(c, lead)
				time.Sleep(300 * time.Millisecond)
				c.net.isolate(lead, false)
				delete(c.nodes[lead].machines, 7)
				start := time.Now()
				c.leader(7)
				if d := time.Since(start); d > time.Second {
					t.Errorf("new leader after %v", d)
				}
			})
		})
	}
}

// Leadership is not transferred to a failed replica, even though its node is up.
func TestTransferPassesOverFailed(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.put(7, "a")
		c.converged(7, 1, 2, 3)
		time.Sleep(5 * time.Second) // until the group sleeps
		lead := c.leader(7)
		first := min(lead%3+1, (lead+1)%3+1) // the first of the up-to-date followers
		c.group(first, 7).Fail(errors.New("disk error"))
		time.Sleep(10 * time.Millisecond)
		start := time.Now()
		c.must(c.nodes[lead].host.TransferAll(c.ctx(), nil))
		if d := time.Since(start); d > time.Second {
			t.Errorf("handed over after %v", d)
		}
	})
}
