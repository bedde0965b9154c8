package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/peers"
	"weir/internal/protocol/api"
)

// A memory stream does not begin again while a server that may know its consumers is yet to answer.
func TestFormerConsumersWaitForHolders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.MemoryStorage, 1), c.All[0])
		s, holder := c.Leader("S").Stream("S"), c.All[2].Node.ID()
		want := func(when string, waits bool) {
			if _, err := s.FormerConsumers(t.Context()); (err != nil) != waits {
				t.Errorf("%s: %v", when, err)
			}
		}
		c.Kill(c.All[2])
		synctest.Wait()
		env := s.Env()
		env.IsNewStore, env.Started = true, env.Clock.Now()
		want("a holder has left", false)
		env.Peers.Add(peers.Peer{Node: holder, Protocol: -1})
		env.Peers.Remove(holder)
		want("a holder was never linked", true)
		env.Started = env.Started.Add(-time.Minute)
		want("it stays away", false)
		env.Peers.Add(peers.Peer{Node: holder, JetStream: true, Protocol: base.Protocol})
		want("it is linked and does not answer", true)
	})
}
