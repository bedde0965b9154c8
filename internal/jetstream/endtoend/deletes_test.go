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
			for i := range r.Servers { // the other replicas answer at once
				r.App = r.At(t, i)
				r.Consumer("S", fmt.Sprint("other", i), `"ack_policy":"explicit","inactive_threshold":60000000000`)
			}
			r.App = r.At(t, leader)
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

// TestWaitingDeletesDelayNothing sends more deletes than a server has workers, while the consumer's
// server is far away or silent. Their waits must not add up, nor delay other requests.
func TestWaitingDeletesDelayNothing(t *testing.T) {
	for name, delay := range map[string]time.Duration{"far": 700 * time.Millisecond, "silent": time.Minute} {
		virtualtest.Case(t, name, func(t *testing.T) {
			const deletes = 200
			r, leader, follower := startWithRunnerOnFollower(t)
			r.Publish("S.a", deletes)
			virtualtest.Network(t).SetDelay(r.Host(leader).Name(), r.Host(follower).Name(), delay)
			defer virtualtest.Network(t).Heal()
			answers, err := r.App.SubscribeSync("answers")
			for i := 1; i <= deletes && err == nil; i++ {
				err = r.App.PublishRequest("$JS.API.STREAM.MSG.DELETE.S", "answers", fmt.Appendf(nil, `{"seq":%d}`, i))
			}
			began := time.Now()
			time.Sleep(100 * time.Millisecond)
			r.Must(r.App, "STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, deletes+1))
			if took := time.Since(began); took > 200*time.Millisecond {
				t.Errorf("a read is answered after %v", took)
			}
			for i := 0; i < deletes && err == nil; i++ {
				_, err = answers.NextMsg(time.Minute)
			}
			if took := time.Since(began); err != nil || took > replica.CallTimeout+100*time.Millisecond {
				t.Errorf("the deletes took %v: %v", took, err)
			}
		})
	}
}

// TestDeleteWaitsOnlyForRunners delays the follower that runs no consumer.
func TestDeleteWaitsOnlyForRunners(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r, leader, follower := startWithRunnerOnFollower(t)
		virtualtest.Network(t).SetDelay(r.Host(leader).Name(), r.Host((follower+1)%3).Name(), 500*time.Millisecond)
		began := time.Now()
		removals["delete"](r)
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("the deletes took %v", took)
		}
	})
}
