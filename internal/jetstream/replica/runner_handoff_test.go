package replica_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// A runner is retired even if its replica has not yet learned of its appointment. Otherwise it
// would start delivering alongside the runner that is appointed after it.
func TestRetireOfRunnerToCome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		c.CreateConsumer("S", "C")
		leader := c.Leader("S")
		s := leader.Stream("S")
		var behind *nodetest.Server
		for behind = range c.EachLive() {
			if behind != leader && behind != c.Runner("S", "C") {
				break
			}
		}
		r := behind.Stream("S")
		c.SetDeaf(behind.Node.ID())
		ctx, cancel := context.WithTimeout(t.Context(), basetest.Patience)
		defer cancel()
		var appoint groupstate.Appointment
		s.View(func(m *groupstate.Machine) {
			x := m.Consumer("C")
			appoint = groupstate.Appointment{Consumer: x.ID, Epoch: x.Epoch, Runner: r.Replica()}
		})
		if _, err := s.Propose(ctx, groupstate.Runners{appoint}); err != nil {
			t.Fatal(err)
		}
		if r.Runner("C") != nil {
			t.Fatal("a replica that hears nothing knows of its appointment")
		}
		c.Net.Mu.Lock()
		c.Net.Filter = func(_, to base.NodeID, kind byte, payload []byte) bool {
			if nodetest.Calls(kind, payload, replica.MethodRetire.Number) && to == behind.Node.ID() {
				go c.SetDeaf(0)
			}
			return false
		}
		c.Net.Mu.Unlock()
		s.RetireAt(ctx, behind.Node.ID(), []uint64{appoint.Consumer})
		if r.Runner("C") == nil {
			t.Error("the runner that was to retire is yet to come")
		}
	})
}

// TestAwaitRunner: the answer that a consumer has changed waits for its runner, also on a replica
// that has been behind for a while.
func TestAwaitRunner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		leader, behind := c.Leader("S").Stream("S"), c.Other("S")
		c.SetDeaf(behind.Node.ID())
		c.Publish("S")
		hears := time.AfterFunc(time.Second, func() { c.SetDeaf(0) })
		defer hears.Stop()
		r, want := behind.Stream("S"), leader.Store().Applied()
		leader.AwaitRunner(r.Replica())
		if got := r.Store().Applied(); got < want {
			t.Errorf("the replica has applied the entries up to %d, not yet %d", got, want)
		}
	})
}

// A leader that hands off many consumers yields to other due work between two chunks.
func TestReliefGivesWay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, s := nodetest.AloneWith(t, nodetest.StreamConfig("S", api.FileStorage, 1))
		list := make(groupstate.Runners, 3*replica.HandOffChunk)
		for i := range list {
			list[i] = groupstate.Appointment{Consumer: uint64(1000 + i), Runner: s.Replica()}
		}
		h.Until("the end of the reconcile that is under way", func() (idle bool) {
			s.ReconcilerTurns().Run(func(func()) { idle = true }, nil) // no other reconcile begins
			return idle
		})
		s.ReconcileSoon()
		before := s.Group().Status().LastIndex
		if more, err := s.HandOffInChunks(t.Context(), list, replica.MoveRequest); !more || err != nil {
			t.Errorf("something else is due: more %t, %v", more, err)
		}
		h.Until("one part before it", func() bool { return s.Group().Applied() == before+1 })
		if n := s.Group().Status().LastIndex - before; n != 1 {
			t.Errorf("%d parts before it", n)
		}
	})
}

// TestLateAcks checks that, if a runner is replaced before its acks are committed, the acks are
// published again for the new runner.
func TestLateAcks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := nodetest.StartNodeIn(t, nodetest.NewMemFS(), "store")
		t.Cleanup(h.Stop)
		h.Until("meta leader", func() bool { return h.Node.MetaLeader().Here })
		s := h.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1))
		reply, err := s.Propose(t.Context(), &groupstate.ConsumerCreate{Config: api.ConsumerConfig{Name: "C", AckPolicy: api.AckExplicit}})
		if err != nil || reply.Err != nil {
			t.Fatal(err, reply.Err)
		}
		stored, acks := h.Inbox("stored"), h.Inbox("$JS.ACK.S.C.>")
		h.Router.Publish(h.Account, router.Internal, &router.Msg{Subject: []byte("S.x"), Reply: []byte("stored")})
		h.Receive(stored)
		var ops consumer.Ops
		ops.Ack(2, 1) // no message has sequence 2
		s.PassOnAcks(reply.Consumer.ID, []groupstate.Delta{{Ops: ops.Bytes()}})
		m := h.Receive(acks)
		if s, _ := runner.ReadSubject(string(m.Subject)); !strings.HasPrefix(s.Rest, "1.1.1.") || len(m.Payload) > 0 {
			t.Errorf("%s %q", m.Subject, m.Payload)
		}
	})
}
