package rafthost

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"

	pb "go.etcd.io/raft/v3/raftpb"
)

// openWithLearners opens group 7 on all nodes. The first nodes vote, and node 1 leads.
func (c *cluster) openWithLearners(voters int) {
	c.t.Helper()
	nodes := []base.NodeID{1, 2, 3, 4, 5}[:len(c.nodes)]
	c.first = 1
	c.openAll(7, nodes[:voters]...)
	for _, node := range nodes[voters:] {
		c.open(node, 7, nil)
		c.change(7, MemberChange{AddLearners: replicas(7, node)})
	}
	c.put(7, "before")
	c.converged(7, nodes...)
	if lead := c.leader(7); lead != 1 {
		c.t.Fatalf("node %v leads", lead)
	}
}

// changeAmidProposals has node 1 begin a change of group 7 and propose entries, for six round
// trips. That is enough for the change, unless a disk hangs.
func (c *cluster) changeAmidProposals(change MemberChange) {
	c.t.Helper()
	g := c.group(1, 7)
	c.must(g.startChange(&memberChange{done: make(chan error, 1)}, change))
	for range 12 {
		c.must(g.Propose([]byte("meanwhile")))
		time.Sleep(c.net.delay) // half a round trip
	}
}

// continuesAfterChange checks that group 7 has a leader and commits. Its first leader may only
// complete the change and remove itself.
func (c *cluster) continuesAfterChange() {
	c.t.Helper()
	c.until("the end of the change", func() bool {
		s := c.group(c.leader(7), 7).Status()
		return !s.Joint && s.Applied == s.LastIndex
	})
	c.put(7, "after")
	c.agree(7)
}

// The leader's disk hangs at some sync of a change, while it still sends entries. Then the power
// fails. The others may know more of the change than the leader, and have longer logs.
func TestPowerFailsDuringChange(t *testing.T) {
	type ids = []base.ReplicaID
	for _, tc := range []struct {
		name          string
		nodes, voters int
		change        MemberChange
	}{
		{"from 2 to 1", 2, 2, MemberChange{Remove: ids{72}}},
		{"from 3 to 1", 3, 3, MemberChange{Remove: ids{72, 73}}},
		{"from 3 to 2", 3, 3, MemberChange{Remove: ids{73}}},
		{"from 5 to 2", 5, 5, MemberChange{Remove: ids{73, 74, 75}}},
		{"from 1 to 2", 2, 1, MemberChange{Promote: ids{72}}},
		{"from 1 to 3", 3, 1, MemberChange{Promote: ids{72, 73}}},
		{"demotion", 2, 2, MemberChange{Demote: ids{72}}},
		{"move", 5, 3, MemberChange{Promote: ids{74, 75}, Remove: ids{72, 73}}},
	} {
		for syncs := 1; syncs <= 8; syncs++ {
			for _, everywhere := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/sync %d/everywhere %v", tc.name, syncs, everywhere), func(t *testing.T) {
					simulate(t, tc.nodes, func(c *cluster) {
						c.openWithLearners(tc.voters)
						c.nodes[1].disk.stickAt(syncs)
						c.changeAmidProposals(tc.change)
						if everywhere {
							restartAll(c, 7)
						} else {
							c.kill(1)
							c.revive(1)
						}
						c.continuesAfterChange()
					})
				})
			}
		}
	}
}

// The answer to a pre-vote commits an entry only if the sender has applied that very entry.
func TestOnlyTheNamedEntryIsCommitted(t *testing.T) {
	for _, tc := range []struct {
		name    string
		alter   func(*position, *history)
		commits bool
	}{
		{"the same entry", func(*position, *history) {}, true},
		{"an entry beyond the log", func(p *position, _ *history) { p.index++ }, false},
		{"another term", func(p *position, _ *history) { p.term++ }, false},
		{"another leadership of that term", func(_ *position, h *history) { h.chain[0].name++ }, false},
		{"an answer of 0.4.0", func(p *position, _ *history) { *p = position{} }, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			simulate(t, 2, func(c *cluster) {
				c.openWithLearners(2)
				g := c.group(1, 7)
				c.net.isolate(2, true)
				c.must(g.Propose([]byte("in doubt")))
				c.until("the leader to step down", func() bool { return g.Status().Leader.Leader == 0 })

				g.control(func() {
					named := g.node.lastPosition()
					h := decodeHistory(g.node.historyTo(named).encode())
					tc.alter(&named, h)
					g.respond(&pb.Message{
						Type: pb.MsgPreVoteResp.Enum(), From: new(uint64(72)), To: new(uint64(71)), Term: g.node.hard.Term, Reject: new(true),
						Commit: &named.index, RejectHint: &named.term, Snapshot: &pb.Snapshot{Data: h.encode()},
					})
				})
				synctest.Wait()
				if s := g.Status(); s.Err != nil || s.Leader.Leader != 0 || (s.Applied == s.LastIndex) != tc.commits {
					c.t.Errorf("%+v", s)
				}
			})
		})
	}
}

// The answer to a pre-vote names a committed entry at or after the last change, also when the log
// ends with an entry in doubt, and when the change is compacted.
func TestOnlyACommittedEntryIsNamed(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		c.openWithLearners(3)
		c.change(7, MemberChange{Remove: []base.ReplicaID{73}})
		synctest.Wait()
		g := c.group(1, 7)
		changed := g.Status()
		c.put(7, "committed")
		c.converged(7, 1, 2)
		c.net.isolate(2, true)
		c.must(g.Propose([]byte("in doubt")))

		names := func(index uint64) {
			c.t.Helper()
			synctest.Wait()
			m := &pb.Message{Type: pb.MsgPreVoteResp.Enum()}
			g.control(func() { g.node.nameLastChange(m) })
			synctest.Wait()
			if m.GetCommit() != index || m.GetRejectHint() != changed.Term {
				c.t.Errorf("names entry %d of term %d, want %d of term %d", m.GetCommit(), m.GetRejectHint(), index, changed.Term)
			}
		}
		names(changed.Applied)
		g.CompactAll(c.machine(1, 7).checkpoint())
		names(changed.Applied + 1)
	})
}
