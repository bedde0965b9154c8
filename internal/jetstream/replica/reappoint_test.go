package replica_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/jetstream"
	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// A restart deletes the ephemeral memory consumers of an R1 stream, and no other consumers.
func TestRestartEndsVolatileConsumers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		h := nodetest.StartNode(t, fs)
		h.Until("meta leader", func() bool { return h.Node.MetaLeader().Here })
		s := h.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1))
		for name, change := range map[string]func(*api.ConsumerConfig){
			"volatile":  func(c *api.ConsumerConfig) { c.Durable, c.MemoryStorage = "", true },
			"ephemeral": func(c *api.ConsumerConfig) { c.Durable = "" },
			"durable":   func(c *api.ConsumerConfig) { c.MemoryStorage = true },
			"source": func(c *api.ConsumerConfig) {
				c.Durable, c.MemoryStorage, c.Direct, c.DeliverSubject, c.AckPolicy = "", true, true, "out", api.AckNone
			},
		} {
			cfg := nodetest.ConsumerConfig(name)
			change(&cfg)
			demand(t, s, &groupstate.ConsumerCreate{Time: time.Now().UnixNano(), Runner: s.Replica(), Config: cfg})
		}
		h.Stop()

		h = nodetest.StartNode(t, fs)
		defer h.Stop()
		h.Until("the end of one consumer", func() bool {
			s = h.Node.Stream(h.Account.Name(), "S")
			return s != nil && s.Ready() && !s.HasConsumer("volatile")
		})
		for _, name := range []string{"ephemeral", "durable", "source"} {
			if !s.HasConsumer(name) {
				t.Errorf("consumer %s is gone", name)
			}
			h.Until("runner of "+name, func() bool { return s.Runner(name) != nil })
		}

		cfg := nodetest.ConsumerConfig("later")
		cfg.Durable, cfg.MemoryStorage = "", true
		demand(t, s, &groupstate.ConsumerCreate{Time: time.Now().UnixNano(), Runner: s.Replica(), Config: cfg})
		if err := s.RequestAgain(); err != nil { // its proposals are applied on return
			t.Fatal(err)
		}
		if !s.HasConsumer("later") {
			t.Error("a consumer that was made after the restart is gone")
		}
	})
}

// A client that creates a consumer right after a restart gets its acks confirmed. The consumer's
// runner must not be replaced by a runner that does not know its deliveries.
func TestConsumerCreatedAfterRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		h := nodetest.StartNode(t, fs)
		h.Until("meta leader", func() bool { return h.Node.MetaLeader().Here })
		h.Fill(h.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1)), 1)
		h.Stop()

		h = nodetest.StartNode(t, fs)
		defer h.Stop()
		h.Until("the stream", func() bool { s := h.Stream("S"); return s != nil && s.Ready() })
		s := h.Stream("S")
		demand(t, s, &groupstate.ConsumerCreate{Time: time.Now().UnixNano(), Runner: s.Replica(), Config: nodetest.ConsumerConfig("C")})
		inbox, confirmed := h.Inbox("msgs"), h.Inbox("confirmed")
		s.Runner("C").Pull(runner.PullRequest{Reply: "msgs"})
		m := h.Receive(inbox)
		if err := s.RequestAgain(); err != nil { // this may happen after the creation
			t.Fatal(err)
		}
		a, ok := runner.ParseAckTokens(strings.TrimPrefix(string(m.Reply), "$JS.ACK.S.C."))
		if !ok {
			t.Fatal(string(m.Reply))
		}
		a.Reply = "confirmed"
		s.Runner("C").Ack(a)
		h.Receive(confirmed)
	})
}

// An ephemeral memory consumer of a replicated stream survives the restart of all replicas.
func TestReplicatedVolatileConsumerStays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		cfg := nodetest.ConsumerConfig("volatile")
		cfg.Durable, cfg.MemoryStorage = "", true
		s := c.Leader("S").Stream("S")
		demand(t, s, &groupstate.ConsumerCreate{Time: time.Now().UnixNano(), Runner: s.Replica(), Config: cfg})
		c.UntilEqual("S")
		for _, h := range c.All {
			c.Kill(h)
		}
		for _, h := range c.All {
			c.Start(h)
		}
		c.UntilHealthy()
		c.Runner("S", "volatile")
	})
}

// Installing a snapshot stops the local runners. If the snapshot breaks off because its sender is
// lost, the replica continues with its old state, and the runners start again.
func TestRunnersComeBackAfterBrokenImage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := nodetest.StartNode(t, vfs.NewMem())
		defer h.Stop()
		h.Until("meta leader", func() bool { return h.Node.MetaLeader().Here })
		s := h.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1))
		demand(t, s, &groupstate.ConsumerCreate{Time: time.Now().UnixNano(), Runner: s.Replica(), Config: nodetest.ConsumerConfig("C")})
		h.Until("runner", func() bool { return s.Runner("C") != nil })
		broken := errors.New("the peer's node is down")
		if err := s.BreakOffCatchUp(broken); !errors.Is(err, broken) {
			t.Fatal(err)
		}
		h.Until("runner again", func() bool { return s.Runner("C") != nil })
	})
}

// slowLeaderCreates hangs the disk of the leader of S, and lets that leader create the consumer C
// with a runner on another node. That node applies the entry, and the leader does not.
func slowLeaderCreates(t *testing.T, c *nodetest.Cluster, disks map[*nodetest.Server]*nodetest.StallingFS) (runsAt *nodetest.Server) {
	c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
	lead, runsAt := c.Leader("S"), c.Other("S")
	c.Publish("S") // creates the segment file, so that only the write hangs, without a lock
	c.UntilEqual("S")
	disks[lead].Hang("segments")
	lead.Router.Publish(lead.Account, router.Internal, nodetest.Message("S.x", ""))
	synctest.Wait()
	create := &groupstate.ConsumerCreate{Time: time.Now().UnixNano(), Runner: runsAt.Stream("S").Replica(), Config: nodetest.ConsumerConfig("C")}
	if err := lead.Stream("S").ProposeFunc(create, func(groupstate.Reply, error) {}); err != nil {
		t.Fatal(err)
	}
	c.Until("the runner", func() bool { return runsAt.Stream("S").Runner("C") != nil })
	if lead.Stream("S").HasConsumer("C") {
		t.Fatal("the leader's disk does not hang")
	}
	return runsAt
}

// A consumer runs again after its server restarts, even if the leader has not yet applied the entry
// that created the consumer.
func TestConsumerRunsAfterRestartBesideSlowLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, disks := nodetest.StartStalling(t, time.Hour) // no other node takes over
		h := slowLeaderCreates(t, c, disks)
		var asked atomic.Bool
		c.Net.Mu.Lock()
		c.Net.Filter = func(_, _ base.NodeID, kind byte, frame []byte) bool {
			if nodetest.Calls(kind, frame, replica.MethodReappoint.Number) {
				asked.Store(true)
			}
			return false
		}
		c.Net.Mu.Unlock()
		c.Kill(h)
		c.Start(h)
		c.Until("the request to run its consumers", asked.Load)
		synctest.Wait()
		disks[c.Leader("S")].Resume()
		c.Until("the consumer runs again", func() bool { s := h.Stream("S"); return s != nil && s.Runner("C") != nil })
	})
}

// A consumer moves to another server if its server is lost before the leader has applied the entry
// that created the consumer.
func TestConsumerMovesWhenSlowLeaderHearsOfIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, disks := nodetest.StartStalling(t, time.Hour)
		c.Kill(slowLeaderCreates(t, c, disks))
		synctest.Wait()
		disks[c.Leader("S")].Resume()
		c.Runner("S", "C")
	})
}

// slowEvents delays the handling of each change of a consumer.
type slowEvents struct{ jetstream.NoEvents }

func (slowEvents) ConsumerChanged(*replica.Stream, *consumer.Consumer, groupstate.Change) {
	time.Sleep(time.Second)
}

// A consumer create is answered only when the consumer runs. Otherwise the client's first pull
// would have to wait.
func TestCreatedConsumerRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, 3)
		c.LaunchWith(slowEvents{}, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1), c.All[0])
		s := c.Leader("S").Stream("S")
		demand(t, s, &groupstate.ConsumerCreate{Time: time.Now().UnixNano(), Runner: s.Replica(), Config: nodetest.ConsumerConfig("C")})
		if s.Runner("C") == nil {
			t.Error("it does not run")
		}
	})
}
