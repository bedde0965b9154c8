package endtoend

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

const durableExplicit = `"ack_policy":"explicit"`

// durable returns the JSON fields of a durable consumer's configuration, followed by more.
func durable(name, more string) string {
	s := fmt.Sprintf(`"durable_name":%q,%s`, name, durableExplicit)
	if more != "" {
		s += "," + more
	}
	return s
}

func TestNewestProposalWins(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("NEWEST", 3)
		a := servertest.ConsumerBody("NEWEST", "create", "c", durable("c", ""))
		b := servertest.ConsumerBody("NEWEST", "create", "c", durable("c", `"max_deliver":5`))
		got := r.Together(r.App, 3, func(i int) (string, any) { return "CONSUMER.CREATE.NEWEST.c", []string{a, a, b}[i] })
		if got[0].Code() != 0 || got[1].Code() != 0 || got[2].Code() != 10148 {
			t.Errorf("answers %s %s %s", got[0].Raw, got[1].Raw, got[2].Raw)
		}
		// Delete the consumer and immediately recreate it with another configuration.
		got = r.Together(r.App, 2, func(i int) (string, any) {
			return []string{"CONSUMER.DELETE.NEWEST.c", "CONSUMER.CREATE.NEWEST.c"}[i], []any{nil, b}[i]
		})
		if got[0].Code() != 0 || got[1].Code() != 0 {
			t.Errorf("answers %s %s", got[0].Raw, got[1].Raw)
		}
		if n := r.ConsumerInfo("NEWEST", "c").Config.MaxDeliver; n != 5 {
			t.Errorf("max_deliver %d", n)
		}
	})
}

func TestParallelCreates(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("PARALLEL", 3, func(c *api.StreamConfig) { c.MaxConsumers = 5 })
		got := servertest.Codes(r.Together(r.App, 20, func(i int) (string, any) {
			name := fmt.Sprint("c", i)
			return "CONSUMER.CREATE.PARALLEL." + name, servertest.ConsumerBody("PARALLEL", "", name, durable(name, ""))
		}))
		if got[0] != 5 || got[10026] != 15 {
			t.Errorf("%v, want 5 made and 15 refused with 10026", got)
		}
		// When concurrent creates on a work queue have overlapping filters, exactly one succeeds.
		r.Stream("WORKQUEUE", 3, func(c *api.StreamConfig) { c.Retention = api.WorkQueueRetention })
		got = servertest.Codes(r.Together(r.App, 10, func(i int) (string, any) {
			name := fmt.Sprint("c", i)
			return "CONSUMER.CREATE.WORKQUEUE." + name, servertest.ConsumerBody("WORKQUEUE", "", name, durable(name, `"filter_subjects":["WORKQUEUE.a.>","WORKQUEUE.`+fmt.Sprint(i)+`"]`))
		}))
		if got[0] != 1 || got[10100] != 9 {
			t.Errorf("%v, want 1 made and 9 refused with 10100", got)
		}
	})
}

func TestOneServerAnswers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("ANSWERS", 3)
		for i := range 6 { // consumers of both replica counts, on any server
			name := fmt.Sprint("c", i)
			r.Consumer("ANSWERS", name, durable(name, fmt.Sprintf(`"num_replicas":%d`, 1+2*(i%2))))
			if a := r.Once(r.App, "CONSUMER.INFO.ANSWERS."+name, nil); a.Error != nil {
				t.Errorf("%s", a.Raw)
			}
		}
		inbox := nats.NewInbox()
		sub, err := r.App.SubscribeSync(inbox)
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Unsubscribe()
		r.Settle(r.App)
		// Exactly one runner answers a pull.
		if err := r.App.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.ANSWERS.c0", inbox, []byte(`{"batch":1,"no_wait":true}`)); err != nil {
			t.Fatal(err)
		}
		if m, err := sub.NextMsg(basetest.Patience); err != nil || m.Header.Get("Status") != "404" {
			t.Fatalf("%v, %v", m, err)
		}
		r.Silent(r.App, sub)
		listedWhere(r, "ANSWERS", "c0", "C-R1F-", 1)
		listedWhere(r, "ANSWERS", "c1", "C-R3F-", 3)
	})
}

// TestAckedMessageIsThere checks that a pull that follows a publish ack finds the message
// immediately, whichever server runs the consumer.
func TestAckedMessageIsThere(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("THERE", 3)
		for i := range 3 {
			name := fmt.Sprint("c", i)
			r.Consumer("THERE", name, durable(name, fmt.Sprintf(`"filter_subject":"THERE.%d"`, i)))
		}
		for n := range 300 {
			i := fmt.Sprint(n % 3)
			if _, err := r.App.Request("THERE."+i, nil, basetest.Patience); err != nil {
				t.Fatal(err)
			}
			m, err := r.App.Request("$JS.API.CONSUMER.MSG.NEXT.THERE.c"+i, []byte(`{"batch":1,"no_wait":true}`), basetest.Patience)
			if err != nil || m.Header.Get("Status") != "" {
				t.Fatalf("pull %d: %v, %v", n, m, err)
			}
		}
	})
}

// listedWhere waits until the given number of servers list a consumer in monitoring, and checks
// that all of them show the same Raft group name.
func listedWhere(r *servertest.APICluster, stream, consumer, group string, servers int) {
	r.T.Helper()
	r.Until(fmt.Sprintf("%s > %s is listed by %d servers", stream, consumer, servers), func() bool { return listed(r, stream, consumer) == servers })
	names := map[string]bool{}
	for _, s := range r.Servers {
		d := servertest.AccountDetail(r.T, s, monitor.JszOptions{Account: "APP", Streams: true, Consumer: true, RaftGroups: true})
		for _, st := range d.Streams {
			for _, g := range st.ConsumerRaftGroups {
				if st.Name == stream && g.Name == consumer {
					names[g.RaftGroup] = true
					groupName(r, g.RaftGroup, group)
				}
			}
		}
	}
	if len(names) != 1 {
		r.T.Errorf("%s > %s is listed under %v", stream, consumer, names)
	}
}

// TestStreamsAreToldApart checks that monitoring shows a distinct Raft group for every stream,
// including R1 streams, because nats server stream-check identifies streams by their group.
func TestStreamsAreToldApart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("APART1", 1)
		r.Stream("APART2", 1)
		groups := map[string]string{}
		for _, s := range r.Servers {
			d := servertest.AccountDetail(r.T, s, monitor.JszOptions{Account: "APP", Streams: true, RaftGroups: true})
			for _, st := range d.Streams {
				if other := groups[st.RaftGroup]; st.RaftGroup == "" || other != "" && other != st.Name {
					r.T.Errorf("%s has the group %q of %q", st.Name, st.RaftGroup, other)
				}
				groups[st.RaftGroup] = st.Name
			}
		}
		if len(groups) < 2 {
			r.T.Errorf("groups %v", groups)
		}
	})
}

func TestDeletesUnderLoad(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("DELETES", 3)
		got := servertest.Codes(r.Together(r.App, 200, func(i int) (string, any) {
			name := fmt.Sprint("c", i/2%10)
			if i%2 == 1 {
				return "CONSUMER.DELETE.DELETES." + name, nil
			}
			return "CONSUMER.CREATE.DELETES." + name, servertest.ConsumerBody("DELETES", "", name, durable(name, ""))
		}))
		if got[0] != 200 {
			t.Errorf("%v", got)
		}
		if n := r.Info("DELETES").State.Consumers; n != 0 {
			t.Errorf("%d consumers are left", n)
		}
	})
}

func TestReplicaRule(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("REPLICAS", 3)
		r.Stream("INTEREST", 3, func(c *api.StreamConfig) { c.Retention = api.InterestRetention })
		for _, c := range []struct {
			stream, name, config string
			want                 int
		}{
			{"REPLICAS", "d0", durable("d0", ""), 3},
			{"REPLICAS", "d1", durable("d1", `"num_replicas":1`), 1},
			{"REPLICAS", "e0", durableExplicit, 1},
			{"INTEREST", "e0", durableExplicit, 3},
			{"INTEREST", "d0", durable("d0", ""), 3},
		} {
			info := r.Consumer(c.stream, c.name, c.config)
			if n := len(servertest.Members(info.Cluster)); n != c.want || info.Cluster.Leader == "" {
				t.Errorf("%s %s: %d members, want %d", c.stream, c.name, n, c.want)
			}
		}
	})
}

func TestClusterListsPeers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("PEERS", 3)
		r.Consumer("PEERS", "c", durable("c", ""))
		want := slices.Sorted(slices.Values(servertest.Members(r.Info("PEERS").Cluster)))
		for range 3 {
			r.Must(r.App, "CONSUMER.LEADER.STEPDOWN.PEERS.c", nil)
			cluster := r.ConsumerInfo("PEERS", "c").Cluster
			if got := slices.Sorted(slices.Values(servertest.Members(cluster))); !slices.Equal(got, want) {
				t.Errorf("members %v, the stream's are %v", got, want)
			}
			r.Until("all members are current, wherever the runner is", func() bool {
				return !slices.ContainsFunc(r.ConsumerInfo("PEERS", "c").Cluster.Replicas, func(p *api.PeerInfo) bool { return !p.Current })
			})
		}
	})
}

func TestNoAdvisoriesOfOneReplica(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("QUIET", 3)
		elected := r.Listen(r.App, "*.LEADER_ELECTED.QUIET.>")
		r.Consumer("QUIET", "one", durable("one", `"num_replicas":1`))
		r.Consumer("QUIET", "ephemeral", durableExplicit)
		r.Must(r.App, "CONSUMER.LEADER.STEPDOWN.QUIET.one", nil)
		r.Silent(r.App, elected)
		r.Consumer("QUIET", "three", durable("three", ""))
		if doc := r.Next(elected); doc["consumer"] != "three" {
			t.Errorf("%v", doc)
		}
	})
}

func TestAckAllReleases(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("ACKALL", 3, func(c *api.StreamConfig) { c.Retention = api.InterestRetention })
		r.Consumer("ACKALL", "c", `"durable_name":"c","ack_policy":"all"`)
		r.Publish("ACKALL.x", 100)
		cons, err := r.JS.Consumer(r.Ctx, "ACKALL", "c")
		if err != nil {
			t.Fatal(err)
		}
		batch, err := cons.Fetch(100)
		if err != nil {
			t.Fatal(err)
		}
		var last jetstream.Msg
		for m := range batch.Messages() {
			last = m
		}
		if last == nil {
			t.Fatal(batch.Error())
		}
		if err := last.DoubleAck(r.Ctx); err != nil {
			t.Fatal(err)
		}
		emptyOnAll(r, "ACKALL")
	})
}

func TestCreatedOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("ONCE", 3)
		made := r.Listen(r.App, "CONSUMER.CREATED.ONCE.>")
		elected := r.Listen(r.App, "CONSUMER.LEADER_ELECTED.ONCE.>")
		if a := r.Once(r.App, "CONSUMER.CREATE.ONCE.c", servertest.ConsumerBody("ONCE", "", "c", durable("c", ""))); a.Error != nil {
			t.Fatalf("%s", a.Raw)
		} else if !strings.Contains(string(a.Raw), "_nats.ver") {
			t.Errorf("no version metadata in %s", a.Raw)
		}
		r.Next(made)
		r.Next(elected)
		r.Must(r.App, "CONSUMER.LEADER.STEPDOWN.ONCE.c", nil)
		r.Next(elected)
		r.Silent(r.App, made)
		r.Silent(r.App, elected)
	})
}

func TestCreatedPaused(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("PAUSED", 3)
		paused := r.Listen(r.App, "CONSUMER.PAUSE.PAUSED.>")
		until := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
		r.Consumer("PAUSED", "c", durable("c", fmt.Sprintf(`"pause_until":%q`, until)))
		if doc := r.Next(paused); doc["paused"] != true {
			t.Errorf("%v", doc)
		}
	})
}

// TestLeaderElected: the advisory goes to the stream's account and to the system account.
func TestLeaderElected(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("LEADS", 3)
		info := r.Consumer("LEADS", "c", durable("c", ""))
		own := r.Listen(r.App, "CONSUMER.LEADER_ELECTED.LEADS.c")
		system := r.Listen(r.Sys, "CONSUMER.LEADER_ELECTED.LEADS.c")
		before := info.Cluster.Leader
		r.Must(r.App, "CONSUMER.LEADER.STEPDOWN.LEADS.c", nil)
		elected := func(sub *nats.Subscription) (doc map[string]any) {
			// Skip the advisory of the first election, which may arrive late.
			for doc = r.Next(sub); doc["leader"] == before; {
				doc = r.Next(sub)
			}
			return doc
		}
		doc, sys := elected(own), elected(system)
		now := r.ConsumerInfo("LEADS", "c").Cluster.Leader
		if now == before || doc["leader"] != now || len(doc["replicas"].([]any)) != 3 {
			t.Errorf("from %s to %s: %v", before, now, doc)
		}
		if doc["type"] != "io.nats.jetstream.advisory.v1.consumer_leader_elected" || doc["stream"] != "LEADS" || doc["consumer"] != "c" {
			t.Errorf("%v", doc)
		}
		if _, named := doc["account"]; named || sys["account"] != "APP" {
			t.Errorf("account in its own: %v, in the system account: %v", doc["account"], sys["account"])
		}
		for _, preferred := range []string{"n1", "n2", "n3"} {
			if r.ConsumerInfo("LEADS", "c").Cluster.Leader == preferred {
				r.Refused(r.App, "CONSUMER.LEADER.STEPDOWN.LEADS.c", `{"placement":{"preferred":"`+preferred+`"}}`, 10005)
				continue
			}
			r.Must(r.App, "CONSUMER.LEADER.STEPDOWN.LEADS.c", `{"placement":{"preferred":"`+preferred+`"}}`)
			if now := r.ConsumerInfo("LEADS", "c").Cluster.Leader; now != preferred {
				t.Errorf("%s leads, not %s", now, preferred)
			}
		}
		r.Refused(r.App, "CONSUMER.LEADER.STEPDOWN.LEADS.c", `{"placement":{"preferred":"n9"}}`, 10005)
	})
}

func TestConsumerGroupName(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("GROUPS", 3)
		groupName(r, r.Consumer("GROUPS", "file", durable("file", "")).Cluster.RaftGroup, "C-R3F-")
		groupName(r, r.Consumer("GROUPS", "mem", durable("mem", `"mem_storage":true`)).Cluster.RaftGroup, "C-R3M-")
		if a, b := r.ConsumerInfo("GROUPS", "file"), r.ConsumerInfo("GROUPS", "file"); a.Cluster.RaftGroup != b.Cluster.RaftGroup {
			t.Errorf("the name changes: %s, %s", a.Cluster.RaftGroup, b.Cluster.RaftGroup)
		}
	})
}

// groupName checks that a group name consists of the prefix and 8 more characters.
func groupName(r *servertest.APICluster, name, prefix string) {
	r.T.Helper()
	if !strings.HasPrefix(name, prefix) || len(name) != len(prefix)+8 {
		r.T.Errorf("group %q, want %s and 8 characters", name, prefix)
	}
}

func TestDeleteConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("LEAVES", 3, func(c *api.StreamConfig) { c.Retention = api.InterestRetention })
		r.Consumer("LEAVES", "c", durable("c", ""))
		r.Publish("LEAVES.x", 10)
		deleted := r.Listen(r.App, "CONSUMER.DELETED.LEAVES.c")
		r.Refused(r.App, "CONSUMER.DELETE.NONE.c", nil, 10059)
		r.Refused(r.App, "CONSUMER.DELETE.LEAVES.none", nil, 10014)
		if a := r.Once(r.App, "CONSUMER.DELETE.LEAVES.c", nil); !a.Success {
			t.Errorf("%s", a.Raw)
		}
		r.Next(deleted)
		r.Silent(r.App, deleted)
		emptyOnAll(r, "LEAVES")
		// A consumer is deleted with its stream. Only the stream's leader sends the advisory, so
		// this stream has no other replica that could take over.
		r.Stream("STREAMGONE", 1)
		r.Consumer("STREAMGONE", "c", durable("c", ""))
		deleted = r.Listen(r.App, "CONSUMER.DELETED.STREAMGONE.c")
		r.Once(r.App, "STREAM.DELETE.STREAMGONE", nil)
		r.Next(deleted)
		r.Silent(r.App, deleted)
	})
}

// emptyOnAll waits until no replica of a stream has messages.
func emptyOnAll(r *servertest.APICluster, name string) {
	r.T.Helper()
	for i, s := range r.Servers {
		r.Until(fmt.Sprintf("nothing is left on server %d", i+1), func() bool {
			st := s.Node().Stream(r.Account, name) // nil while a lagging server has not opened it
			return st != nil && st.Store().Reader().State().Msgs == 0
		})
	}
}

func TestOrderOfChecks(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("L", 3)
		r.Stream("LQ", 3, func(c *api.StreamConfig) { c.Retention = api.WorkQueueRetention })
		create := func(stream, action, name, config string, code int) {
			t.Helper()
			r.Refused(r.App, "CONSUMER.CREATE."+stream+"."+name, servertest.ConsumerBody(stream, action, name, config), code)
		}
		create("NONE", "", "c", durable("c", ""), 10059)
		create("L", "", "c", durable("c", `"num_replicas":5`), 10126)
		create("L", "", "c", durable("c", `"deliver_policy":"last_per_subject"`), 10094)
		create("L", "update", "c", durable("c", ""), 10149)
		create("L", "", "c", durable("c", ""), 0)
		create("L", "create", "c", durable("c", `"description":"x"`), 10148)
		create("L", "", "c", durable("c", `"deliver_policy":"new"`), 10012)
		create("LQ", "", "c", `"durable_name":"c","ack_policy":"all"`, 10098)
		create("LQ", "", "c", durable("c", ""), 0)
		create("LQ", "", "d", `"durable_name":"d","rate_limit_bps":5`, 10084)
		create("L", "", "d", `"durable_name":"d","deliver_subject":"x","max_ack_pending":5`, 10082)
		create("L", "", "d", durable("d", `"sample_freq":"x","deliver_policy":"by_start_time","filter_subjects":[""]`), 10139)
		create("L", "", "d", durable("d", `"sample_freq":"x","deliver_policy":"by_start_time"`), 10094)
		create("L", "", "d", durable("d", `"sample_freq":"x","priority_policy":"overflow"`), 10095)
		create("LQ", "", "d", durable("d", ""), 10099)
		create("LQ", "", "d", durable("d", `"filter_subject":"LQ.x"`), 10100)
		// A refused create does not change the existing consumer.
		info := r.ConsumerInfo("L", "c")
		if info.Config.Description != "" || info.Config.DeliverPolicy != api.DeliverAll {
			t.Errorf("%+v", info.Config)
		}
		if info.Config.AckWait != 30*time.Second || info.Config.MaxDeliver != -1 || info.Config.MaxAckPending != 1000 {
			t.Errorf("defaults %+v", info.Config)
		}
		// The account's limit counts when it is the lower one.
		lim := r.As(t, "lim", 1)
		r.Must(lim, "STREAM.CREATE.LL", `{"name":"LL","subjects":["ll"],"num_replicas":1,"retention":"limits","storage":"file","max_bytes":1000}`)
		got := servertest.Codes(r.Together(lim, 6, func(i int) (string, any) {
			name := fmt.Sprint("c", i)
			return "CONSUMER.CREATE.LL." + name, servertest.ConsumerBody("LL", "", name, durable(name, ""))
		}))
		if got[0] != 4 || got[10026] != 2 {
			t.Errorf("%v", got)
		}
		r.Must(lim, "STREAM.DELETE.LL", nil)
	})
}

func TestUpdateRules(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("LU", 3)
		until := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
		r.Consumer("LU", "c", durable("c", `"num_replicas":1`))
		if n := len(servertest.Members(r.Consumer("LU", "c", durable("c", `"num_replicas":3`)).Cluster)); n != 3 {
			t.Errorf("%d members after a scale up", n)
		}
		if n := len(servertest.Members(r.Consumer("LU", "c", durable("c", `"num_replicas":1`)).Cluster)); n != 1 {
			t.Errorf("%d members after a scale down", n)
		}
		r.Consumer("LU", "c", durable("c", fmt.Sprintf(`"pause_until":%q`, until)))
		if r.ConsumerInfo("LU", "c").Paused {
			t.Error("an update has paused the consumer")
		}
	})
}

// TestPushIntoAPI checks that a push consumer is refused if it would deliver to JetStream's API,
// ack or flow control subjects.
func TestPushIntoAPI(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("PAPI", 1)
		for _, deliver := range []string{"$JS.API.STREAM.PURGE.PAPI", "$JS.ACK.PAPI.x", "$JS.FC.PAPI.x"} {
			r.Refused(r.App, "CONSUMER.CREATE.PAPI.c", servertest.ConsumerBody("PAPI", "", "c", fmt.Sprintf(`"deliver_subject":%q`, deliver)), 10112)
		}
	})
}

// TestAckToNobody checks that an ack request gets "no responders" if the consumer does not exist or
// takes no acks.
func TestAckToNobody(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("ACKN", 3)
		r.Consumer("ACKN", "none", `"durable_name":"none","ack_policy":"none"`)
		for _, consumer := range []string{"none", "missing"} {
			if _, err := r.App.Request("$JS.ACK.ACKN."+consumer+".1.1.1.1.0", []byte("+ACK"), basetest.Patience); !errors.Is(err, nats.ErrNoResponders) {
				t.Errorf("ack to consumer %s: %v", consumer, err)
			}
		}
	})
}
