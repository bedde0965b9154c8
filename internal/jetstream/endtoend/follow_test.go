package endtoend

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream"
	"weir/internal/jetstream/replica"
	"weir/internal/server/servertest"
)

// followed is a cluster whose stream S is led by n1.
type followed struct {
	*servertest.APICluster
	t *testing.T

	mu   sync.Mutex
	came map[string][]time.Time // when the messages of each consumer came
}

func withFollowed(t *testing.T, test func(*testing.T, *followed)) {
	virtualtest.Run(t, func(t *testing.T) {
		f := &followed{APICluster: servertest.StartAPICluster(t, 3), t: t, came: map[string][]time.Time{}}
		stepDown(f.APICluster, "STREAM", "S", f.Stream("S", 3).Cluster.Leader, "n1")
		test(t, f)
	})
}

// add creates a durable consumer on a server without a move by hand. Idle consumers fill the
// servers that would get it otherwise.
func (f *followed) add(name, server, config string) {
	for i := range 10 {
		at := f.Consumer("S", name, fmt.Sprintf(`"durable_name":%q,"ack_policy":"explicit"%s`, name, config)).Cluster.Leader
		if at == server {
			return
		}
		f.Must(f.App, "CONSUMER.DELETE.S."+name, nil)
		idle := fmt.Sprint(name, "-idle", i)
		f.Must(f.At(f.t, f.Server(at)), "CONSUMER.CREATE.S."+idle, servertest.ConsumerBody("S", "", idle, `"inactive_threshold":3600000000000`))
	}
	f.t.Fatalf("%s does not get %s", server, name)
}

// work starts a worker that pulls only once, so that a lost pull ends its messages. A consumer
// named "push…" delivers to its name, and one named "group…" also has it as its group. The workers
// of "confirmed…" ask for confirmations of their acks.
func (f *followed) work(nc *nats.Conn, name string) {
	subj, group, confirm, pull := nats.NewInbox(), "", "", "100000"
	switch {
	case name == "prioritized":
		pull = `{"batch":100000,"group":"g"}`
	case strings.HasPrefix(name, "push"):
		subj = name
	case strings.HasPrefix(name, "group"):
		subj, group = name, name
	case strings.HasPrefix(name, "confirmed"):
		confirm = "confirmations"
	}
	_, err := nc.QueueSubscribe(subj, group, func(m *nats.Msg) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.came[name] = append(f.came[name], time.Now())
		if meta, err := m.Metadata(); err != nil || int(meta.Sequence.Stream) != len(f.came[name]) {
			f.t.Errorf("%s: delivery %d is %s %v", name, len(f.came[name]), m.Reply, m.Header)
		}
		nc.PublishMsg(&nats.Msg{Subject: m.Reply, Reply: confirm})
	})
	if err == nil && subj != name {
		err = nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S."+name, subj, []byte(pull))
	}
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *followed) publishFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(700 * time.Millisecond) {
		f.Publish("S.x", 1)
	}
}

// want checks that consumers run on a server, and have delivered all messages.
func (f *followed) want(server string, names ...string) {
	f.t.Helper()
	for _, name := range names {
		if i := f.ConsumerInfo("S", name); i.Cluster.Leader != server || i.NumPending > 0 {
			f.t.Errorf("%s runs on %s with %d messages left, want %s", name, i.Cluster.Leader, i.NumPending, server)
		}
	}
}

func (f *followed) wantMoves(why replica.MoveReason, want int64) {
	f.t.Helper()
	var sum int64
	for _, s := range f.Servers {
		sum += s.Node().Measures().Moves[why].Load()
	}
	if sum != want {
		f.t.Errorf("%d moves for the reason %s, want %d", sum, replica.MoveReasons[why], want)
	}
}

// Consumers move to their workers, and the balancer leaves them there after a restart.
func TestConsumersFollowTheirWorkers(t *testing.T) {
	withFollowed(t, func(t *testing.T, f *followed) {
		time.Sleep(12 * time.Second) // until the balancer has run
		f.add("pull", "n1", "")
		f.add("home", "n2", "")
		f.add("keys", "n3", `,"metadata":{"weir.order_by":"subject:2"}`)
		f.add("push", "n1", `,"deliver_subject":"push"`)
		f.add("group", "n3", `,"deliver_subject":"group","deliver_group":"group"`)
		all := []string{"pull", "home", "keys", "push", "group", "group"}
		for _, name := range all {
			f.work(f.At(t, 1), name)
		}
		f.publishFor(30 * time.Second)
		f.want("n2", all...)
		f.publishFor(15 * time.Second)
		f.Stop(2)
		f.add("idle1", "n1", "")
		f.add("idle2", "n1", "")
		f.Start(2)
		f.publishFor(15 * time.Second)
		f.want("n2", all...)
		f.wantMoves(replica.MoveWorkers, 4)
		f.wantMoves(replica.MoveBalance, 1) // an idle one
	})
}

func TestJobThatWasPutOffIsCancelledAfterFollowing(t *testing.T) {
	withFollowed(t, func(t *testing.T, f *followed) {
		time.Sleep(12 * time.Second)
		f.add("pull", "n1", "")
		f.Publish("S.x", 1)
		job, err := f.App.Request("$JS.API.CONSUMER.MSG.NEXT.S.pull", nil, time.Second)
		if err != nil || job.NakWithDelay(time.Hour) != nil {
			t.Fatal(err)
		}
		f.came["pull"] = []time.Time{time.Now()}
		f.work(f.At(t, 1), "pull")
		f.publishFor(30 * time.Second)
		f.want("n2", "pull")
		f.Must(f.App, "STREAM.MSG.DELETE.S", `{"no_erase":true,"cancel":{"consumer":"pull","seq":1}}`)
	})
}

func TestConsumersThatDoNotFollow(t *testing.T) {
	withFollowed(t, func(t *testing.T, f *followed) {
		time.Sleep(12 * time.Second)
		f.add("hand", "n2", "")
		stepDown(f.APICluster, "CONSUMER", "S.hand", "n2", "n3")
		f.add("spread", "n1", "")
		f.add("group", "n1", `,"deliver_subject":"group","deliver_group":"group"`)
		f.add("confirmed", "n1", "")
		f.add("slow", "n3", `,"metadata":{"weir.rate":"2/s"}`)
		f.add("limited", "n1", `,"max_deliver":3`)
		f.add("keys", "n1", `,"metadata":{"weir.order_by":"subject:2"}`)
		f.add("prioritized", "n1", `,"priority_policy":"prioritized","priority_groups":["g"]`)
		for _, name := range []string{"hand", "spread", "group", "confirmed", "slow", "limited", "keys", "prioritized"} {
			f.work(f.At(t, 1), name)
		}
		f.work(f.At(t, 2), "spread")
		f.work(f.At(t, 2), "group")
		f.publishFor(30 * time.Second)
		f.want("n1", "spread", "group", "confirmed", "limited", "keys", "prioritized")
		f.want("n3", "hand", "slow")
	})
}

func TestServersThatDrawNoConsumer(t *testing.T) {
	restart := func(f *followed) {
		f.Stop(1)
		f.Start(1)
		f.Ready(1)
	}
	for name, connect := range map[string]func(*testing.T, *followed) *nats.Conn{
		"far": func(t *testing.T, f *followed) *nats.Conn {
			apart(t, 80*time.Millisecond, "n2", "n1", "n3")
			time.Sleep(measured)
			return f.At(t, 1)
		},
		"hub": func(t *testing.T, f *followed) *nats.Conn {
			at := virtualtest.FreeAddresses(t, 1)[0]
			f.Configs[1] += fmt.Sprintf("\nleafnodes { listen: %q }\ndefault_js_domain { %s: '' }", at, f.Account)
			restart(f)
			leaf := servertest.Start(t, fmt.Sprintf(`accounts { A { users: [ { user: a, password: pw } ] } }, default_js_domain { A: "" }
				leafnodes { remotes: [ { account: A, url: "nats://%s:pw@%s" } ] }`, f.App.Opts.User, at))
			return servertest.Connect(t, leaf, "a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFollowed(t, func(t *testing.T, f *followed) {
				nc := connect(t, f)
				time.Sleep(time.Second)
				f.add("pull", "n1", "")
				f.add("push", "n3", `,"deliver_subject":"push"`)
				f.work(nc, "pull")
				f.work(nc, "push")
				f.publishFor(30 * time.Second)
				f.want("n1", "pull")
				f.want("n3", "push")
			})
		})
	}
}

func TestFollowingIsSwitchedOffAndOn(t *testing.T) {
	withFollowed(t, func(t *testing.T, f *followed) {
		f.Stop(2)
		f.Configs[2] = strings.Replace(f.Configs[2], "jetstream {", "jetstream { follow_workers: false,", 1)
		f.Start(2)
		f.Ready(2)
		f.add("pull", "n3", "")
		f.work(f.At(t, 1), "pull")
		f.publishFor(30 * time.Second)
		f.want("n3", "pull")
		f.Servers[2].Node().Update(func(c *jetstream.Config) { c.FollowWorkers = true })
		f.publishFor(7 * time.Second)
		f.want("n2", "pull")
	})
}

func TestFollowingKeepsTheRate(t *testing.T) {
	withFollowed(t, func(t *testing.T, f *followed) {
		f.add("pull", "n1", `,"metadata":{"weir.rate":"10/s"}`)
		f.Publish("S.x", 220)
		f.work(f.At(t, 1), "pull")
		time.Sleep(25 * time.Second)
		f.want("n2", "pull")
		f.mu.Lock()
		defer f.mu.Unlock()
		for i, at := range f.came["pull"][1:] {
			if gap := at.Sub(f.came["pull"][i]); gap < 95*time.Millisecond || gap > 250*time.Millisecond {
				t.Errorf("message %d came %v after the one before", i+2, gap)
			}
		}
	})
}

// The messages of a new runner would overtake those that are still on their way from the old one.
func TestFollowingWaitsForDeliveriesUnderWay(t *testing.T) {
	withFollowed(t, func(t *testing.T, f *followed) {
		f.add("pull", "n3", "")
		f.work(f.At(t, 1), "pull")
		f.publishFor(18 * time.Second)
		virtualtest.Network(t).SetLag("n3", "n2", 900*time.Millisecond)
		f.publishFor(12 * time.Second)
		f.want("n3", "pull")
	})
}

func TestMovesBackAndForthEnd(t *testing.T) {
	withFollowed(t, func(t *testing.T, f *followed) {
		f.add("pull", "n1", "")
		for _, server := range []int{1, 0, 1} {
			nc := f.At(t, server)
			f.work(nc, "pull")
			f.publishFor(30 * time.Second)
			nc.Close()
			time.Sleep(100 * time.Millisecond) // until all servers know of that
		}
		f.want("n1", "pull")
		f.wantMoves(replica.MoveWorkers, 2)
	})
}
