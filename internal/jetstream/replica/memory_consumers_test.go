package replica_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/jetstream/stores"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/store/storedir"
)

// Memory streams that lost every replica come back empty and with their consumers.
func TestConsumersOfMemoryStreamsComeBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("ONE", api.MemoryStorage, 1), c.All[1])
		from := nodetest.StreamConfig("FROM", api.MemoryStorage, 1)
		from.FirstSeq = 100
		c.CreateStream(from, c.All[2])
		c.CreateStream(nodetest.StreamConfig("THREE", api.MemoryStorage, 3), c.All...)
		streams := []string{"ONE", "FROM", "THREE"}
		for _, name := range streams {
			c.Publish(name)
			for _, consumer := range []string{"kept", "changed", "deleted"} {
				c.CreateConsumer(name, consumer)
			}
			s := c.Leader(name).Stream(name)
			changed := nodetest.ConsumerConfig("changed")
			changed.Description = "changed"
			demand(t, s, &groupstate.ConsumerCreate{Time: 1, Runner: s.Replica(), Config: changed})
			demand(t, s, &groupstate.ConsumerDelete{Name: "deleted"})
		}
		for range 2 {
			c.Until("the deletion everywhere", func() bool {
				return !slices.ContainsFunc(c.All, func(h *nodetest.Server) bool {
					s := h.Stream("THREE")
					return s == nil || s.HasConsumer("deleted")
				})
			})
			for _, h := range c.All {
				c.Kill(h)
			}
			for _, h := range c.All {
				c.Start(h)
			}
			c.UntilHealthy()
			for _, name := range streams {
				s := c.Leader(name).Stream(name)
				if n := s.Store().Reader().State().Msgs; n != 0 {
					t.Errorf("%s has %d messages", name, n)
				}
				if s.HasConsumer("deleted") || s.ConsumerInfo("changed").Config.Description != "changed" {
					t.Errorf("%s does not have the consumers that it had", name)
				}
				c.Publish(name)
				pullNext(c, name, "kept")
			}
		}
	})
}

// A server that is out of file descriptors at its start must not take its consumers for lost.
func TestSavedConsumersWaitForDescriptors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		h := c.All[0]
		c.CreateStream(nodetest.StreamConfig("S", api.MemoryStorage, 1), h)
		c.CreateConsumer("S", "kept")
		for _, h := range c.All {
			c.Stop(h)
		}
		var refused atomic.Int32
		h.FS = errorfs.Wrap(h.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
			isList := strings.Contains(op.Path, storedir.MemoryDir+"/") && strings.HasSuffix(op.Path, ".json")
			if op.Kind == errorfs.OpOpen && isList && refused.Add(1) <= 3 {
				return syscall.EMFILE
			}
			return nil
		}))
		for _, h := range c.All {
			c.Start(h)
		}
		c.UntilHealthy()
		c.Publish("S")
		if refused.Load() == 0 || !h.Stream("S").HasConsumer("kept") {
			t.Errorf("the consumer is gone after %d attempts to read it", refused.Load())
		}
	})
}

// A memory stream that has lost its majority continues from the remaining replica, whichever of the
// three that is. It loses neither its messages nor its consumers' positions.
func TestMemoryStreamWithoutMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.MemoryStorage, 3), c.All...)
		c.CreateConsumer("S", "C")
		c.Publish("S")
		c.AckAll("S", "C", 1)
		for _, left := range []func() *nodetest.Server{
			func() *nodetest.Server { return c.Leader("S") },
			func() *nodetest.Server { return c.Other("S") },
			func() *nodetest.Server { return c.All[0] },
		} {
			c.Publish("S")
			left := left()
			t.Logf("%s is left of the servers, %s led", left.Name, c.Leader("S").Name)
			c.UntilEqual("S")
			want := left.Stream("S").Store().Reader().State()
			for _, h := range c.All {
				if h != left {
					c.Kill(h)
				}
			}
			for _, h := range c.All {
				if h != left {
					c.Start(h)
				}
			}
			c.UntilHealthy()
			s := c.Leader("S").Stream("S")
			if st := s.Store().Reader().State(); st.Msgs != want.Msgs || st.LastSeq != want.LastSeq {
				t.Fatalf("%d messages of %d, the last is %d", st.Msgs, want.Msgs, st.LastSeq)
			}
			if at := s.ConsumerInfo("C").AckFloor.Stream; at != 1 {
				t.Errorf("the consumer's ack floor is %d", at)
			}
			// The leader may apply the return of the other replicas later than they do.
			c.Until("three voters that the leader knows", func() bool { return len(c.Voters("S")) == 3 })
		}
		c.Publish("S")
		pullNext(c, "S", "C")
	})
}

func demand(t *testing.T, s *replica.Stream, cmd groupstate.Command) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), basetest.Patience)
	defer cancel()
	if err := s.ProposeOK(ctx, cmd); err != nil {
		t.Fatal(err)
	}
}

// A leader that finds a memory stream's consumers only partly recreated completes the work of the
// previous leader.
func TestReviveGoesOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, s := nodetest.AloneWith(t, nodetest.StreamConfig("S", api.MemoryStorage, 1))
		for _, name := range []string{"a", "b"} {
			demand(t, s, &groupstate.ConsumerCreate{Time: 1, Runner: s.Replica(), Config: nodetest.ConsumerConfig(name)})
		}
		half := nodetest.StreamConfig("S", api.MemoryStorage, 1)
		// The reconciler ignores a stream that is marked as being restored from a backup.
		other := &meta.Assignment{Account: s.Account(), Name: "T", Group: 1 << 40, Config: &half, Restoring: true}
		r := base.Replica{ID: 1 << 40, Node: h.Node.ID()}
		other.Replicas, other.Members = []base.Replica{r}, []base.Replica{r}
		// A checkpoint would delete the saved consumers of a stream that is not assigned.
		h.Node.Services().Stores.Checkpoints.Lock()
		defer h.Node.Services().Stores.Checkpoints.Unlock()
		h.Until("the consumers on disk", func() bool { return len(s.SavedConsumers()) == 2 })
		saved := s.SavedConsumers()
		for i := range saved {
			saved[i].Stream = replica.OwnerOf(other)
		}
		if err := h.Node.Services().Stores.Saved.Write(other.Group, stores.ConsumerList{Consumers: saved}); err != nil {
			t.Fatal(err)
		}
		u, err := h.Node.Open(other, r, other.Replicas, true)
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := h.Node.Shelve(u); err != nil {
				t.Error(err)
			}
		}()
		h.Until("leader", u.Leads)
		demand(t, u, &groupstate.Init{Config: half, Loading: true})
		if u.Ready() {
			t.Error("a stream whose consumers are yet to come takes requests")
		}
		demand(t, u, &groupstate.LoadConsumer{Time: 1, Config: nodetest.ConsumerConfig("b")})
		ctx, cancel := context.WithTimeout(context.Background(), basetest.Patience)
		defer cancel()
		if err := u.Create(ctx, other); err != nil {
			t.Fatal(err)
		}
		if !u.Ready() || !u.HasConsumer("a") || !u.HasConsumer("b") {
			t.Error("the stream is not complete")
		}
	})
}

// The consumers of a memory stream are saved in a file while the node runs, and the file is deleted
// with the stream.
func TestKeptConsumersAreOnDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, s := nodetest.AloneWith(t, nodetest.StreamConfig("S", api.MemoryStorage, 1))
		kept := s.SavedConsumers
		demand(t, s, &groupstate.ConsumerCreate{Time: 1, Runner: s.Replica(), Config: nodetest.ConsumerConfig("c")})
		h.Until("c on disk", func() bool { return len(kept()) == 1 })
		if c := kept()[0]; c.Created != 1 || c.Config.Name != "c" || c.Config.AckWait != time.Minute {
			t.Errorf("kept %+v", c)
		}
		h.Propose(&meta.StreamDelete{Account: h.Account.Name(), Name: "S"})
		h.Until("end of S", func() bool { return h.Node.Stream(h.Account.Name(), "S") == nil })
		h.Node.Services().Stores.Checkpoint()
		h.Until("end of the file", func() bool { return len(kept()) == 0 })
	})
}

// pullNext pulls the next message of a consumer, where it runs.
func pullNext(c *nodetest.Cluster, stream, consumer string) {
	c.T.Helper()
	h := c.Runner(stream, consumer)
	msgs := h.Inbox("inbox")
	h.Stream(stream).Runner(consumer).Pull(runner.PullRequest{Reply: "inbox", Body: []byte("1")})
	if m := h.Receive(msgs); string(m.Subject) != stream+".x" {
		c.T.Fatalf("got a message on %s", m.Subject)
	}
}
