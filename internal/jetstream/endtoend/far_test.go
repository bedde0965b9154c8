package endtoend

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// apart puts a line with a round trip between one server and some others.
func apart(t *testing.T, roundTrip time.Duration, one string, others ...string) {
	for _, other := range others {
		virtualtest.Network(t).SetLine(one, other, virtual.Line{Delay: roundTrip / 2})
	}
}

// measured is long enough for the servers to measure changed lines, and to spread their work.
const measured = 45 * time.Second

// startApart starts three servers with the same round trip between all.
func startApart(t *testing.T, roundTrip time.Duration) *servertest.APICluster {
	r := servertest.StartAPICluster(t, 3)
	apart(t, roundTrip, "n1", "n2", "n3")
	apart(t, roundTrip, "n2", "n3")
	time.Sleep(measured)
	return r
}

// stepDown moves the leadership of a stream ("S") or a consumer ("S.C") to a server.
func stepDown(r *servertest.APICluster, kind, name, from, to string) {
	if from != to {
		r.Must(r.App, fmt.Sprintf("%s.LEADER.STEPDOWN.%s", kind, name), fmt.Sprintf(`{"placement":{"preferred":%q}}`, to))
		time.Sleep(5 * time.Second)
	}
}

// A server beyond a satellite link takes streams after a restart, and gives its replicas up.
func TestServerBeyondASatellite(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stop(2)
		apart(t, 600*time.Millisecond, "n3", "n1", "n2")
		apart(t, 600*time.Millisecond, "n1", "n2")
		time.Sleep(2 * time.Second)
		r.Start(2)
		r.Ready(2)
		r.Until("the others know that n3 runs again", func() bool {
			n3 := r.Servers[2].Node().ID()
			life := func(at int) uint64 { return r.Servers[at].Node().Status(n3).Life }
			return life(0) == life(2) && life(1) == life(2)
		})
		// Until then a call may give up too early, and its repetition takes the create beyond 5 s.
		r.Until("the distances to n3 are measured", func() bool {
			knows := func(at, of int) bool { return r.Servers[at].Node().Distance(r.Servers[of].Node().ID()) > 0 }
			return knows(0, 2) && knows(1, 2) && knows(2, 0) && knows(2, 1)
		})
		r.Stream("S", 1, func(c *api.StreamConfig) { c.Placement = &api.Placement{Tags: excludes("n1", "n2")} })
		r.Publish("S.x", 1)
		r.Update("S", func(c *api.StreamConfig) { c.Placement = &api.Placement{Tags: excludes("n2", "n3")} })
		time.Sleep(time.Minute)
		if info := r.Info("S"); fmt.Sprint(servertest.Members(info.Cluster)) != "[n1]" || info.State.Msgs != 1 {
			t.Errorf("after the move: %+v with %d messages", info.Cluster, info.State.Msgs)
		}
	})
}

// A consumer that moves between far servers delivers no message twice.
func TestConsumerMovesBetweenFarServers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := startApart(t, 400*time.Millisecond)
		stepDown(r, "STREAM", "S", r.Stream("S", 3).Cluster.Leader, "n1")
		r.Consumer("S", "C", `"durable_name":"C","ack_policy":"explicit","ack_wait":600000000000`)
		stepDown(r, "CONSUMER", "S.C", r.ConsumerInfo("S", "C").Cluster.Leader, "n2")
		r.Publish("S.x", 1)
		for range 40 {
			r.App.Publish("S.x", nil)
		}
		worker, seen, done := r.At(t, 1), map[uint64]bool{}, make(chan struct{})
		go func() {
			defer close(done)
			for range 40 {
				time.Sleep(50 * time.Millisecond)
				m, err := worker.Request("$JS.API.CONSUMER.MSG.NEXT.S.C", nil, 3*time.Second)
				if err != nil || m.Reply == "" {
					continue // the pull ended with the move
				}
				if meta, _ := m.Metadata(); seen[meta.Sequence.Stream] {
					t.Errorf("message %d came twice", meta.Sequence.Stream)
				} else {
					seen[meta.Sequence.Stream] = true
				}
			}
		}()
		time.Sleep(time.Second)
		stepDown(r, "CONSUMER", "S.C", "n2", "n3")
		<-done
		if len(seen) < 35 {
			t.Errorf("%d messages came", len(seen))
		}
	})
}

// Publishes and confirmed acks that overlap take one round trip each, also in a short burst.
func TestOverlappingCallsTakeOneRoundTrip(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const roundTrip, calls = 300 * time.Millisecond, 30
		r := startApart(t, roundTrip)
		stepDown(r, "STREAM", "S", r.Stream("S", 3).Cluster.Leader, "n1")
		r.Consumer("S", "C", `"durable_name":"C","ack_policy":"explicit","ack_wait":600000000000`)
		stepDown(r, "CONSUMER", "S.C", r.ConsumerInfo("S", "C").Cluster.Leader, "n1")
		nc := r.At(t, 0)
		overlap := func(subjects []string) {
			var all sync.WaitGroup
			for _, subj := range subjects {
				all.Go(func() {
					began := time.Now()
					if _, err := nc.Request(subj, nil, servertest.RequestTime); err != nil || time.Since(began) > roundTrip*11/10 {
						t.Errorf("%s took %v: %v", subj, time.Since(began), err)
					}
				})
				time.Sleep(3 * time.Millisecond)
			}
			all.Wait()
		}
		overlap(slices.Repeat([]string{"S.x"}, calls))
		var acks []string
		for range calls {
			m, err := nc.Request("$JS.API.CONSUMER.MSG.NEXT.S.C", nil, servertest.RequestTime)
			if err != nil {
				t.Fatal(err)
			}
			acks = append(acks, m.Reply)
		}
		overlap(acks)
	})
}

// A follower that runs a consumer asks the leader once for the consumer's info. The info counts
// the messages that the client has just sent.
func TestConsumerInfoAtAFarFollower(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const roundTrip = 80 * time.Millisecond
		r := startApart(t, roundTrip)
		stepDown(r, "STREAM", "S", r.Stream("S", 3).Cluster.Leader, "n1")
		stepDown(r, "CONSUMER", "S.C", r.Consumer("S", "C", `"durable_name":"C"`).Cluster.Leader, "n3")
		began := time.Now()
		r.ConsumerInfo("S", "C")
		if took := time.Since(began); took > roundTrip*21/10 {
			t.Errorf("the info took %v", took)
		}
		apart(t, 5*roundTrip, "n1", "n2", "n3") // the request overtakes the commit
		time.Sleep(time.Second)
		nc := r.At(t, 2)
		for want := range uint64(3) {
			nc.Publish("S.x", nil)
			var info api.ConsumerInfo
			r.Must(nc, "CONSUMER.INFO.S.C", nil).Into(t, &info)
			if info.NumPending != want+1 {
				t.Errorf("%d of %d messages are pending", info.NumPending, want+1)
			}
		}
	})
}

// spreadWork is a cluster with the streams S0, S1 and so on, each with the consumers C0 to C2.
type spreadWork struct{ *servertest.APICluster }

const spreadStreams = 6

func (r spreadWork) create() {
	for i := range spreadStreams {
		r.Stream(fmt.Sprint("S", i), 3)
		for k := range 3 {
			r.Consumer(fmt.Sprint("S", i), fmt.Sprint("C", k), fmt.Sprintf(`"durable_name":"C%d"`, k))
		}
	}
}

// count returns how many streams each server leads, and how many consumers it runs.
func (r spreadWork) count() (leads, runs map[string]int) {
	leads, runs = map[string]int{}, map[string]int{}
	for i := range spreadStreams {
		leads[r.Info(fmt.Sprint("S", i)).Cluster.Leader]++
		for k := range 3 {
			runs[r.ConsumerInfo(fmt.Sprint("S", i), fmt.Sprint("C", k)).Cluster.Leader]++
		}
	}
	return leads, runs
}

func (r spreadWork) wantNoneAt(server, when string) {
	r.T.Helper()
	if leads, runs := r.count(); leads[server]+runs[server] > 0 {
		r.T.Errorf("%s: leaders %v, consumers %v", when, leads, runs)
	}
}

func TestFarServerWorksOnlyIfItMust(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := spreadWork{servertest.StartAPICluster(t, 3)}
		apart(t, 80*time.Millisecond, "n3", "n1", "n2")
		time.Sleep(measured)
		r.create()
		r.wantNoneAt("n3", "new streams")

		stepDown(r.APICluster, "STREAM", "S0", r.Info("S0").Cluster.Leader, "n3")
		time.Sleep(measured)
		if leader := r.Info("S0").Cluster.Leader; leader != "n3" {
			t.Errorf("the operator chose n3, and %s leads", leader)
		}

		r.Stop(2)
		r.Start(2)
		time.Sleep(measured)
		r.wantNoneAt("n3", "after its restart")

		r.Kill(1)
		time.Sleep(measured)
		r.wantNoneAt("n3", "without n2")
		r.Start(1)
		time.Sleep(measured)

		apart(t, 0, "n3", "n1")
		apart(t, 80*time.Millisecond, "n2", "n1")
		time.Sleep(2 * measured)
		r.wantNoneAt("n2", "after the lines have changed")
		if leads, runs := r.count(); leads["n3"] < 2 || runs["n3"] < 8 || leads["n1"] < 2 || runs["n1"] < 8 {
			t.Errorf("the near servers share leaders %v and consumers %v", leads, runs)
		}
	})
}

// A server whose answers are slow most of the time is not far, and causes no balancing.
func TestBusyServerIsNotFar(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := spreadWork{servertest.StartAPICluster(t, 3)}
		r.create()
		time.Sleep(measured)
		for i := range spreadStreams { // any balancing would undo this
			stepDown(r.APICluster, "STREAM", fmt.Sprint("S", i), r.Info(fmt.Sprint("S", i)).Cluster.Leader, "n3")
		}
		for range 4 {
			apart(t, 400*time.Millisecond, "n3", "n1", "n2")
			time.Sleep(12 * time.Second)
			apart(t, 0, "n3", "n1", "n2")
			time.Sleep(2 * time.Second)
		}
		if leads, _ := r.count(); leads["n3"] != spreadStreams {
			t.Errorf("leaders: %v", leads)
		}
	})
}
