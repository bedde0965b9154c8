package replica_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/router"
)

const syncTime = 5 * time.Millisecond

// onCloudDisks runs a test with the stream S on disks whose syncs take syncTime.
func onCloudDisks(t *testing.T, test func(t *testing.T, c *nodetest.Cluster)) {
	t.Parallel()
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprint("R", replicas), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, disks := nodetest.StartStalling(t, 0)
				c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, replicas), c.All[:replicas]...)
				c.Publish("S")
				for _, d := range disks {
					d.SlowDown(syncTime, 0)
				}
				test(t, c)
			})
		})
	}
}

// syncsOfPublish has clients publish 100 messages each, with a random pause after each ack. It
// returns the median wait for an ack, in syncs.
func syncsOfPublish(h *nodetest.Server, clients int, longestPause time.Duration) float64 {
	waits := make([][]time.Duration, clients)
	var all sync.WaitGroup
	for i := range clients {
		inbox, random := fmt.Sprint("ack.", i), rand.New(rand.NewPCG(1, uint64(i)))
		acks := h.Inbox(inbox)
		all.Go(func() {
			for range 100 {
				time.Sleep(time.Duration(random.Int64N(int64(longestPause))))
				sent := time.Now()
				h.Router.Publish(h.Account, router.Internal, nodetest.Message("S.x", inbox))
				h.Receive(acks)
				waits[i] = append(waits[i], time.Since(sent))
			}
		})
	}
	all.Wait()
	sorted := slices.Sorted(slices.Values(slices.Concat(waits...)))
	syncs := float64(sorted[len(sorted)/2]) / float64(syncTime)
	h.T.Logf("a publish takes %.2f syncs", syncs)
	return syncs
}

func TestWaitingPublishersShareASync(t *testing.T) {
	onCloudDisks(t, func(t *testing.T, c *nodetest.Cluster) {
		if syncsOfPublish(c.Leader("S"), 16, time.Millisecond) > 1.2 {
			t.Error("the publishers wait for each other's syncs")
		}
	})
}

// Publishers with a pace of their own wait for the sync under way and for their own: 1.5 syncs.
func TestPacedPublishersAreNotAwaited(t *testing.T) {
	onCloudDisks(t, func(t *testing.T, c *nodetest.Cluster) {
		if syncsOfPublish(c.Leader("S"), 8, 50*time.Millisecond) > 1.55 {
			t.Error("messages wait for publishers that do not return")
		}
	})
}

// A consumer's acks share the syncs of a publisher, and the last one is stored without a publish.
func TestAcksShareTheSyncOfAPublish(t *testing.T) {
	onCloudDisks(t, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateConsumer("S", "C")
		h := c.Runner("S", "C")
		r, msgs, confirmed := h.Stream("S").Runner("C"), h.Inbox("msgs"), h.Inbox("confirmed")
		r.Pull(runner.PullRequest{Reply: "msgs", Body: []byte("101")})
		go func() {
			for range 101 {
				ack, _ := runner.ParseAckTokens(strings.TrimPrefix(string(h.Receive(msgs).Reply), "$JS.ACK.S.C."))
				ack.Reply = "confirmed"
				r.Ack(ack)
			}
		}()
		if syncsOfPublish(c.Leader("S"), 1, time.Millisecond) > 1.1 {
			t.Error("the publisher waits for the syncs of the acks")
		}
		time.Sleep(3 * syncTime)
		if len(confirmed) != 101 {
			t.Errorf("%d of 101 acks are confirmed", len(confirmed))
		}
	})
}
