package jetstream_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/jetstream/metagroup"
	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/meta"
)

func TestWipedNodeRejoins(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		for range 5 {
			c.Publish("S")
		}
		h := c.All[2]
		c.Kill(h)
		c.Wipe(h)
		c.Start(h)
		c.Until("rebuilt replica", func() bool {
			names := []string{}
			if info := c.Leader("S").Stream("S").ClusterInfo(); info != nil {
				for _, p := range info.Replicas {
					names = append(names, p.Name)
				}
				slices.Sort(names)
			}
			if slices.Contains(names, "") || len(slices.Compact(slices.Clone(names))) != len(names) {
				t.Fatalf("meanwhile the stream has replicas on %q", names)
			}
			s := h.Stream("S")
			return s != nil && s.Store().Reader().State().Msgs == 5 && slices.Contains(c.Voters("S"), h.Node.ID())
		})
		c.UntilHealthy()
		if n := len(c.Voters("S")); n != 3 {
			t.Fatalf("%d voters", n)
		}
	})
}

// The node with the only replica of a file stream restarts with an empty store. The stream waits,
// and the health check says why, until an operator removes the replica. Then the stream starts
// empty.
func TestOnlyReplicaWiped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		h := c.All[2]
		c.CreateStream(nodetest.StreamConfig("F", api.FileStorage, 1), h)
		c.CreateStream(nodetest.StreamConfig("M", api.MemoryStorage, 1), h)
		c.Publish("F")
		c.Kill(h)
		c.Wipe(h)
		c.Start(h)
		c.Until("word of the loss", func() bool {
			err := h.Node.Healthy()
			return err != nil && strings.Contains(err.Error(), "its data is gone")
		})
		c.Publish("M")
		c.Propose(&meta.PeerRemove{Account: h.Account.Name(), Name: "F", Node: h.Node.ID()})
		c.UntilHealthy()
		c.Publish("F")
		if n := c.Leader("F").Stream("F").Store().Reader().State().FirstSeq; n != 1 {
			t.Errorf("the stream begins at %d", n)
		}
	})
}

func TestNodeAddedLaterJoins(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		h := c.Add("n4")
		c.UntilHealthy()
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1), h)
		c.Publish("S")
	})
}

// The first streams may use placement tags, so the tags of all nodes are known before any node has
// sent an update.
func TestTagsOfEveryNodeAreKnown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, 3)
		c.Net.Filter = func(_, _ base.NodeID, kind byte, frame []byte) bool { // drop the nodes' updates
			return nodetest.Calls(kind, frame, metagroup.MethodJoin.Number) && bytes.Contains(frame, []byte(`"member":true`))
		}
		for _, name := range []string{"n1", "n2", "n3"} {
			h := &nodetest.Server{T: t, Name: name, Tags: []string{"tag:" + name}}
			h.FS = vfs.NewMem()
			c.All = append(c.All, h)
			c.Start(h)
		}
		c.UntilHealthy()
		c.Until("tags of all nodes", func() bool {
			known := 0
			for _, h := range c.All {
				c.All[0].Node.View(func(s *meta.State) {
					if x := s.NodeByID(h.Node.ID()); x != nil && slices.Equal(x.Tags, h.Tags) {
						known++
					}
				})
			}
			return known == 3
		})
	})
}

// A memory replica loses its messages when its process ends. A group that has lost all replicas
// starts empty, and otherwise the remaining replicas refill the restarted replica.
func TestMemoryStreams(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("ONE", api.MemoryStorage, 1), c.All[1])
		c.CreateStream(nodetest.StreamConfig("THREE", api.MemoryStorage, 3), c.All...)
		for range 3 {
			c.Publish("ONE")
			c.Publish("THREE")
		}
		// The time is virtual. A stream from the instant of a start counts as new.
		time.Sleep(time.Millisecond)
		for _, h := range c.All { // one by one
			c.Kill(h)
			c.Start(h)
			c.UntilHealthy()
			if n := h.Stream("THREE").Store().Reader().State().Msgs; n != 3 {
				t.Fatalf("%d messages in a healthy replica", n)
			}
		}
		c.Publish("ONE")
		if n := c.Leader("ONE").Stream("ONE").Store().Reader().State().Msgs; n != 1 {
			t.Fatalf("%d messages in a stream that lost all", n)
		}
		for _, h := range c.All {
			c.Kill(h)
		}
		for _, h := range c.All {
			c.Start(h)
		}
		c.UntilHealthy()
		c.Publish("ONE")
		c.Publish("THREE")
		if n := c.Leader("THREE").Stream("THREE").Store().Reader().State().Msgs; n != 1 {
			t.Fatalf("%d messages in a stream that lost all", n)
		}
	})
}

func TestScaleUnderPublish(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 5)
		cfg := nodetest.StreamConfig("S", api.FileStorage, 1)
		c.CreateStream(cfg, c.All[0])
		published := uint64(0)
		for _, on := range [][]*nodetest.Server{c.All[:3], c.All, c.All[1:4], c.All[4:]} {
			cfg.Replicas = len(on)
			c.Update(cfg, on...)
			c.Until("the stream is where it should be", func() bool {
				c.Publish("S")
				published++
				return slices.Equal(c.Voters("S"), nodetest.Sorted(nodetest.IDs(on)))
			})
		}
		c.Until("the leader has what was acknowledged", func() bool {
			return c.Leader("S").Stream("S").Store().Reader().State().Msgs >= published
		})
		c.Until("end of the other replicas", func() bool {
			for _, h := range c.All[:4] {
				if h.Stream("S") != nil {
					return false
				}
			}
			return true
		})
	})
}

func TestPeerRemove(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 4)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All[:3]...)
		c.Publish("S")
		gone := c.Leader("S")
		c.Propose(&meta.PeerRemove{Account: gone.Account.Name(), Name: "S", Node: gone.Node.ID(), Replacement: c.All[3].Node.ID()})
		c.Until("new voters", func() bool {
			v := c.Voters("S")
			return len(v) == 3 && !slices.Contains(v, gone.Node.ID())
		})
		c.Publish("S")
	})
}

func TestDeleteAndRecreateUnderLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		cfg := nodetest.StreamConfig("S", api.FileStorage, 3)
		stop, done := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(done)
			for {
				select {
				case <-stop:
					return
				case <-time.After(100 * time.Microsecond):
					for _, h := range c.All {
						h.Router.Publish(h.Account, router.Internal, nodetest.Message("S.x", ""))
					}
				}
			}
		}()
		for range 5 {
			c.CreateStream(cfg, c.All...)
			c.CreateConsumer("S", "C")
			c.Propose(&meta.StreamDelete{Account: c.All[0].Account.Name(), Name: "S"})
			c.Until("end of S", func() bool {
				// Only the store of the meta group remains.
				return !slices.ContainsFunc(c.All, func(h *nodetest.Server) bool { return len(h.Node.Services().Stores.FileDB.Stores()) != 1 })
			})
		}
		close(stop)
		<-done
	})
}
