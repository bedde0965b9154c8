package rafthost

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/raft/raftlog"
)

func isEarly(data []byte) bool { return !bytes.HasPrefix(data, []byte("strict")) }

// A leader whose disk is stuck applies an entry if and only if the others are a majority that has
// stored it, and the entry and all before it may be applied early.
func TestEarlyApply(t *testing.T) {
	large := strings.Repeat("x", raftlog.LargeEntry)
	for _, test := range []struct {
		name            string
		replicas, stuck int
		entries         []string
		applied         int
	}{
		{"one disk of three", 3, 1, []string{"a", "b"}, 2},
		{"two disks of three", 3, 2, []string{"a"}, 0},
		{"two disks of five", 5, 2, []string{"a"}, 1},
		{"one disk of two", 2, 1, []string{"a"}, 0},
		{"the only disk", 1, 1, []string{"a"}, 0},
		{"a strict entry", 3, 1, []string{"a", "strict", "b"}, 1},
		{"a large entry", 3, 1, []string{"a", large, "b"}, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			simulate(t, test.replicas, func(c *cluster) {
				c.early, c.first = isEarly, 1
				nodes := []base.NodeID{1, 2, 3, 4, 5}[:test.replicas]
				c.openAll(7, nodes...)
				c.put(7, "first")
				for _, id := range nodes[:test.stuck] {
					c.nodes[id].disk.stick(true)
				}
				for _, data := range test.entries {
					c.must(c.group(1, 7).Propose([]byte(data)))
				}
				time.Sleep(time.Second)
				if got := c.machine(1, 7).get().Count - 1; got != test.applied {
					t.Errorf("%d entries are applied, want %d", got, test.applied)
				}
				for _, id := range nodes[:test.stuck] {
					c.nodes[id].disk.stick(false)
				}
				c.put(7, "last")
				if got, want := c.applies(7, "again"), test.replicas > 2; got != want {
					t.Errorf("a later entry is applied early: %t", got)
				}
				c.converged(7, nodes...)
			})
		})
	}
}

// A state machine that becomes durable after SyncApplied is never ahead of its log, whether the
// power fails before the log's sync or after it.
func TestEarlyApplyThenPowerLoss(t *testing.T) {
	for _, syncs := range []bool{false, true} {
		simulate(t, 3, func(c *cluster) {
			c.early = isEarly
			c.openAll(7, 1, 2, 3)
			c.put(7, "first")
			n := c.nodes[c.leader(7)]
			n.disk.stick(true)
			c.put(7, "early")
			log, done := n.log, make(chan error, 1)
			go func() { done <- log.SyncApplied() }()
			if syncs {
				n.disk.stick(false)
			}
			time.Sleep(time.Second)
			if len(done) > 0 {
				c.must(<-done)
				c.machine(n.id, 7).checkpoint()
			} else if syncs {
				t.Error("SyncApplied waits although the log is durable")
			}
			c.kill(n.id)
			c.revive(n.id)
			c.put(7, "last")
			c.converged(7, 1, 2, 3)
			if got := c.machine(n.id, 7).get().Count; got != 3 {
				t.Errorf("%d of 3 entries are left", got)
			}
		})
	}
}
