package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
)

// withMove runs a test with the leader s of the stream S, which runs the consumer C with a rate,
// and with a move of C to another replica.
func withMove(t *testing.T, test func(t *testing.T, c *nodetest.Cluster, s *replica.Stream, move groupstate.Runners)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		s := c.Leader("S").Stream("S")
		reply, err := s.Propose(t.Context(), &groupstate.ConsumerCreate{Runner: s.Replica(), Options: true, Jobs: true, Config: api.ConsumerConfig{
			Name: "C", Durable: "C", AckPolicy: api.AckExplicit, Metadata: map[string]string{"weir.rate": "10/s"},
		}})
		if err != nil || reply.Err != nil {
			t.Fatal(err, reply.Err)
		}
		c.Until("the runner", func() bool { return s.Runner("C") != nil && s.Runner("C").Status().HasRate })
		r := s.Runner("C")
		test(t, c, s, groupstate.Runners{{Consumer: r.ConsumerID(), Epoch: r.Epoch(), Runner: c.Other("S").Stream("S").Replica()}})
	})
}

func TestNoFollowingToReplicaThatIsBehind(t *testing.T) {
	withMove(t, func(t *testing.T, c *nodetest.Cluster, s *replica.Stream, move groupstate.Runners) {
		c.SetDeaf(c.Other("S").Node.ID())
		c.Publish("S")
		time.Sleep(2 * time.Second)
		if moved, err := s.AskToFollow(move); len(moved) > 0 || err != nil {
			t.Errorf("moved %v, %v", moved, err)
		}
	})
}

// A new runner needs some seconds to find its workers.
func TestNoSpreadingRightAfterFollowing(t *testing.T) {
	withMove(t, func(t *testing.T, _ *nodetest.Cluster, s *replica.Stream, move groupstate.Runners) {
		if moved, err := s.AskToFollow(move); len(moved) != 1 || err != nil {
			t.Fatalf("moved %v, %v", moved, err)
		}
		if len(s.Spreadable(move[0].Runner)) != 0 {
			t.Error("the balancer may undo the move at once")
		}
		time.Sleep(35 * time.Second)
		if len(s.Spreadable(move[0].Runner)) != 1 {
			t.Error("a consumer without workers stays bound")
		}
	})
}

func TestFollowingRestsForTheRate(t *testing.T) {
	withMove(t, func(t *testing.T, _ *nodetest.Cluster, s *replica.Stream, move groupstate.Runners) {
		began := time.Now()
		if _, err := s.DrainToFollow(move); err != nil || time.Since(began) < runner.RateRest {
			t.Errorf("ready after %v, %v", time.Since(began), err)
		}
	})
}

// The heir is not asked, because a quick answer could win against the deadline.
func TestFollowingEndsWithUnfinishedDrain(t *testing.T) {
	withMove(t, func(t *testing.T, c *nodetest.Cluster, s *replica.Stream, move groupstate.Runners) {
		s.Runner("C").Close(runner.CloseSilent) // so that it never finishes a drain
		synctest.Wait()
		c.Net.Mu.Lock()
		c.Net.Filter = func(_, _ base.NodeID, kind byte, payload []byte) bool {
			if nodetest.Calls(kind, payload, replica.MethodApplied.Number) {
				t.Error("the heir is asked")
			}
			return false
		}
		c.Net.Mu.Unlock()
		if drained, err := s.DrainToFollow(move); len(drained) > 0 || err == nil {
			t.Errorf("drained %v, %v", drained, err)
		}
	})
}
