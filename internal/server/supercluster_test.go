package server_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

func TestStreamsArePlacedByCluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startJetStreamClusters(t, 3, 1)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		for _, x := range []struct {
			client, named string
			replicas      int
			want          string
		}{
			{client: "CA", want: "CA", replicas: 1},
			{client: "CB", want: "CB", replicas: 1},
			{client: "CB", want: "CA", replicas: 3}, // CB is too small
			{client: "CA", named: "CB", want: "CB", replicas: 1},
			{client: "CB", named: "CA", want: "CA", replicas: 3},
			{client: "CA", named: "CB", want: "10005", replicas: 3},
		} {
			js := c.client(x.client, 0)
			cfg := jetstream.StreamConfig{Name: strings.ReplaceAll(fmt.Sprintf("%s_%s_%d", x.client, x.named, x.replicas), "__", "_"), Replicas: x.replicas}
			if x.named != "" {
				cfg.Placement = &jetstream.Placement{Cluster: x.named}
			}
			got := ""
			if s, err := js.CreateStream(ctx, cfg); err != nil {
				got = err.Error()
			} else {
				got = s.CachedInfo().Cluster.Name
			}
			if !strings.Contains(got, x.want) {
				t.Errorf("%+v: %s", x, got)
			}
		}
	})
}

// TestStreamIsUsedFromAnotherCluster lets clients of one cluster use every feature of a stream in
// another cluster.
func TestStreamIsUsedFromAnotherCluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := planJetStreamClusters(t, "", 1, 2, 1)
		c.Configs[c.first["CC"]] = regexp.MustCompile(`(?m)^\s*jetstream .*$`).ReplaceAllString(c.Configs[c.first["CC"]], "")
		c.StartAll()
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		js := c.client("CB", 1)
		s, err := js.CreateStream(ctx, jetstream.StreamConfig{
			Name: "S", Subjects: []string{"s.>"}, Placement: &jetstream.Placement{Cluster: "CA"}, AllowDirect: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		const messages = 100
		for i := range messages {
			servertest.Publish(ctx, t, js, fmt.Sprintf("s.%d", i))
		}
		virtualtest.Step(t, "pull", func() {
			cons, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "pull", AckPolicy: jetstream.AckExplicitPolicy})
			if err != nil {
				t.Fatal(err)
			}
			batch, err := cons.Fetch(messages, jetstream.FetchMaxWait(basetest.Patience))
			if err != nil {
				t.Fatal(err)
			}
			got := 0
			for m := range batch.Messages() {
				if err := confirmedAck(ctx, m); err != nil {
					t.Fatal(err)
				}
				got++
			}
			if got != messages {
				t.Errorf("%d messages: %v", got, batch.Error())
			}
			if info, err := cons.Info(ctx); err != nil || info.NumAckPending != 0 || info.AckFloor.Stream != messages {
				t.Errorf("after all acks: %+v, %v", info, err)
			}
		})
		virtualtest.Step(t, "ordered", func() {
			cons, err := s.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
			if err != nil {
				t.Fatal(err)
			}
			it, err := cons.Messages()
			if err != nil {
				t.Fatal(err)
			}
			defer it.Stop()
			for i := range messages {
				m, err := it.Next()
				if err != nil {
					t.Fatal(err)
				}
				if want := fmt.Sprintf("s.%d", i); m.Subject() != want {
					t.Fatalf("%s came for %s", m.Subject(), want)
				}
			}
		})
		virtualtest.Step(t, "direct get", func() {
			if m, err := s.GetLastMsgForSubject(ctx, "s.7"); err != nil || m.Sequence != 8 {
				t.Errorf("%+v, %v", m, err)
			}
		})
		virtualtest.Step(t, "key-value", func() {
			kv, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", Placement: &jetstream.Placement{Cluster: "CA"}})
			if err != nil {
				t.Fatal(err)
			}
			w, err := kv.WatchAll(ctx)
			if err != nil {
				t.Fatal(err)
			}
			defer w.Stop()
			if e := <-w.Updates(); e != nil {
				t.Fatalf("an empty bucket has %s", e.Key())
			}
			if _, err := kv.PutString(ctx, "k", "v"); err != nil {
				t.Fatal(err)
			}
			if e := <-w.Updates(); e == nil || e.Key() != "k" {
				t.Fatalf("watched %v", e)
			}
			if e, err := kv.Get(ctx, "k"); err != nil || string(e.Value()) != "v" {
				t.Errorf("%v, %v", e, err)
			}
		})
		virtualtest.Step(t, "from a cluster without JetStream", func() {
			js := c.client("CC", 0)
			if _, err := js.Publish(ctx, "s.far", nil); err != nil {
				t.Fatal(err)
			}
			cons, err := js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{FilterSubject: "s.far", AckPolicy: jetstream.AckExplicitPolicy})
			if err != nil {
				t.Fatal(err)
			}
			m, err := cons.Next(jetstream.FetchMaxWait(basetest.Patience))
			if err != nil {
				t.Fatal(err)
			}
			if err := confirmedAck(ctx, m); err != nil {
				t.Error(err)
			}
		})
		virtualtest.Step(t, "listed", func() {
			for _, cluster := range []string{"CA", "CB", "CC"} {
				names := c.client(cluster, 0).StreamNames(ctx)
				var got []string
				for name := range names.Name() {
					got = append(got, name)
				}
				if !slices.Equal(got, []string{"KV_B", "S"}) {
					t.Errorf("streams as %s sees them: %v, %v", cluster, got, names.Err())
				}
			}
		})
	})
}

// TestAlternatesAreNearestFirst checks that stream info lists the alternate in the client's own
// cluster first.
func TestAlternatesAreNearestFirst(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startJetStreamClusters(t, 1, 1)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		a, b := c.client("CA", 0), c.client("CB", 0)
		if _, err := a.CreateStream(ctx, jetstream.StreamConfig{Name: "S"}); err != nil {
			t.Fatal(err)
		}
		if _, err := b.CreateStream(ctx, jetstream.StreamConfig{Name: "M", Mirror: &jetstream.StreamSource{Name: "S"}}); err != nil {
			t.Fatal(err)
		}
		for js, want := range map[jetstream.JetStream]string{a: "S CA, M CB", b: "M CB, S CA"} {
			// The server of S may learn of M later than the client that created M.
			basetest.Until(t, "alternates "+want, func() bool {
				m, err := js.Conn().Request("$JS.API.STREAM.INFO.S", nil, basetest.Patience)
				if err != nil {
					t.Fatal(err)
				}
				var info api.StreamInfoResponse
				if err := json.Unmarshal(m.Data, &info); err != nil {
					t.Fatal(err)
				}
				var got []string
				for _, x := range info.Alternates {
					got = append(got, x.Name+" "+x.Cluster)
				}
				return strings.Join(got, ", ") == want
			})
		}
	})
}

// TestMirrorCatchesUpAfterTheLinkWasCut publishes while the clusters are disconnected from each
// other.
func TestMirrorCatchesUpAfterTheLinkWasCut(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startJetStreamClusters(t, 1, 1)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		a, b := c.client("CA", 0), c.client("CB", 0)
		if _, err := a.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
			t.Fatal(err)
		}
		mirror, err := b.CreateStream(ctx, jetstream.StreamConfig{Name: "M", Mirror: &jetstream.StreamSource{Name: "S"}})
		if err != nil {
			t.Fatal(err)
		}
		sourced, err := b.CreateStream(ctx, jetstream.StreamConfig{Name: "X", Sources: []*jetstream.StreamSource{{Name: "S"}}})
		if err != nil {
			t.Fatal(err)
		}
		published := 0
		more := func() {
			for range 50 {
				published++
				if _, err := a.Publish(ctx, "s", fmt.Append(nil, published)); err != nil {
					t.Fatal(err)
				}
			}
		}
		caughtUp := func() bool {
			for _, s := range []jetstream.Stream{mirror, sourced} {
				info, err := s.Info(ctx)
				if err != nil || info.State.Msgs != uint64(published) {
					return false
				}
			}
			return true
		}
		more()
		basetest.Until(t, "copies of the first messages", caughtUp)
		c.setApart(true)
		more()
		c.setApart(false)
		more()
		basetest.Until(t, "copies of all messages", caughtUp)
		for _, s := range []jetstream.Stream{mirror, sourced} {
			for seq := 1; seq <= published; seq++ {
				var m *jetstream.RawStreamMsg
				basetest.Until(t, "an answer, also while the leader changes", func() bool {
					var err error
					m, err = s.GetMsg(ctx, uint64(seq))
					return err == nil
				})
				if string(m.Data) != fmt.Sprint(seq) {
					t.Fatalf("message %d of %s: %s", seq, s.CachedInfo().Config.Name, m.Data)
				}
			}
		}
	})
}

// TestPushStopsWhenTheFarSubscriberLeaves checks that a push consumer notices when its subscriber
// in another cluster leaves.
func TestPushStopsWhenTheFarSubscriberLeaves(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startJetStreamClusters(t, 1, 1)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		a, b := c.client("CA", 0), c.client("CB", 0)
		if _, err := a.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
			t.Fatal(err)
		}
		sub, err := b.Conn().SubscribeSync("deliver")
		if err != nil {
			t.Fatal(err)
		}
		config := jetstream.ConsumerConfig{Name: "C", DeliverSubject: "deliver", AckPolicy: jetstream.AckNonePolicy, InactiveThreshold: time.Hour}
		cons, err := b.CreatePushConsumer(ctx, "S", config)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := a.Publish(ctx, "s", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := sub.NextMsg(basetest.Patience); err != nil {
			t.Fatal(err)
		}
		if info, err := cons.Info(ctx); err != nil || !info.PushBound {
			t.Errorf("with a subscriber: %+v, %v", info, err)
		}
		config.InactiveThreshold = 500 * time.Millisecond
		if _, err := b.UpdatePushConsumer(ctx, "S", config); err != nil {
			t.Fatal(err)
		}
		if err := sub.Unsubscribe(); err != nil {
			t.Fatal(err)
		}
		basetest.Until(t, "the end of a consumer that nobody listens to", func() bool {
			_, err := a.Consumer(ctx, "S", "C")
			return errors.Is(err, jetstream.ErrConsumerNotFound)
		})
	})
}

// TestStreamMovesToAnotherClusterUnderLoad publishes from both clusters while a stream moves to the
// other cluster. A move back is cancelled halfway.
func TestStreamMovesToAnotherClusterUnderLoad(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startJetStreamClusters(t, 3, 3)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		a, b := c.client("CA", 0), c.client("CB", 1)
		cfg := jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3, Placement: &jetstream.Placement{Cluster: "CA"}}
		s, err := a.CreateStream(ctx, cfg)
		if err != nil {
			t.Fatal(err)
		}
		cons, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "C", AckPolicy: jetstream.AckExplicitPolicy})
		if err != nil {
			t.Fatal(err)
		}
		var publishers sync.WaitGroup
		quit := make(chan struct{})
		acked := make([]map[string]bool, 2)
		for i, js := range []jetstream.JetStream{a, b} {
			acked[i] = make(map[string]bool)
			publishers.Go(func() {
				pace := time.NewTicker(time.Millisecond) // few messages, as all are read at the end
				defer pace.Stop()
				for n := 0; ; n++ {
					select {
					case <-quit:
						return
					case <-pace.C:
					}
					// Each attempt has a unique payload and no message id, so that a message that
					// is stored twice can be detected.
					text := fmt.Sprintf("%d %d", i, n)
					short, cancel := context.WithTimeout(ctx, 2*time.Second)
					_, err := js.PublishMsg(short, &nats.Msg{Subject: "s", Data: []byte(text)}, jetstream.WithRetryAttempts(0))
					cancel()
					if err == nil {
						acked[i][text] = true
					}
				}
			})
		}
		confirmed := 0
		consume := func(n int) {
			batch, err := cons.Fetch(n, jetstream.FetchMaxWait(basetest.Patience))
			if err != nil {
				t.Fatal(err)
			}
			for m := range batch.Messages() {
				if err := confirmedAck(ctx, m); err != nil {
					t.Fatal(err)
				}
				if meta, err := m.Metadata(); err != nil || meta.Sequence.Stream != uint64(confirmed+1) {
					t.Fatalf("message %+v came for %d: %v", meta, confirmed+1, err)
				}
				confirmed++
			}
		}
		consume(20)
		moved := func(to string) func() bool {
			return func() bool {
				info, err := s.Info(ctx)
				return err == nil && info.Cluster.Name == to && len(info.Cluster.Replicas) == 2 && strings.HasPrefix(info.Cluster.Leader, strings.ToLower(to[1:]))
			}
		}
		move := func(js jetstream.JetStream, to string) {
			t.Helper()
			cfg.Placement = &jetstream.Placement{Cluster: to}
			basetest.Until(t, "the beginning of a move to "+to, func() bool {
				_, err := js.UpdateStream(ctx, cfg)
				var refused *jetstream.APIError
				if errors.As(err, &refused) { // not even because the last move is just ending
					t.Fatalf("move to %s: %v", to, err)
				}
				return err == nil
			})
		}
		move(a, "CB")
		basetest.Until(t, "the stream in the other cluster", moved("CB"))
		consume(20)
		move(b, "CA")
		end := "CB"
		m, err := b.Conn().Request("$JS.API.STREAM.CANCEL_MOVE.S", nil, basetest.Patience)
		switch {
		case err != nil:
			t.Fatal(err)
		case strings.Contains(string(m.Data), "reconfiguration not in progress"): // already over
			end = "CA"
		case strings.Contains(string(m.Data), "error"):
			t.Errorf("cancel the way back: %s", m.Data)
		}
		basetest.Until(t, "the stream in "+end, moved(end))
		consume(20)
		close(quit)
		publishers.Wait()

		info, err := s.Info(ctx)
		if err != nil {
			t.Fatal(err)
		}
		stored := make(map[string]int)
		for seq := info.State.FirstSeq; seq <= info.State.LastSeq; seq++ {
			m, err := s.GetMsg(ctx, seq)
			if err != nil {
				t.Fatalf("message %d: %v", seq, err)
			}
			stored[string(m.Data)]++
			if stored[string(m.Data)] > 1 {
				t.Errorf("%q is stored twice", m.Data)
			}
		}
		for i := range acked {
			if len(acked[i]) == 0 {
				t.Errorf("publisher %d got no ack", i)
			}
			for text := range acked[i] {
				if stored[text] == 0 {
					t.Errorf("%q was acknowledged and is lost", text)
				}
			}
		}
	})
}

// TestClusterIsAway stops one of three clusters. The other clusters report its stream as offline
// and keep working.
func TestClusterIsAway(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startJetStreamClusters(t, 1, 1, 1)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		a, b := c.client("CA", 0), c.client("CB", 0)
		if _, err := b.CreateStream(ctx, jetstream.StreamConfig{Name: "B"}); err != nil {
			t.Fatal(err)
		}
		c.Stop(c.first["CB"])
		basetest.Until(t, "a stream without the lost cluster", func() bool {
			_, err := a.CreateStream(ctx, jetstream.StreamConfig{Name: "A"})
			return err == nil
		})
		if _, err := a.Stream(ctx, "B"); err == nil || !strings.Contains(err.Error(), "offline") {
			t.Errorf("the stream of the lost cluster: %v", err)
		}
		names := a.StreamNames(ctx)
		var got []string
		for name := range names.Name() {
			got = append(got, name)
		}
		if !slices.Equal(got, []string{"A", "B"}) {
			t.Errorf("names %v, %v", got, names.Err())
		}
	})
}

// TestClustersWithStreamsOfTheirOwnStayApart connects clusters that have run alone and have
// streams, and then adds a new cluster.
func TestClustersWithStreamsOfTheirOwnStayApart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := planJetStreamClusters(t, "", 1, 1, 2)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		joined := slices.Clone(c.Configs)
		old := []int{c.first["CA"], c.first["CB"]}
		for _, i := range old {
			// A server with routes would wait for its peers, so each cluster first runs as a
			// standalone server.
			c.Configs[i] = regexp.MustCompile(`(?m)^\s*(cluster|gateway) .*$`).ReplaceAllString(c.Configs[i], "")
			c.Start(i)
			c.Ready(i)
			_, js := c.Connect(i)
			if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Description: fmt.Sprint(i)}); err != nil {
				t.Fatal(err)
			}
			c.Stop(i)
		}
		c.Configs = joined
		for _, i := range old {
			c.Start(i)
		}
		for _, i := range old {
			c.Ready(i)
		}
		basetest.Until(t, "links between the clusters", func() bool { return len(c.Servers[old[0]].FarMesh().Peers()) == 1 })
		c.Start(c.first["CC"])
		c.Start(c.first["CC"] + 1)
		c.Ready(c.first["CC"])
		c.Ready(c.first["CC"] + 1)
		for _, i := range old {
			_, js := c.Connect(i)
			if s, err := js.Stream(ctx, "S"); err != nil || s.CachedInfo().Config.Description != fmt.Sprint(i) {
				t.Errorf("the stream of server %d: %v", i, err)
			}
			if _, err := js.Publish(ctx, "s", nil); err != nil {
				t.Errorf("publish to server %d: %v", i, err)
			}
		}
		group := c.Servers[c.first["CC"]].Node().Meta().GroupID()
		if group != c.Servers[c.first["CC"]+1].Node().Meta().GroupID() || group != c.Servers[old[0]].Node().Meta().GroupID() && group != c.Servers[old[1]].Node().Meta().GroupID() {
			t.Error("the servers of the new cluster are not in the meta group of one that was there")
		}
	})
}

// TestServerWithAGatewayAlone connects a cluster to a server without a cluster block, which keeps
// its streams to itself. The cluster neither waits for that server nor dials it for JetStream.
func TestServerWithAGatewayAlone(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := planJetStreamClusters(t, "", 2, 1)
		alone := c.first["CB"]
		c.Configs[alone] = regexp.MustCompile(`(?m)^\s*cluster .*$`).ReplaceAllString(c.Configs[alone], "")
		for i := range c.Configs {
			c.Start(i)
		}
		for i := range c.Configs {
			c.Ready(i)
		}
		s := c.Servers[c.first["CA"]]
		basetest.Until(t, "the cluster knows the server", func() bool { return len(s.Gateways().RemoteNodes()) > 0 })
		s.FarNodesChanged()
		for _, r := range s.FarMesh().Routes() {
			t.Errorf("%+v is dialled", r)
		}
	})
}

// TestClusterThatIsCutOffGoesOn disconnects two single-server clusters from each other. Neither has
// a majority of the meta group, but both keep serving their existing streams.
func TestClusterThatIsCutOffGoesOn(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startJetStreamClusters(t, 1, 1)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		for _, cluster := range []string{"CA", "CB"} {
			if _, err := c.client(cluster, 0).CreateStream(ctx, jetstream.StreamConfig{Name: cluster, Subjects: []string{cluster}}); err != nil {
				t.Fatal(err)
			}
		}
		c.setApart(true)
		var refusals sync.WaitGroup // each refusal takes seconds
		for cluster, first := range c.first {
			basetest.Until(t, "loss of contact", func() bool {
				linked, servers, _ := c.Servers[first].Node().Meta().InSight()
				return linked <= servers/2
			})
			js := c.client(cluster, 0)
			if _, err := js.Publish(ctx, cluster, nil); err != nil {
				t.Errorf("publish in %s: %v", cluster, err)
			}
			cons, err := js.CreateConsumer(ctx, cluster, jetstream.ConsumerConfig{Durable: "C"})
			if err != nil {
				t.Fatalf("create a consumer in %s: %v", cluster, err)
			}
			if m, err := cons.Next(jetstream.FetchMaxWait(basetest.Patience)); err != nil || m.Subject() != cluster {
				t.Errorf("consume in %s: %v", cluster, err)
			}
			if name, err := js.StreamNameBySubject(ctx, cluster); err != nil || name != cluster {
				t.Errorf("ask %s for the stream of a subject: %q, %v", cluster, name, err)
			}
			refusals.Go(func() {
				if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "N" + cluster}); err == nil || !strings.Contains(err.Error(), "1 of the 2 servers") {
					t.Errorf("create a stream in %s: %v", cluster, err)
				}
			})
		}
		refusals.Wait()
		c.setApart(false)
		js := c.client("CA", 0)
		basetest.Until(t, "a new stream when both have contact again", func() bool {
			_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "N"})
			return err == nil
		})
	})
}
