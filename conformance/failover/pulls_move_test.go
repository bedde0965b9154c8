package failover

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestPullsMoveWithConsumer makes a consumer step down while clients of every node wait for
// messages. Their pulls must continue at the next runner, and no client may receive a status that
// ends its pull.
func TestPullsMoveWithConsumer(t *testing.T) {
	t.Run("this release", func(t *testing.T) {
		ctx := trial.Context(t)
		movePulls(ctx, t, trial.StartCluster(ctx, t, 3, ""))
	})
	t.Run("the next runner and clients are on the last release", func(t *testing.T) {
		last := trial.BuildRelease(t, trial.LastRelease)
		ctx := trial.Context(t)
		c := trial.StartSpec(ctx, t, procs.Spec{Bin: last})
		trial.Upgrade(ctx, t, c.Nodes[0])
		movePulls(ctx, t, c)
	})
}

func movePulls(ctx context.Context, t *testing.T, c *procs.Cluster) {
	t.Helper()
	nc, js := trial.Connect(t, c.URLs())
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "M", Subjects: []string{"m.*"}, Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	name := runsOn(ctx, t, js, c.Nodes[0].Name)
	// Each client gets one of the two messages that it waits for before the change.
	came, ended := make(chan string, 100), make(chan string, 100)
	for _, node := range c.Nodes {
		at, _ := trial.Connect(t, node.URL())
		inbox := at.NewInbox()
		_, err := at.Subscribe(inbox, func(m *nats.Msg) {
			switch status := m.Header.Get("Status"); status {
			case "":
				came <- node.Name
			case "100":
			default:
				ended <- fmt.Sprintf("%s: %s %s", node.Name, status, m.Header.Get("Description"))
			}
		})
		if err == nil {
			err = at.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.M."+name, inbox, []byte(`{"batch":2,"expires":100000000000,"idle_heartbeat":1000000000}`))
		}
		if err == nil {
			err = at.Flush()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	info := func() *jetstream.ConsumerInfo {
		if cons, err := js.Consumer(ctx, "M", name); err == nil {
			return cons.CachedInfo()
		}
		return &jetstream.ConsumerInfo{Cluster: &jetstream.ClusterInfo{}}
	}
	await := func(what string, cond func(*jetstream.ConsumerInfo) bool) {
		t.Helper()
		err := procs.Until(ctx, what, func() error {
			if i := info(); !cond(i) {
				return fmt.Errorf("%d pulls wait on %s", i.NumWaiting, i.Cluster.Leader)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	publish := func() {
		t.Helper()
		for range c.Nodes {
			if _, err := js.Publish(ctx, "m."+name, nil); err != nil {
				t.Fatal(err)
			}
		}
		got := map[string]int{}
		for range c.Nodes {
			select {
			case who := <-came:
				got[who]++
			case text := <-ended:
				t.Fatal(text)
			case <-ctx.Done():
				t.Fatalf("got %v: %v", got, ctx.Err())
			}
		}
	}
	await("all pulls wait", func(i *jetstream.ConsumerInfo) bool { return i.NumWaiting == len(c.Nodes) })
	publish()
	if answer := trial.Ask(ctx, nc, "$JS.API.CONSUMER.LEADER.STEPDOWN.M."+name, ""); answer == "" {
		t.Fatal("no answer")
	}
	await("the pulls wait at another runner", func(i *jetstream.ConsumerInfo) bool {
		return i.NumWaiting == len(c.Nodes) && i.Cluster.Leader != c.Nodes[0].Name
	})
	publish()
	await("no pull is left", func(i *jetstream.ConsumerInfo) bool { return i.NumWaiting == 0 })
	select {
	case text := <-ended:
		t.Error(text)
	default:
	}
}

// runsOn creates consumers until one runs on the given node, and returns its name.
func runsOn(ctx context.Context, t *testing.T, js jetstream.JetStream, node string) string {
	t.Helper()
	for i := range 30 {
		name := fmt.Sprint("c", i)
		cons, err := js.CreateConsumer(ctx, "M", jetstream.ConsumerConfig{Durable: name, AckPolicy: jetstream.AckExplicitPolicy, FilterSubject: "m." + name})
		if err != nil {
			t.Fatal(err)
		}
		if cons.CachedInfo().Cluster.Leader == node {
			return name
		}
	}
	t.Fatal("no consumer runs on ", node)
	return ""
}

// TestPullAfterCut pauses a client's node until the runner's node has closed its links. When the
// node resumes, it tells the client that its pull has ended, and the client pulls again into the
// same inbox, as the stock client does. The client must receive only one batch, because it has no
// room for more.
func TestPullAfterCut(t *testing.T) {
	const batch = 5
	ctx, cancel := context.WithTimeout(trial.Context(t), time.Minute)
	defer cancel()
	c := trial.StartCluster(ctx, t, 3, "")
	runs, cut := c.Nodes[0], c.Nodes[1]
	near, js := trial.Connect(t, runs.URL())
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "M", Subjects: []string{"m.*"}, Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	name := runsOn(ctx, t, js, runs.Name)
	nc, _ := trial.Connect(t, cut.URL())
	inbox, came := nc.NewInbox(), make(chan *nats.Msg, 100)
	_, err := nc.ChanSubscribe(inbox, came)
	if err == nil {
		_, err = nc.SubscribeSync("probe")
	}
	pull := func() error {
		return nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.M."+name, inbox, fmt.Appendf(nil, `{"batch":%d,"expires":100000000000}`, batch))
	}
	if err == nil {
		err = pull()
	}
	until := func(what string, cond func(*jetstream.ConsumerInfo) bool) {
		t.Helper()
		if err == nil {
			err = procs.Until(ctx, what, func() error {
				cons, err := js.Consumer(ctx, "M", name)
				if err == nil && !cond(cons.CachedInfo()) {
					err = fmt.Errorf("%+v", cons.CachedInfo())
				}
				return err
			})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	until("the pull waits", func(i *jetstream.ConsumerInfo) bool { return i.NumWaiting == 1 })
	cut.Pause()
	// The node counts as offline after the loss of any link, but the pull ends only with the data
	// link. That link also carries the interest in "probe".
	until("the data link has ended", func(*jetstream.ConsumerInfo) bool {
		_, err := near.Request("probe", nil, 100*time.Millisecond)
		return errors.Is(err, nats.ErrNoResponders)
	})
	cut.Resume()
	select {
	case m := <-came:
		if m.Header.Get("Status") != "408" {
			t.Fatalf("got %v", m.Header)
		}
	case <-ctx.Done():
		t.Fatal("the client is not told")
	}
	err = pull()
	until("the pull waits again", func(i *jetstream.ConsumerInfo) bool { return i.NumWaiting > 0 })
	for range 4 * batch {
		if _, err := js.Publish(ctx, "m."+name, nil); err != nil {
			t.Fatal(err)
		}
	}
	until("nothing waits", func(i *jetstream.ConsumerInfo) bool { return i.NumWaiting == 0 })
	until("all that was asked for is delivered", func(i *jetstream.ConsumerInfo) bool { return i.NumAckPending >= batch })
	cons, err := js.Consumer(ctx, "M", name)
	if err != nil {
		t.Fatal(err)
	}
	if n := cons.CachedInfo().NumAckPending; n != batch {
		t.Errorf("the client got %d messages, want %d", n, batch)
	}
}
