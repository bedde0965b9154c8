package sim

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base/basetest"
)

// outrunDisk makes the log of a node so slow that its replicas apply entries which only the other
// nodes have stored. Clients continue while the node may make a checkpoint and hand over its work.
// Then the power fails, there or everywhere.
func (w *world) outrunDisk(n *node) {
	if leader := w.leader(); leader != nil && w.chance(50) {
		n = leader
	}
	slow := w.between(200*time.Millisecond, 1500*time.Millisecond)
	w.logf("disk of %s takes up to %v, then the power fails", n.name, slow)
	n.disk.setSlow(slow)
	for range 1 + w.rand.IntN(8) {
		w.act()
		sleep(w.between(0, time.Second))
	}
	w.publishDuringCheckpoint(n)
	everywhere := w.chance(30)
	for _, x := range w.nodes {
		if x.up() && (x == n || everywhere) {
			x.crash(true, 0)
		}
	}
	n.disk.setSlow(time.Millisecond)
	w.startAll()
}

// publishDuringCheckpoint publishes until a node has made a checkpoint, for three seconds at most.
func (w *world) publishDuringCheckpoint(n *node) {
	stores := n.life.js().Services().Stores
	before := stores.Timings.LastCheckpoint.Load()
	stores.CheckpointSoon()
	for range 20 {
		if at := w.someNode(); at != nil {
			w.history.publisher.publish(at)
		}
		sleep(150 * time.Millisecond)
		if stores.Timings.LastCheckpoint.Load() != before {
			return
		}
	}
}

// TestSlowDisksLosePower runs schedules in which slow disks lose power just after a checkpoint. No
// store may then be ahead of its log. It runs a fifth as many as TestSchedules.
func TestSlowDisksLosePower(t *testing.T) {
	eachSeed(t, *seeds/5, func(t *testing.T, seed uint64) {
		o := schedule(seed)
		o.SlowDisks, o.Steps = true, 150
		simulate(t, o)
	})
}

// TestSnapshotArrivesOnASlowDisk checks the replicas while one of them makes a snapshot durable.
// Schedules look too rarely to meet that moment often. It takes virtual time only if the store
// waits for a sync of the log, so the test continues until that has happened.
func TestSnapshotArrivesOnASlowDisk(t *testing.T) {
	basetest.Long(t)
	for run, met := 0, false; !met && !t.Failed(); run++ {
		if run == 100 {
			t.Fatal("no snapshot has waited for the disk")
		}
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(Options{T: t, Wait: synctest.Wait, Logf: t.Logf, Seed: 1, Nodes: 3})
			w.logTail = 1
			met = w.startAll() && w.form() && w.catchUpSlowly()
			w.stopAll()
			for _, f := range w.failures() {
				t.Error(f)
			}
		})
	}
}

// catchUpSlowly keeps a follower down until it needs a snapshot, and starts it with a slow disk.
// It reports whether the checker has met the replica between two states.
func (w *world) catchUpSlowly() (met bool) {
	leader := w.leader()
	if leader == nil {
		return false
	}
	n := w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n != leader })]
	n.crash(false, 0)
	for range 20 {
		for range 50 {
			w.history.publisher.publish(leader)
		}
		w.publishDuringCheckpoint(leader)
	}
	sleep(time.Minute)
	missed := leader.life.stream().Applied()
	n.disk.setSlow(200 * time.Millisecond)
	if w.startNode(n) && !w.eventually(time.Minute, func() bool {
		w.checks.look()
		s := n.life.stream()
		met = met || s != nil && isBetweenStates(s)
		return s != nil && s.Group().Applied() >= missed
	}) {
		w.fail("%s has not caught up", n.name)
	}
	return met
}

// TestPowerFailsDuringScaleDown scales the stream to one replica, whose disk is slow. Its power
// fails when the other replicas have applied their removal, and it has not stored that yet.
func TestPowerFailsDuringScaleDown(t *testing.T) {
	basetest.Long(t)
	eachSeed(t, 3, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(Options{T: t, Wait: synctest.Wait, Logf: t.Logf, Seed: seed, Nodes: 3, SlowDisks: true})
			if w.startAll() && w.form() && w.interruptScaleDown() && w.heal() {
				w.becomeLive()
			}
			w.stopAll()
			for _, f := range w.failures() {
				t.Error(f)
			}
		})
	})
}

func (w *world) interruptScaleDown() bool {
	h, leader := &w.history, w.leader()
	h.mu.Lock()
	h.scaleLocked(1)
	h.mu.Unlock()
	leader.disk.setSlow(100 * time.Millisecond)
	stillVotes := func(n *node) bool {
		s := n.life.stream()
		if n == leader || s == nil {
			return false
		}
		st := s.Group().Status()
		return st.Joint || len(st.Voters) > 1
	}
	for begun := time.Now(); slices.ContainsFunc(w.nodes, stillVotes); sleep(5 * time.Millisecond) {
		if time.Since(begun) > formTime {
			w.fail("the stream was not scaled down within %v", formTime)
			return false
		}
		h.askNext(leader, len(h.asks))
		h.publisher.publish(leader)
	}
	leader.crash(true, 0)
	leader.disk.setSlow(time.Millisecond)
	return true
}
