package rafthost

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"

	pb "go.etcd.io/raft/v3/raftpb"
)

// grow makes the group's snapshot about size bytes large on every replica.
func (c *cluster) grow(g base.GroupID, size int) {
	for _, n := range c.nodes {
		if m := n.machines[g]; m != nil {
			m.mu.Lock()
			m.s.Pad = make([]byte, size)
			m.mu.Unlock()
		}
	}
}

func (c *cluster) compact(g base.GroupID) {
	for _, n := range c.nodes {
		if n.host != nil && n.host.group(g) != nil {
			n.host.group(g).CompactAll(n.machines[g].checkpoint())
		}
	}
}

// TestEntriesStayForAbsentReplica checks that a replica that returns before absentTime catches up
// from the log, and that a replica that returns later gets a snapshot.
func TestEntriesStayForAbsentReplica(t *testing.T) {
	for _, absence := range []time.Duration{time.Minute, absentTime} {
		t.Run(absence.String(), func(t *testing.T) {
			simulate(t, 3, func(c *cluster) {
				c.openAll(7, 1, 2, 3)
				c.put(7, "before")
				c.converged(7, 1, 2, 3)
				c.kill(3)
				time.Sleep(absence)
				c.putMany(7, int(c.nodes[1].host.o.TailEntries)+100)
				for id := base.NodeID(1); id <= 2; id++ {
					c.group(id, 7).Compact(c.machine(id, 7).checkpoint())
				}
				c.revive(3)
				c.converged(7, 1, 2, 3)
				if got, want := c.machine(3, 7).restore > 0, absence == absentTime; got != want {
					t.Errorf("it got an image: %t, want %t", got, want)
				}
			})
		})
	}
}

func TestSnapshotToLaggard(t *testing.T) {
	for name, hurt := range map[string]func(c *cluster){
		"clean": func(*cluster) {},
		"drops": func(c *cluster) { c.net.mu.Lock(); c.net.drop = 0.1; c.net.mu.Unlock() },
		"cut": func(c *cluster) {
			for range 3 {
				time.Sleep(30 * time.Millisecond)
				c.net.isolate(3, true)
				c.tell(3, true)
				c.nodes[3].host.PeerDown(1)
				c.nodes[3].host.PeerDown(2)
				time.Sleep(time.Second)
				c.net.isolate(3, false)
				c.tell(3, false)
				c.nodes[3].host.PeerUp(1)
				c.nodes[3].host.PeerUp(2)
			}
		},
		"leader killed": func(c *cluster) {
			time.Sleep(30 * time.Millisecond)
			lead := c.leader(7)
			c.kill(lead)
			time.Sleep(2 * time.Second)
			c.revive(lead)
		},
		"receiver killed": func(c *cluster) {
			time.Sleep(30 * time.Millisecond)
			c.kill(3)
			time.Sleep(2 * time.Second)
			c.revive(3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(c *cluster) {
				c.openAll(7, 1, 2, 3)
				c.putMany(7, 5)
				c.converged(7, 1, 2, 3)
				c.kill(3)
				c.putMany(7, 20)
				c.grow(7, 4<<20)
				c.compact(7)
				c.put(7, "behind the image")
				c.revive(3)
				hurt(c)
				c.converged(7, 1, 2, 3)
				if c.machine(3, 7).restore == 0 {
					t.Error("caught up without an image")
				}
				c.put(7, "after")
				c.converged(7, 1, 2, 3)
				c.until("the end of all streams", func() bool {
					for _, n := range c.nodes {
						if s := n.host.Stats(); s.Sending+s.Receiving != 0 {
							return false
						}
					}
					return true
				})
				if in := &c.nodes[3].host.Measures().Received; name == "clean" && (in.OK.Load() == 0 || in.Bytes.Load() < 4<<20) {
					t.Errorf("%d snapshots of %d bytes were counted", in.OK.Load(), in.Bytes.Load())
				}
			})
		})
	}
}

// TestLogIsKeptForSlowLink checks that a replica that returns over a slow link catches up from the
// log, although compaction is requested meanwhile.
func TestLogIsKeptForSlowLink(t *testing.T) {
	basetest.Long(t)
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.put(7, "first")
		c.converged(7, 1, 2, 3)
		c.kill(3)
		for i := range 3 * maxInflightBytes / maxMessageBytes / 2 {
			c.put(7, strings.Repeat("x", maxMessageBytes)+fmt.Sprint(i))
		}
		c.net.mu.Lock()
		c.net.slow = map[base.NodeID]time.Duration{3: 200 * time.Nanosecond}
		c.net.mu.Unlock()
		const tail = 2
		lead := c.leader(7)
		c.revive(3)
		time.Sleep(time.Second)
		begun, target := time.Now(), c.machine(lead, 7).get().Index
		c.until("the replica has all", func() bool {
			c.group(lead, 7).compact(c.machine(lead, 7).checkpoint(), tail)
			time.Sleep(100 * time.Millisecond)
			return c.machine(3, 7).get().Index >= target
		})
		if took := time.Since(begun); c.machine(3, 7).restore != 0 || took < 2*time.Second {
			t.Errorf("%d snapshots, after %v", c.machine(3, 7).restore, took)
		}
		c.group(lead, 7).compact(c.machine(lead, 7).checkpoint(), tail)
		time.Sleep(100 * time.Millisecond)
		if first, err := c.group(lead, 7).log.FirstIndex(); err != nil || first < target-tail {
			t.Errorf("the log still begins at %d of %d: %v", first, target, err)
		}
	})
}

// A node crashes after its machine has switched to a snapshot and before its log has been reset to
// that snapshot.
func TestCrashBetweenSwitchAndMark(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.putMany(7, 5)
		c.converged(7, 1, 2, 3)
		c.kill(3)
		c.putMany(7, 20)
		c.compact(7)
		// Change the members too, so that the snapshot's members differ from the log's.
		c.change(7, MemberChange{AddLearners: []base.Replica{replica(7, 9)}})
		c.compact(7)
		m := c.machine(3, 7)
		hit, hold := make(chan struct{}), make(chan struct{})
		m.switched = func() { close(hit); <-hold }
		c.revive(3)
		<-hit
		m.switched = nil
		time.AfterFunc(time.Millisecond, func() { close(hold) })
		c.kill(3)
		image := m.get().Index
		c.revive(3)
		if s := c.group(3, 7).Status(); s.Applied != image || s.LastIndex != image || len(s.Learners) != 1 {
			t.Errorf("after the crash: %+v, snapshot at %d", s, image)
		}
		c.put(7, "after")
		c.converged(7, 1, 2, 3)
	})
}

func TestLostStateIsCorruption(t *testing.T) {
	for name, hurt := range map[string]func(c *cluster, m *machine){
		"machine behind the log":   func(_ *cluster, m *machine) { m.durable = machineState{} },
		"machine ahead of the log": func(_ *cluster, m *machine) { m.durable.Index += 10 },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(c *cluster) {
				c.openAll(7, 1)
				c.put(7, "a")
				for range 6 { // the log releases entries a whole file at a time
					for range 20 {
						c.must(c.group(1, 7).Propose(make([]byte, 100<<10)))
					}
					c.put(7, "a")
					c.compact(7)
				}
				hurt(c, c.machine(1, 7))
				c.crash(1)
				c.boot(c.nodes[1])
				_, err := c.nodes[1].host.Open(GroupConfig{ID: 7, Replica: replica(7, 1).ID, Machine: c.machine(1, 7)})
				if !base.IsCorrupt(err) {
					t.Errorf("opened: %v", err)
				}
			})
		})
	}
}

func TestManySnapshotsAtOnce(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		const groups = 20
		for g := base.GroupID(1); g <= groups; g++ {
			c.openAll(g, 1, 2, 3)
		}
		for g := base.GroupID(1); g <= groups; g++ {
			c.putMany(g, 2)
		}
		c.kill(3)
		for g := base.GroupID(1); g <= groups; g++ {
			c.putMany(g, 2)
			c.grow(g, 300<<10)
			c.compact(g)
		}
		c.revive(3)
		for g := base.GroupID(1); g <= groups; g++ {
			c.converged(g, 1, 2, 3)
		}
	})
}

// A snapshot for a replica that has failed is refused, so that its sender does not wait.
func TestSnapshotToFailedReplica(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.put(7, "x")
		c.converged(7, 1, 2, 3)
		g, h := c.group(3, 7), c.nodes[3].host
		b := binary.AppendUvarint(nil, 1) // stream
		b = binary.AppendUvarint(b, uint64(c.group(1, 7).Replica()))
		b = binary.AppendUvarint(b, 100)
		i := snapshotMeta{index: 1000, term: 100, members: g.members}
		b = i.append(b)
		g.fail(errors.New("disk is full"))
		h.handleSnapBegin(1, 7, g.Replica(), recordSnapBegin, &base.Decoder{Rest: b})
		if n := h.Stats().Receiving; n != 0 {
			t.Errorf("%d snapshots are received by a failed replica", n)
		}
	})
}

// A snapshot that was requested just before its group was closed does not keep a slot that other
// groups' snapshots need.
func TestCloseBeforeImage(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.put(7, "x")
		c.converged(7, 1, 2, 3)
		lead := c.leader(7)
		g, m, block := c.group(lead, 7), c.machine(lead, 7), make(chan struct{})
		m.mu.Lock()
		m.block = block
		m.mu.Unlock()
		c.must(g.Propose([]byte("busy")))
		c.until("the machine to be busy", func() bool { g.mu.Lock(); defer g.mu.Unlock(); return g.applying })
		g.node.raftMu.Lock()
		g.node.sendSnapshot(&pb.Message{To: new(uint64(replica(7, lead%3+1).ID)), Snapshot: &pb.Snapshot{}})
		g.node.raftMu.Unlock()
		closed := make(chan error)
		go func() { closed <- c.nodes[lead].host.Close(7) }()
		synctest.Wait()
		close(block)
		c.must(<-closed)
		if n := c.nodes[lead].host.Stats().Sending; n != 0 {
			t.Errorf("%d snapshots are being sent by a closed group", n)
		}
	})
}

// While the machine restores a snapshot, another leader extends the log beyond it. After a crash
// right after the machine's switch, the replica must use the snapshot's members, because the change
// of members precedes the applied index.
func TestCrashBetweenSwitchAndChange(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openAll(7, 1, 2, 3)
		c.putMany(7, 5)
		c.converged(7, 1, 2, 3)
		lead := c.leader(7)
		late := lead%3 + 1
		c.kill(late)
		c.change(7, MemberChange{AddLearners: []base.Replica{replica(7, 9)}})
		c.putMany(7, 5)
		c.group(lead, 7).CompactAll(c.machine(lead, 7).checkpoint()) // the other follower keeps its log

		m := c.machine(late, 7)
		hit, hold := make(chan struct{}), make(chan struct{})
		m.switched = func() { close(hit); <-hold }
		c.revive(late)
		<-hit
		m.switched = nil
		c.kill(lead)
		c.until("the entries of another leader", func() bool {
			last, err := c.group(late, 7).log.LastIndex()
			return err == nil && last > m.get().Index
		})
		time.AfterFunc(time.Millisecond, func() { close(hold) })
		c.kill(late)
		for range 2 {
			c.revive(late)
			if s := c.group(late, 7).Status(); len(s.Learners) != 1 {
				t.Errorf("after the crash: %+v", s)
			}
			c.kill(late)
		}
		c.revive(late)
		c.revive(lead)
		c.put(7, "after")
		c.converged(7, 1, 2, 3)
	})
}

// Snapshot streams get new IDs after a restart. A replica may still be processing a snapshot from
// before its sender restarted, and the end of that snapshot must not be mistaken for the end of a
// new snapshot.
func TestStreamsOfEarlierLife(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		seen := map[uint64]bool{}
		for range 3 {
			s := &snapshotStream{streamKey: streamKey{peer: 2, outgoing: true}}
			if !c.nodes[1].host.streams.add(s) || seen[s.id] {
				t.Errorf("stream %d after %v", s.id, seen)
			}
			seen[s.id] = true
			time.Sleep(time.Millisecond)
			c.crash(1)
			c.boot(c.nodes[1])
		}
	})
}
