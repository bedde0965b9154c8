package jetstream_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/jetstream/metagroup"
	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

// startWithOne starts three servers. Only h has the stream ONE, which holds one message.
func startWithOne(t *testing.T) (c *nodetest.Cluster, h *nodetest.Server) {
	t.Helper()
	c = nodetest.StartCluster(t, 3)
	h = c.All[2]
	c.CreateStream(nodetest.StreamConfig("ONE", api.FileStorage, 1), h)
	c.Publish("ONE")
	return c, h
}

// A server that was removed while it was offline restarts without knowing that. Its R1 stream
// continues on another server, so the removed server must not accept messages for it.
func TestRemovedNodeComesBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, h := startWithOne(t)
		id := h.Node.ID()
		group := h.Stream("ONE").GroupID()
		c.Kill(h)
		c.Propose(&meta.NodeRemove{Node: id, Gone: true, Remaps: []meta.Remap{{Group: group, Node: c.All[0].Node.ID()}}})
		c.Publish("ONE")
		c.Start(h)
		neverLeads(c, h, "ONE", "word of the removal", func() bool { return errors.Is(h.Node.Healthy(), metagroup.ErrRemoved) })
		if n := c.Leader("ONE").Stream("ONE").Store().Reader().State().Msgs; n != 1 {
			t.Errorf("%d messages", n)
		}
	})
}

// A stream was deleted and recreated elsewhere while its server was offline. That server must
// delete its old replica without ever leading it.
func TestStreamIsReplacedMeanwhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, h := startWithOne(t)
		stray := h.Stream("ONE").GroupID()
		c.Kill(h)
		c.Propose(&meta.StreamDelete{Account: c.All[0].Account.Name(), Name: "ONE"})
		c.CreateStream(nodetest.StreamConfig("ONE", api.FileStorage, 1), c.All[0])
		c.Start(h)
		neverLeads(c, h, "ONE", "end of what was there", func() bool {
			if h.Node.Healthy() != nil {
				return false
			}
			for _, id := range h.Node.Services().Stores.FileDB.Stores() {
				if id.Group == stray {
					return false
				}
			}
			for _, g := range h.Node.Services().Stores.FileLog.Groups() {
				if g.Group == stray {
					return false
				}
			}
			return true
		})
		c.Publish("ONE")
	})
}

// A server that cannot reach a majority of the meta group still serves its own R1 streams.
func TestNodeStartsApart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, h := startWithOne(t)
		for _, other := range c.All {
			c.Kill(other)
		}
		c.Start(h)
		c.Publish("ONE")
		for _, other := range c.All[:2] {
			c.Start(other)
		}
		c.UntilHealthy()
		c.Publish("ONE")
		if n := h.Stream("ONE").Store().Reader().State().Msgs; n != 3 {
			t.Errorf("%d messages", n)
		}
	})
}

// A server that once started without its disk recovers its streams when the disk is available
// again.
func TestDiskComesBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, h := startWithOne(t)
		c.CreateStream(nodetest.StreamConfig("THREE", api.FileStorage, 3), c.All...)
		c.Publish("THREE")
		c.Kill(h)
		disk := h.FS
		c.Wipe(h)
		c.Start(h)
		c.Until("word of the loss", func() bool { return h.Stream("ONE") != nil && h.Stream("ONE").Assignment().Loss() != "" })
		c.Kill(h)
		h.FS = disk
		c.Start(h)
		c.UntilHealthy()
		for _, name := range []string{"ONE", "THREE"} {
			c.Publish(name)
			if n := c.Leader(name).Stream(name).Store().Reader().State().Msgs; n != 2 {
				t.Errorf("%s has %d messages", name, n)
			}
		}
	})
}

// A server that receives nothing from the meta group at startup asks the other servers whether it
// is still a member. That request is never answered here. It must not delay the streams once
// messages of the meta group arrive.
func TestStartBesideOneThatStandsStill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, h := startWithOne(t)
		id := h.Node.ID()
		c.Kill(h)
		c.Create(h)
		h.Node.Services().Meta.AskTime = 2 * basetest.Patience
		c.Net.Mu.Lock()
		c.Net.Deaf = id
		c.Net.Filter = func(from, _ base.NodeID, kind byte, payload []byte) bool {
			if from != id || !nodetest.Calls(kind, payload, metagroup.MethodJoin.Number) {
				return false
			}
			c.Net.Mu.Lock()
			defer c.Net.Mu.Unlock()
			c.Net.Deaf = 0
			return true
		}
		c.Net.Mu.Unlock()
		c.Launch(h)
		c.Until("a leader of ONE", func() bool { return h.Stream("ONE") != nil && h.Stream("ONE").Ready() })
	})
}

// neverLeads waits until ok returns true, and fails the test if h leads the stream meanwhile.
func neverLeads(c *nodetest.Cluster, h *nodetest.Server, stream, until string, ok func() bool) {
	c.T.Helper()
	c.Until(until, func() bool {
		if s := h.Stream(stream); s != nil && s.Ready() {
			c.T.Fatalf("%s leads %s", h.Name, stream)
		}
		return ok()
	})
}

// quorumWarnings is a test whose log counts the warnings about the meta quorum.
type quorumWarnings struct {
	testing.TB
	count atomic.Int32
}

func (w *quorumWarnings) Logf(format string, args ...any) {
	if strings.Contains(format, "no meta quorum") {
		w.count.Add(1)
	}
	w.TB.Logf(format, args...)
}

// A node that loses the other nodes before it has caught up warns once.
func TestNoQuorumBeforeCatchingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		warnings := &quorumWarnings{TB: t}
		c := nodetest.StartCluster(warnings, 3)
		others := c.Live()
		late := &nodetest.Server{T: t, FS: nodetest.NewMemFS(), Name: "late"}
		c.All = append(c.All, late)
		c.Create(late)
		c.SetDeaf(late.Node.ID())
		c.Launch(late)
		c.Until("the new node has a meta replica", func() bool { return late.Node.MetaReplica() != nil })
		for _, h := range others {
			c.Kill(h)
		}
		time.Sleep(time.Minute)
		if warnings.count.Load() != 1 {
			t.Errorf("%d warnings", warnings.count.Load())
		}
	})
}
