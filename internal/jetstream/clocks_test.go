package jetstream_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/jetstream"
	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/peers"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

// maxAge is long enough for 60 comparisons of the clocks.
const maxAge = 60 * peers.CompareEvery

// TestLeaderWithAWrongClock moves the clock of a stream's leader by a year. No message expires
// early, and another server takes over the leadership.
func TestLeaderWithAWrongClock(t *testing.T) {
	basetest.Long(t)
	t.Parallel()
	for _, ahead := range []time.Duration{365 * 24 * time.Hour, -365 * 24 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			c := nodetest.NewCluster(t, 3)
			clocks := map[string]*basetest.Clock{}
			for _, name := range []string{"n1", "n2", "n3"} {
				clocks[name] = basetest.NewClock()
				c.Clock = clocks[name]
				c.Add(name)
			}
			c.UntilHealthy()
			cfg := nodetest.StreamConfig("S", api.FileStorage, 3)
			cfg.MaxAge = maxAge
			c.CreateStream(cfg, c.All...)
			left := func(h *nodetest.Server) uint64 { return h.Stream("S").Store().Reader().State().Msgs }
			time.Sleep(5 * time.Second) // the first message expires between two comparisons
			c.Publish("S")
			time.Sleep(maxAge - time.Second)
			for range 10 {
				c.Publish("S")
			}
			first := c.Leader("S")
			clocks[first.Name].Set(ahead)
			c.Until("the first message expires", func() bool { return left(first) <= 10 })
			c.Until("another server leads", func() bool { return c.Leader("S") != first })
			if n := left(first); n != 10 {
				t.Errorf("clock %s ahead: %d new messages are left of 10", ahead, n)
			}
			time.Sleep(maxAge + time.Minute)
			if n := left(first); n > 0 {
				t.Errorf("clock %s ahead: %d messages are left after their time", ahead, n)
			}
			clocks[first.Name].Set(0)
			c.Until("the clock is right", func() bool { return !first.Node.Services().Clocks.IsWrong() })
		})
	}
}

// TestStartWithAWrongClock starts a server with a wrong clock, which opens its streams before the
// other servers have told it their time. The messages of its R1 stream must not expire.
func TestStartWithAWrongClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		cfg := nodetest.StreamConfig("S", api.FileStorage, 1)
		cfg.MaxAge = maxAge
		h := c.All[0]
		c.CreateStream(cfg, h)
		for range 10 {
			c.Publish("S")
		}
		c.Stop(h)
		clock := basetest.NewClock()
		clock.Set(365 * 24 * time.Hour)
		c.Clock = clock
		c.Create(h)
		h.Node.Start()
		self, nodes := h.Node.ID(), map[base.NodeID]*jetstream.Node{}
		for _, x := range c.All { // the filter still runs while the test's end clears x.Node
			nodes[x.Node.ID()] = x.Node
		}
		c.Net.Mu.Lock()
		c.Net.Filter = func(from, to base.NodeID, kind byte, frame []byte) bool {
			if from != self || !nodetest.Calls(kind, frame, 32) {
				return false
			}
			// The request for the time arrives late, and its sender continues meanwhile.
			late := slices.Clone(frame)
			time.AfterFunc(1500*time.Millisecond, func() { nodes[to].HandleFrame(from, kind, late) })
			return true
		}
		c.Net.Mu.Unlock()
		c.Net.Join(h.Node)
		c.UntilHealthy()
		time.Sleep(maxAge / 2)
		left := func() uint64 { return h.Stream("S").Store().Reader().State().Msgs }
		if n := left(); n != 10 {
			t.Errorf("%d messages are left of 10", n)
		}
		time.Sleep(maxAge)
		if n := left(); n > 0 {
			t.Errorf("%d messages are left after their time", n)
		}
	})
}

// TestClockIsSet moves the clocks of all servers forward, as after a virtual machine was suspended.
// Messages that have reached max_age by the new time must expire promptly.
func TestClockIsSet(t *testing.T) {
	basetest.Long(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, 3)
		clock := basetest.NewClock()
		c.Clock = clock
		for _, name := range []string{"n1", "n2", "n3"} {
			c.Add(name)
		}
		c.UntilHealthy()
		cfg := nodetest.StreamConfig("S", api.FileStorage, 3)
		cfg.MaxAge = 10 * time.Hour
		c.CreateStream(cfg, c.All...)
		c.Publish("S")
		time.Sleep(time.Hour)
		clock.Set(9 * time.Hour)
		time.Sleep(time.Minute)
		if n := c.All[0].Stream("S").Store().Reader().State().Msgs; n > 0 {
			t.Errorf("%d messages are left a minute after their time", n)
		}
	})
}

// startWithClocks starts servers that have a clock each.
func startWithClocks(t *testing.T, servers int) (*nodetest.Cluster, map[*nodetest.Server]*basetest.Clock) {
	c, clocks := nodetest.NewCluster(t, servers), map[*nodetest.Server]*basetest.Clock{}
	for i := range servers {
		clock := basetest.NewClock()
		c.Clock = clock
		clocks[c.Add(fmt.Sprint("n", i+1))] = clock
	}
	c.UntilHealthy()
	return c, clocks
}

// TestPublishWhileTheClockIsBehind publishes to a server whose clock is behind by more than the
// stream's max_age. The messages must not expire early, even after the clock is corrected.
func TestPublishWhileTheClockIsBehind(t *testing.T) {
	t.Parallel()
	for _, size := range []struct{ servers, replicas int }{{3, 1}, {3, 3}, {2, 1}} {
		synctest.Test(t, func(t *testing.T) {
			c, clocks := startWithClocks(t, size.servers)
			cfg := nodetest.StreamConfig("S", api.FileStorage, size.replicas)
			cfg.MaxAge = time.Hour
			c.CreateStream(cfg, c.All[:size.replicas]...)
			h := c.Leader("S")
			clocks[h].Set(-2 * time.Hour)
			for range 30 {
				c.Publish("S")
				time.Sleep(time.Second)
			}
			clocks[h].Set(0)
			time.Sleep(time.Minute)
			if n := h.Stream("S").Store().Reader().State().Msgs; n != 30 {
				t.Errorf("%+v: %d of 30 messages are left", size, n)
			}
		})
	}
}

// TestNewStreamsAvoidAWrongClock checks that placement avoids a server with a wrong clock, although
// that server has the fewest streams.
func TestNewStreamsAvoidAWrongClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, clocks := startWithClocks(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 2), c.All[1:]...)
		clocks[c.All[0]].Set(-2 * time.Hour)
		time.Sleep(time.Minute)
		request := meta.PlacementRequest{Config: new(nodetest.StreamConfig("NEW", api.FileStorage, 1)), IsNew: true}
		nodes, err := meta.Place("test", request, c.MetaLeader().Node.Meta().Candidates(), rand.New(rand.NewPCG(1, 1)))
		if err != nil || nodes[0] == c.All[0].Node.ID() {
			t.Errorf("placed on %v, %v; the clock of %v is wrong", nodes, err, c.All[0].Node.ID())
		}
	})
}

// TestWrongClockStartsManyTimes repeatedly starts a fourth server with an empty store and a clock
// that is ahead, like a pod without a volume. Its many identities must not outvote the clocks of
// the three other servers.
func TestWrongClockStartsManyTimes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		cfg := nodetest.StreamConfig("S", api.FileStorage, 3)
		cfg.MaxAge = time.Hour
		c.CreateStream(cfg, c.All...)
		c.Publish("S")
		ahead := basetest.NewClock()
		ahead.Set(2 * time.Hour)
		c.Clock = ahead
		h := c.Add("n4")
		for range 5 {
			time.Sleep(11 * time.Second)
			c.Kill(h)
			c.Wipe(h)
			c.Start(h)
		}
		c.Kill(h)
		c.Kill(c.All[2]) // so that servers that are offline count
		time.Sleep(time.Minute)
		if n := c.Leader("S").Stream("S").Store().Reader().State().Msgs; n != 1 {
			t.Error("the message has expired")
		}
	})
}

// TestAllClocksAreSet publishes right after all clocks were set, at once or one after the other.
// The message must stay for its max_age, and no longer.
func TestAllClocksAreSet(t *testing.T) {
	t.Parallel()
	for _, set := range []struct{ by, apart time.Duration }{{2 * time.Hour, 0}, {-2 * time.Hour, 0}, {2 * time.Hour, time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			c, clocks := startWithClocks(t, 3)
			cfg := nodetest.StreamConfig("S", api.FileStorage, 1)
			cfg.MaxAge = 30 * time.Second
			c.CreateStream(cfg, c.All[0])
			time.Sleep(peers.CompareEvery + time.Second)
			for _, h := range c.All {
				clocks[h].Set(set.by)
				time.Sleep(set.apart)
			}
			c.Publish("S")
			for _, want := range []uint64{1, 0} {
				time.Sleep(20 * time.Second)
				if n := c.All[0].Stream("S").Store().Reader().State().Msgs; n != want {
					t.Errorf("%+v: the stream has %d messages, want %d", set, n, want)
				}
			}
		})
	}
}
