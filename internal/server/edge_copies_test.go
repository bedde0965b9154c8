package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// twoDomains returns a hub and an edge that are not started.
func twoDomains(t *testing.T) *servertest.Cluster {
	address := virtualtest.FreeAddresses(t, 1)[0]
	c := &servertest.Cluster{T: t, Servers: make([]*server.Server, 2), Configs: []string{
		fmt.Sprintf("server_name: hub, listen: '127.0.0.1:-1', leafnodes { listen: %q }, jetstream { domain: hub, store_dir: hub }", address),
		fmt.Sprintf("server_name: edge, listen: '127.0.0.1:-1', leafnodes { remotes: [{url: 'nats-leaf://%s'}] }, jetstream { domain: edge, store_dir: edge }", address),
	}}
	t.Cleanup(c.Shutdown)
	return c
}

func wantMessages(t *testing.T, js jetstream.JetStream, stream string, want uint64) {
	t.Helper()
	s, err := js.Stream(t.Context(), stream)
	if err != nil {
		t.Fatal(err)
	}
	if got := s.CachedInfo().State.Msgs; got != want {
		t.Errorf("%s has %d messages, want %d", stream, got, want)
	}
}

// TestMirrorOfAnEdgeIn1970 checks that max_age counts from the arrival of such messages, also
// across a restart. Other messages expire by their own times.
func TestMirrorOfAnEdgeIn1970(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := twoDomains(t)
		c.StartAll()
		c.SetClock(1, time.Until(time.Unix(60, 0)))
		c.Stop(1)
		c.Start(1)
		_, hub := c.Connect(0)
		_, edge := c.Connect(1)
		createAsUser(t, edge, "SALES", jetstream.WorkQueuePolicy)
		servertest.Publish(t.Context(), t, edge, "SALES")
		_, err := hub.CreateStream(t.Context(), jetstream.StreamConfig{Name: "COPY", MaxAge: time.Hour, Mirror: &jetstream.StreamSource{Name: "SALES", Domain: "edge"}})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		wantMessages(t, edge, "SALES", 0)
		wantMessages(t, hub, "COPY", 1)
		c.SetClock(1, 0)
		time.Sleep(10 * time.Minute)
		servertest.Publish(t.Context(), t, edge, "SALES")
		time.Sleep(time.Minute)
		c.Stop(0)
		c.Start(0)
		_, hub = c.Connect(0)
		for _, step := range []struct {
			after time.Duration
			want  uint64
		}{{45 * time.Minute, 2}, {5 * time.Minute, 1}, {15 * time.Minute, 0}} {
			time.Sleep(step.after)
			wantMessages(t, hub, "COPY", step.want)
		}
	})
}

// TestDeclaredCopiesOfAnExternalQueue checks that no copy takes the backlog before the others read,
// also if one of them is refused at first.
func TestDeclaredCopiesOfAnExternalQueue(t *testing.T) {
	const origin = `{ name: SALES, external { api: "$JS.edge.API" } }`
	for _, subjects := range []string{"free", "TAKEN"} {
		virtualtest.Case(t, subjects, func(t *testing.T) {
			config := fmt.Sprintf("server_name: hub, leafnodes { listen: %q }, jetstream { domain: hub, streams { MORE } }", virtualtest.FreeAddresses(t, 1)[0])
			s := servertest.StartReloaded(t, strings.Replace(config, "MORE", "", 1))
			hub, _ := jetstream.New(servertest.Connect(t, s.Server, ""))
			edge, _ := jetstream.New(servertest.Connect(t, startLeaf(t, "edge", s.Server, "", "jetstream { domain: edge }"), ""))
			createAsUser(t, hub, "TAKEN", jetstream.LimitsPolicy)
			createAsUser(t, edge, "SALES", jetstream.WorkQueuePolicy)
			for range 100 {
				servertest.Publish(t.Context(), t, edge, "SALES")
			}
			time.Sleep(time.Second)
			copies := fmt.Sprintf("A { mirror %s }, B { mirror %[1]s }, C { sources: [%[1]s], subjects: %s }", origin, subjects)
			s.MustChange(strings.Replace(config, "MORE", copies, 1))
			time.Sleep(time.Minute)
			if err := hub.DeleteStream(t.Context(), "TAKEN"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			for _, name := range []string{"A", "B", "C"} {
				wantMessages(t, hub, name, 100)
				wantFinished(t, hub, name, jetstream.LimitsPolicy)
			}
			wantMessages(t, edge, "SALES", 0)
		})
	}
}
