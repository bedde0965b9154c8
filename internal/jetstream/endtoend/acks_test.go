package endtoend

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

const ackV2 = "feature_flags { js_ack_fc_v2: true }\n"

// scoped checks that a subject starts with kind ($JS.ACK. or $JS.FC.), the domain and the account.
func scoped(t *testing.T, subject, kind, domain, account string) {
	t.Helper()
	if want := kind + domain + "." + base.ShortName(account) + ".S."; !strings.HasPrefix(subject, want) {
		t.Errorf("subject %s does not begin with %s", subject, want)
	}
}

// TestAcksOfVersion2 checks that version 2 ack subjects name the domain and the account. The server
// accepts acks in both forms, but not acks that name another domain or account.
func TestAcksOfVersion2(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, ackV2+`listen: "127.0.0.1:-1", jetstream { domain: hub }
		accounts { A { users: [ { user: a, password: pw } ], jetstream: enabled } }`)
		nc := servertest.Connect(t, s, "a")
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
			t.Fatal(err)
		}
		c, err := js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "C", AckPolicy: jetstream.AckExplicitPolicy})
		if err != nil {
			t.Fatal(err)
		}
		for range 4 {
			if _, err := js.Publish(ctx, "s", nil); err != nil {
				t.Fatal(err)
			}
		}
		next := func() jetstream.Msg {
			t.Helper()
			m, err := c.Next(jetstream.FetchMaxWait(basetest.Patience))
			if err != nil {
				t.Fatal(err)
			}
			return m
		}
		m := next()
		hash := base.ShortName("A")
		scoped(t, m.Reply(), "$JS.ACK.", "hub", "A")
		if meta, err := m.Metadata(); err != nil || meta.Domain != "hub" || meta.Stream != "S" || meta.Sequence.Stream != 1 || meta.NumPending != 3 {
			t.Errorf("metadata %+v, %v", meta, err)
		}
		if err := m.DoubleAck(ctx); err != nil {
			t.Error(err)
		}
		for _, foreign := range []string{"$JS.ACK._." + hash, "$JS.ACK.hub." + base.ShortName("B")} {
			subject := strings.Replace(next().Reply(), "$JS.ACK.hub."+hash, foreign, 1)
			if _, err := nc.Request(subject, []byte("+ACK"), basetest.Patience); err != nats.ErrNoResponders {
				t.Errorf("ack to %s: %v", subject, err)
			}
		}
		if info, err := c.Info(ctx); err != nil || info.NumAckPending != 2 {
			t.Fatalf("%+v, %v", info, err)
		}
		older := strings.Replace(next().Reply(), "hub."+hash+".", "", 1)
		if _, err := nc.Request(older, []byte("+ACK"), basetest.Patience); err != nil {
			t.Errorf("ack to %s: %v", older, err)
		}
		if info, err := c.Info(ctx); err != nil || info.NumAckPending != 2 || info.AckFloor.Stream != 1 {
			t.Errorf("%+v, %v", info, err)
		}
	})
}

// TestVersion2AcrossNodes checks that clients of every node can pull, ack and answer flow control,
// whichever node runs the consumer.
func TestVersion2AcrossNodes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartClusterWith(t, 3, ackV2)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		_, js := c.Connect(0)
		const size, n = 32 << 10, 60
		for _, replicas := range []int{1, 3} {
			if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: replicas}); err != nil {
				t.Fatal(err)
			}
			for range n {
				if _, err := js.Publish(ctx, "s", make([]byte, size)); err != nil {
					t.Fatal(err)
				}
			}
			for i := range 3 {
				nc, js := c.Connect(i)
				pullAndAck(ctx, t, js, fmt.Sprint("C", i))
				pushWithFlowControl(t, nc, "_", "$G", n, nil)
				readInOrder(ctx, t, js, n)
			}
			if err := js.DeleteStream(ctx, "S"); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// pullAndAck creates a consumer, pulls one message, acks it and waits for the confirmation.
func pullAndAck(ctx context.Context, t *testing.T, js jetstream.JetStream, name string) {
	t.Helper()
	c, err := js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: name, AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		t.Fatal(err)
	}
	m, err := c.Next(jetstream.FetchMaxWait(basetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
	scoped(t, m.Reply(), "$JS.ACK.", "_", "$G")
	if err := m.DoubleAck(ctx); err != nil {
		t.Error(err)
	}
	if info, err := c.Info(ctx); err != nil || info.AckFloor.Stream != 1 || info.NumAckPending != 0 {
		t.Errorf("%+v, %v", info, err)
	}
}

// pushWithFlowControl receives n messages from a new push consumer. The consumer sends all of them
// only if the answers to its flow control requests arrive.
func pushWithFlowControl(t *testing.T, nc *nats.Conn, domain, account string, n int, opts []nats.JSOpt) {
	t.Helper()
	js, err := nc.JetStream(append(opts, nats.MaxWait(basetest.Patience))...)
	if err != nil {
		t.Fatal(err)
	}
	sub, err := nc.SubscribeSync("deliver." + nats.NewInbox())
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Unsubscribe()
	info, err := js.AddConsumer("S", &nats.ConsumerConfig{
		DeliverSubject: sub.Subject, AckPolicy: nats.AckNonePolicy, FlowControl: true, Heartbeat: 5 * time.Second,
	})
	if err != nil {
		t.Fatal(err)
	}
	asked := 0
	for got := 0; got < n; {
		m, err := sub.NextMsg(basetest.Patience)
		switch {
		case err != nil:
			t.Fatalf("after %d messages: %v", got, err)
		case m.Header.Get("Status") == "":
			scoped(t, m.Reply, "$JS.ACK.", domain, account)
			got++
		case m.Reply != "":
			scoped(t, m.Reply, "$JS.FC.", domain, account)
			asked++
			if err := m.Respond(nil); err != nil {
				t.Fatal(err)
			}
		case m.Header.Get("Nats-Consumer-Stalled") != "":
			t.Fatalf("stalled after %d messages: %v", got, m.Header)
		}
	}
	if asked == 0 {
		t.Error("flow control was never asked for")
	}
	if err := js.DeleteConsumer("S", info.Name); err != nil {
		t.Error(err)
	}
}

func readInOrder(ctx context.Context, t *testing.T, js jetstream.JetStream, n int) {
	t.Helper()
	c, err := js.OrderedConsumer(ctx, "S", jetstream.OrderedConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	batch, err := c.Fetch(n, jetstream.FetchMaxWait(basetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
	seq := uint64(0)
	for m := range batch.Messages() {
		seq++
		if meta, err := m.Metadata(); err != nil || meta.Sequence.Stream != seq {
			t.Fatalf("%+v, %v", meta, err)
		}
	}
	if seq != uint64(n) || batch.Error() != nil {
		t.Errorf("%d messages of %d, %v", seq, n, batch.Error())
	}
}

// TestVersion2AcrossAccounts gives an account a stream with the same name as a stream that it
// imports. The account can ack messages of both streams, but of no other stream.
func TestVersion2AcrossAccounts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		accounts := strings.Replace(servertest.ImportAccounts, `{ service: { account: A, subject: "orders.*" } }`,
			`{ service: { account: A, subject: "orders.*" } }, { service: { account: A, subject: "$JS.FC.>" } }`, 1)
		c := servertest.StartClusterWith(t, 3, ackV2+accounts)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		client := func(js jetstream.JetStream, err error) jetstream.JetStream {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			return js
		}
		owner := client(jetstream.New(c.ConnectAs(0, "a"), jetstream.WithDefaultTimeout(basetest.Patience)))
		nc := c.ConnectAs(1, "b")
		own := client(jetstream.New(nc, jetstream.WithDefaultTimeout(basetest.Patience)))
		imported := client(jetstream.NewWithAPIPrefix(nc, "fromA", jetstream.WithDefaultTimeout(basetest.Patience)))
		for js, subject := range map[jetstream.JetStream]string{owner: "orders.*", own: "own"} {
			if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{subject}, Replicas: 3}); err != nil {
				t.Fatal(err)
			}
			if _, err := js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "C", AckPolicy: jetstream.AckExplicitPolicy}); err != nil {
				t.Fatal(err)
			}
			for range 60 {
				if _, err := js.Publish(ctx, strings.Replace(subject, "*", "1", 1), bytes.Repeat([]byte("x"), 32<<10)); err != nil {
					t.Fatal(err)
				}
			}
		}
		floors := func(what string, a, b uint64) {
			t.Helper()
			for js, want := range map[jetstream.JetStream]uint64{owner: a, own: b} {
				con, err := js.Consumer(ctx, "S", "C")
				if err != nil {
					t.Fatal(err)
				}
				if info, err := con.Info(ctx); err != nil || info.AckFloor.Stream != want {
					t.Errorf("%s: %+v, %v", what, info.AckFloor, err)
				}
			}
		}
		ackOne := func(js jetstream.JetStream, account string) {
			t.Helper()
			con, err := js.Consumer(ctx, "S", "C")
			if err != nil {
				t.Fatal(err)
			}
			m, err := con.Next(jetstream.FetchMaxWait(basetest.Patience))
			if err != nil {
				t.Fatal(err)
			}
			scoped(t, m.Reply(), "$JS.ACK.", "_", account)
			if err := m.DoubleAck(ctx); err != nil {
				t.Error(err)
			}
		}
		ackOne(own, "B")
		floors("own", 0, 1)
		ackOne(imported, "A")
		floors("imported", 1, 1)
		pushWithFlowControl(t, nc, "_", "A", 60, []nats.JSOpt{nats.APIPrefix("fromA")})
	})
}

// TestFeatureFlagsAreShown checks that the feature flags appear in varz and in the server
// information of system responses.
func TestFeatureFlagsAreShown(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const want = `map[js_ack_fc_v2:true js_api_reply_v2:false js_raft_delete_range:true js_snapshot_sources:false]`
		s := servertest.Start(t, ackV2+servertest.MonitoredConfig)
		sys := servertest.Connect(t, s, "sys")
		for _, request := range []string{"SERVER.PING.VARZ", "SERVER.PING.STATSZ", "USER.INFO"} {
			if got := servertest.Ask(t, sys, "$SYS.REQ."+request, "", "server", "feature_flags"); got != want {
				t.Errorf("%s by %s", request, got)
			}
		}
		if got := servertest.Ask(t, sys, "$SYS.REQ.SERVER.PING.VARZ", "", "data", "feature_flags"); got != want {
			t.Error("varz:", got)
		}
	})
}

// TestNodesOfBothVersions mixes nodes with both forms of ack subjects. The node that runs a
// consumer chooses the form, and clients of every other node can ack.
func TestNodesOfBothVersions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartClusterWith(t, 3, "")
		c.Stop(0)
		c.Configs[0] += ackV2
		c.Start(0)
		c.Ready(0)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		_, js := c.Connect(1)
		forms := map[bool]int{}
		for i := range 12 {
			name := fmt.Sprint("S", i)
			if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: 1, Subjects: []string{name}}); err != nil {
				t.Fatal(err)
			}
			servertest.Publish(ctx, t, js, name)
			con, err := js.CreateConsumer(ctx, name, jetstream.ConsumerConfig{Durable: "C", AckPolicy: jetstream.AckExplicitPolicy})
			if err != nil {
				t.Fatal(err)
			}
			m, err := con.Next(jetstream.FetchMaxWait(basetest.Patience))
			if err != nil {
				t.Fatal(err)
			}
			if err := m.DoubleAck(ctx); err != nil {
				t.Error(err)
			}
			forms[strings.HasPrefix(m.Reply(), "$JS.ACK._.")]++
		}
		if forms[true] == 0 || forms[false] == 0 {
			t.Errorf("consumers by whether the form is the second: %v", forms)
		}
	})
}
