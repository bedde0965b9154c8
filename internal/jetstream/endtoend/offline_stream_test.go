package endtoend

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// onlyOn sets the placement tags of a stream.
func onlyOn(tags ...string) func(*api.StreamConfig) {
	return func(c *api.StreamConfig) { c.Placement = &api.Placement{Tags: tags} }
}

// stopServer stops the named server, which must not be the server that the clients use.
func stopServer(r *servertest.APICluster, name string) {
	r.T.Helper()
	i := r.Server(name)
	if i == 0 {
		r.T.Fatal("the clients' server is not to be stopped")
	}
	r.Stop(i)
}

// excludes are tags that keep a stream off servers.
func excludes(servers ...string) []string {
	var tags []string
	for _, s := range servers {
		tags = append(tags, "!"+s)
	}
	return tags
}

// TestAllPeersOffline stops two of five servers, so that the meta group keeps its majority and some
// streams lose all replicas.
func TestAllPeersOffline(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 5)
		r.Stream("ALL", 1, onlyOn("n5"))
		r.Stream("GONE", 2, onlyOn(excludes("n1", "n2", "n3")...))
		r.Stream("HERE", 3, onlyOn(excludes("n4", "n5")...))
		r.Consumer("GONE", "c", durable("c", ""))
		r.Must(r.App, "STREAM.UPDATE.GONE", `{"set_alarms":{"weir.may_skip":"true"}}`)
		stopServer(r, "n4")
		stopServer(r, "n5")
		r.Until("links to n4 and n5 are gone", func() bool {
			for i := range 3 {
				if r.Linked(i) != 2 {
					return false
				}
			}
			return true
		})
		virtualtest.Step(t, "TestInfo", func() {
			for subj, code := range map[string]int{
				"STREAM.INFO.GONE": 10118, "STREAM.INFO.ALL": 10118, "CONSUMER.INFO.GONE.c": 10119,
			} {
				begin := time.Now()
				r.Refused(r.App, subj, nil, code)
				if d := time.Since(begin); d < 400*time.Millisecond || d > basetest.Patience {
					t.Errorf("%s: answered after %v", subj, d)
				}
			}
			r.Refused(r.App, "CONSUMER.CREATE.GONE.d", servertest.ConsumerBody("GONE", "", "d", durable("d", "")), 10119)
			r.Refused(r.App, "STREAM.UPDATE.GONE", `{"name":"GONE","subjects":["GONE.>"],"num_replicas":2,"retention":"limits","storage":"file"}`, 10118)
		})
		virtualtest.Step(t, "TestOffline", func() {
			var list api.StreamListResponse
			r.Must(r.App, "STREAM.LIST", nil).Into(t, &list)
			if !slices.Equal(list.Missing, []string{"ALL", "GONE"}) || len(list.Streams) != 3 || list.Total != 3 {
				t.Fatalf("missing %v, %d of %d streams", list.Missing, len(list.Streams), list.Total)
			}
			gone := list.Streams[1]
			if gone.Config.Name != "GONE" || gone.Created.IsZero() || gone.State.Msgs != 0 || len(gone.Cluster.Replicas) != 2 || !gone.Cluster.Replicas[0].Offline {
				t.Errorf("%+v", gone)
			}
			if gone.Config.Alarms != nil || gone.Alarms["weir.may_skip"] != "true" {
				t.Errorf("the alarms are not beside the configuration: %+v", gone)
			}
		})
		virtualtest.Step(t, "MonitoringReportsThem", func() {
			reported := map[string]int{}
			for _, s := range r.Servers[:3] {
				jsz, err := s.Monitor().Jsz(monitor.JszOptions{Streams: true, StreamLeaderOnly: true, Led: true})
				if err != nil {
					t.Fatal(err)
				}
				for _, d := range jsz.AccountDetails {
					for _, st := range d.Streams {
						if st.Cluster.Leader == "" {
							reported[st.Name] += len(st.Cluster.Replicas)
						}
					}
				}
				offline := servertest.Scrape(t, s, "")["weir_stream_has_leader"]
				for _, name := range []string{"ALL", "GONE"} {
					if listed := strings.Contains(offline.String(), `value:"`+name+`"`); listed != (s == metaLeader(r)) || servertest.Total(offline, "stream", name) != 0 {
						t.Errorf("%s of %s: %v", name, s.Name(), offline)
					}
				}
				if want := len(reported); jsz.OfflineStreams > 0 && (jsz.OfflineStreams != want || jsz.Led.Leaderless != want) {
					t.Errorf("%d offline and %d without a leader, want %d", jsz.OfflineStreams, jsz.Led.Leaderless, want)
				}
			}
			if want := map[string]int{"ALL": 1, "GONE": 2}; !maps.Equal(reported, want) {
				t.Errorf("replicas of offline streams: %v, want %v", reported, want)
			}
		})
		virtualtest.Step(t, "TestTwoOfFiveDown", func() {
			for i := range 5 {
				info := r.Stream(fmt.Sprint("OFFLINE_", i), 3)
				if got := slices.Sorted(slices.Values(servertest.Members(info.Cluster))); !slices.Equal(got, []string{"n1", "n2", "n3"}) {
					t.Errorf("on %v", got)
				}
			}
		})
		virtualtest.Step(t, "TestNoRunnerOnOfflinePeer", func() {
			r.Stream("MIX", 5)
			for i := range 10 {
				name := fmt.Sprint("c", i)
				info := r.Consumer("MIX", name, durable(name, `"num_replicas":1`))
				if l := info.Cluster.Leader; l == "n4" || l == "n5" || l == "" {
					t.Errorf("%s runs on %q", name, l)
				}
			}
		})
		virtualtest.Step(t, "TestDeleteWithoutPeers", func() {
			r.Must(r.App, "STREAM.DELETE.GONE", nil)
			r.Refused(r.App, "STREAM.INFO.GONE", nil, 10059)
		})
		virtualtest.Step(t, "TestRemovedServer", func() {
			r.Must(r.Sys, "SERVER.REMOVE", `{"peer":"n5"}`)
			r.Refused(r.Sys, "SERVER.REMOVE", `{"peer":"n9"}`, 10044)
		})
	})
}

// A stopping leader keeps answering the reads that other servers forward to it until they know the
// next leader.
func TestReadsAreAnsweredWhileTheLeaderStops(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("READ", 3, func(c *api.StreamConfig) { c.AllowDirect = true })
		r.Publish("READ.x", 1)
		if r.Info("READ").Cluster.Leader != "n2" {
			r.Must(r.App, "STREAM.LEADER.STEPDOWN.READ", `{"placement":{"preferred":"n2"}}`)
			r.Until("n2 leads", func() bool { return r.Info("READ").Cluster.Leader == "n2" })
		}
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			stopServer(r, "n2")
		}()
		for reads := 0; !base.IsClosed(stopped); reads++ {
			if _, err := r.App.Request("$JS.API.DIRECT.GET.READ.READ.x", nil, basetest.Patience); err != nil {
				t.Fatalf("after %d reads: %v", reads, err)
			}
		}
	})
}

// TestQuorumLost stops two of three servers. The remaining server sends one quorum-lost advisory
// for each replicated stream and consumer, and does not repeat it for a while. Nothing is confirmed
// without a majority.
func TestQuorumLost(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("THREE", 3)
		r.Stream("ONE", 1, onlyOn("n1"))
		r.Consumer("THREE", "three", durable("three", ""))
		r.Consumer("THREE", "one", durable("one", `"num_replicas":1`))
		// Move the consumer to any other server.
		r.Must(r.App, "CONSUMER.LEADER.STEPDOWN.THREE.three", nil)
		if r.ConsumerInfo("THREE", "three").Cluster.Leader != "n1" {
			r.Must(r.App, "CONSUMER.LEADER.STEPDOWN.THREE.three", `{"placement":{"preferred":"n1"}}`)
		}
		r.Publish("THREE.x", 1)
		inbox := nats.NewInbox()
		sub, err := r.App.SubscribeSync(inbox)
		if err != nil {
			t.Fatal(err)
		}
		if err := r.App.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.THREE.three", inbox, []byte(`{"batch":1,"expires":80000000000}`)); err != nil {
			t.Fatal(err)
		}
		m, err := sub.NextMsg(basetest.Patience)
		if err != nil || m.Header.Get("Status") != "" {
			t.Fatalf("%v, %v", m, err)
		}
		lost, system := r.Listen(r.App, "*.QUORUM_LOST.>"), r.Listen(r.Sys, "CONSUMER.QUORUM_LOST.>")
		r.Stop(1)
		r.Stop(2)
		virtualtest.Step(t, "TestNoConfirmationWithoutQuorum", func() {
			if err := m.AckSync(nats.AckWait(2 * time.Second)); err == nil {
				t.Error("an ack was confirmed by one of three")
			}
		})
		virtualtest.Step(t, "TestAdvisories", func() {
			docs := map[string]map[string]any{}
			for range 2 {
				doc := r.Next(lost)
				docs[doc["subject"].(string)] = doc
			}
			stream := docs["$JS.EVENT.ADVISORY.STREAM.QUORUM_LOST.THREE"]
			consumer := docs["$JS.EVENT.ADVISORY.CONSUMER.QUORUM_LOST.THREE.three"]
			if stream["type"] != "io.nats.jetstream.advisory.v1.stream_quorum_lost" ||
				consumer["type"] != "io.nats.jetstream.advisory.v1.consumer_quorum_lost" || consumer["stream"] != "THREE" || consumer["consumer"] != "three" {
				t.Fatalf("%v", docs)
			}
			if list, _ := consumer["replicas"].([]any); len(list) != 3 {
				t.Errorf("replicas %v", consumer["replicas"])
			}
			if _, named := consumer["account"]; named || r.Next(system)["account"] != "APP" {
				t.Errorf("%v", consumer)
			}
			r.Silent(r.App, lost)
		})
	})
}

// TestMetaLeaderDies stops the meta leader while clients create streams. The clients retry, and in
// the end each stream exists exactly once.
func TestMetaLeaderDies(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		if metaLeader(r).Name() == "n1" {
			r.Must(r.Sys, "META.LEADER.STEPDOWN", nil)
			r.Until("another leads", func() bool { return metaLeader(r).Name() != "n1" })
		}
		leader := r.Server(metaLeader(r).Name())
		const n = 60
		var clients sync.WaitGroup
		half := make(chan struct{})
		replicated := func(name string) []byte { // R3, so that the stream survives the leader
			return []byte(strings.Replace(limited(name, ""), `"num_replicas":1`, `"num_replicas":3`, 1))
		}
		for i := range n {
			clients.Go(func() {
				if i == n/2 {
					close(half)
				}
				name := fmt.Sprint("S", i)
				for {
					m, err := r.App.Request("$JS.API.STREAM.CREATE."+name, replicated(name), 2*time.Second)
					if err == nil && strings.Contains(string(m.Data), `"config"`) {
						return
					}
					if r.Ctx.Err() != nil {
						t.Errorf("%s: %v", name, err)
						return
					}
				}
			})
		}
		<-half
		s := r.Servers[leader]
		r.Servers[leader] = nil
		s.Shutdown()
		clients.Wait()
		var names api.StreamNamesResponse
		r.Must(r.App, "STREAM.NAMES", nil).Into(t, &names)
		if names.Total != n {
			t.Errorf("%d streams, want %d", names.Total, n)
		}
	})
}
