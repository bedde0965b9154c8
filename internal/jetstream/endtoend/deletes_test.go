package endtoend

import (
	"fmt"
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// removals are requests that remove the first two of three messages.
var removals = map[string]func(*servertest.APICluster){
	"delete": func(r *servertest.APICluster) {
		r.Must(r.App, "STREAM.MSG.DELETE.S", api.StreamMsgDeleteRequest{Seq: 1})
		r.Must(r.App, "STREAM.MSG.DELETE.S", api.StreamMsgDeleteRequest{Seq: 2, NoErase: true})
	},
	"purge": func(r *servertest.APICluster) {
		r.Must(r.App, "STREAM.PURGE.S", api.StreamPurgeRequest{Sequence: 3})
	},
}

// startWithRunnerOnFollower starts a stream S with three messages, and a consumer c that runs on a
// follower. App is connected to the leader.
func startWithRunnerOnFollower(t *testing.T) (r *servertest.APICluster, leader, follower int) {
	r = servertest.StartAPICluster(t, 3)
	leader = r.Server(r.Stream("S", 3).Cluster.Leader)
	follower = (leader + 1) % 3
	r.Publish("S.a", 3)
	r.App = r.At(t, follower)
	if at := r.Consumer("S", "c", `"ack_policy":"explicit","inactive_threshold":60000000000`).Cluster.Leader; r.Server(at) != follower {
		t.Fatalf("the consumer runs on %s", at)
	}
	r.App = r.At(t, leader)
	return r, leader, follower
}

// TestRemovedMessagesAreNotDelivered cancels jobs while their consumer runs behind a slow line.
func TestRemovedMessagesAreNotDelivered(t *testing.T) {
	for name, remove := range removals {
		virtualtest.Case(t, name, func(t *testing.T) {
			r, leader, follower := startWithRunnerOnFollower(t)
			worker := r.At(t, follower)
			virtualtest.Network(t).SetDelay(r.Host(leader).Name(), r.Host(follower).Name(), 100*time.Millisecond)
			remove(r)
			m, err := worker.Request("$JS.API.CONSUMER.MSG.NEXT.S.c", nil, time.Second)
			if err != nil {
				t.Fatal(err)
			}
			if meta, err := m.Metadata(); err != nil || meta.Sequence.Stream != 3 {
				t.Errorf("the worker gets %+v, %v", meta, err)
			}
		})
	}
}

// TestDeletesWaitTogether sends more deletes than a server has waiters, while the consumer's server
// is far away. Their waits must not add up.
func TestDeletesWaitTogether(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const deletes = 200
		r, leader, follower := startWithRunnerOnFollower(t)
		r.Publish("S.a", deletes)
		virtualtest.Network(t).SetDelay(r.Host(leader).Name(), r.Host(follower).Name(), 700*time.Millisecond)
		began := time.Now()
		for _, a := range r.Together(r.App, deletes, func(i int) (string, any) { return "STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, i+1) }) {
			if a.Error != nil {
				t.Fatal(a.Error)
			}
		}
		if took := time.Since(began); took > replica.CallTimeout+time.Second/2 {
			t.Errorf("the deletes took %v", took)
		}
	})
}
