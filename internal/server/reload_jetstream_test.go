package server_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

func onDisk(c *config.Config) { c.JetStream.InMemory = false }

// saysJetStream reports whether the INFO for a new client announces JetStream.
func saysJetStream(r *servertest.Reloaded) bool {
	r.T.Helper()
	nc, err := r.InProcessConn()
	if err != nil {
		r.T.Fatal(err)
	}
	defer nc.Close()
	line, err := bufio.NewReader(nc).ReadString('\n')
	if err != nil {
		r.T.Fatal(err)
	}
	return strings.Contains(line, `"jetstream":true`)
}

// Turning JetStream off and on by reloads keeps the streams and the client connections. Publishers
// are told when a message is not stored.
func TestReloadTurnsJetStreamOffAndOn(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		const accounts = `accounts { A { jetstream: enabled, users [ {user: a, password: pw} ] }, B { users [ {user: b, password: pw} ] } }`
		on := fmt.Sprintf("jetstream { store_dir: %q }\n%s", t.TempDir(), accounts)
		r := servertest.StartReloaded(t, accounts, onDisk)
		a, b := r.User("a"), r.User("b")
		js, err := jetstream.New(a)
		if err != nil {
			t.Fatal(err)
		}
		monitored := make(chan struct{})
		var watching sync.WaitGroup
		watching.Go(func() { // read monitoring documents continuously
			for !base.IsClosed(monitored) {
				for _, name := range []string{"VARZ", "JSZ", "HEALTHZ", "ACCOUNTZ"} {
					if _, err := r.Monitor().Request(name, func(any) error { return nil }); err != nil {
						t.Errorf("%s: %v", name, err)
					}
				}
				time.Sleep(virtual.Latency) // so the loop runs whenever a message arrives
			}
		})
		// The first request makes the client subscribe to its inbox.
		if _, err := a.Request("nobody", nil, basetest.Patience); err != nats.ErrNoResponders {
			t.Fatal(err)
		}
		subs := r.Router().NumSubscriptions()
		for round := range 3 {
			r.MustChange(on)
			if !saysJetStream(r) || r.Node() == nil || r.Monitor().Varz().JetStream.Config == nil {
				t.Error("nobody is told that JetStream is on")
			}
			if round == 0 {
				if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
					t.Fatal(err)
				}
				if _, err := js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "C"}); err != nil {
					t.Fatal(err)
				}
			}
			ack, err := js.Publish(t.Context(), "s", []byte("x"))
			if err != nil || ack.Sequence != uint64(round+1) {
				t.Fatalf("round %d: %+v, %v", round, ack, err)
			}
			c, err := js.Consumer(t.Context(), "S", "C")
			if err != nil {
				t.Fatal(err)
			}
			m, err := c.Next()
			if err != nil {
				t.Fatal(err)
			}
			if err := m.DoubleAck(t.Context()); err != nil {
				t.Error(err)
			}

			r.MustChange(accounts)
			for _, subject := range []string{"s", "$JS.API.INFO", "$JS.API.STREAM.INFO.S"} {
				if _, err := a.Request(subject, nil, basetest.Patience); err != nats.ErrNoResponders {
					t.Errorf("%s without JetStream: %v", subject, err)
				}
			}
			if saysJetStream(r) || r.Monitor().Varz().JetStream.Config != nil {
				t.Error("nobody is told that JetStream is off")
			}
			if n := r.Router().NumSubscriptions(); n != subs {
				t.Errorf("round %d: %d subscriptions, %d before", round, n, subs)
			}
		}
		close(monitored)
		watching.Wait()
		if !servertest.Flushed(a) || !servertest.Flushed(b) {
			t.Error("clients were sent away")
		}
	})
}

// A reload is refused completely if the store cannot be opened. The domain cannot change while the
// server runs.
func TestReloadRefusesAStoreThatDoesNotOpen(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		config := func(dir, more string) string {
			return fmt.Sprintf("max_payload: 1000, jetstream { store_dir: %q, %s }", dir, more)
		}
		r := servertest.StartReloaded(t, "", onDisk)
		r.MustChange(config(dir, "key: right, cipher: aes")) // key and cipher are set with the store
		nc, err := virtualtest.Connect(t, r.ClientURL())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		if got := servertest.Ask(t, nc, "$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"storage":"file","retention":"limits","discard":"old"}`, "config", "name"); got != "S" {
			t.Fatal(got)
		}
		r.MustChange("")
		file := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		for text, want := range map[string]string{
			config(file, ""):                 "JetStream store " + file,
			config(dir, "key: wrong"):        "JetStream store " + dir,
			config(t.TempDir(), "domain: d"): "jetstream.domain: old=, new=d",
		} {
			if err := r.Change(text); !strings.Contains(err, want) {
				t.Errorf("%s:\n got %s\nwant %s", text, err, want)
			}
			if r.Node() != nil || r.Monitor().Varz().MaxPayload == 1000 {
				t.Errorf("%s: some of it is in force", text)
			}
		}
		r.MustChange(config(t.TempDir(), "max_file_store: 1GB"))
		if room := r.Node().Room(); room.MaxStore != 1<<30 {
			t.Errorf("room %+v", room)
		}
		r.MustChange("jetstream: disabled")
		r.MustChange(config(dir, "key: right"))
	})
}

// In a cluster, a node that enables JetStream joins the meta group, and a node that disables it
// counts as stopped. Its clients stay connected and use the JetStream of the other nodes.
func TestReloadTurnsJetStreamOffAndOnInACluster(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		routes, dirs := virtualtest.FreeAddresses(t, 3), t.TempDir()
		config := func(i int, jetStream bool) string {
			text := fmt.Sprintf("server_name: n%d, cluster { name: c, listen: %q, routes: [ \"nats://%s\" ] }\n", i, routes[i], strings.Join(routes, `", "nats://`))
			if jetStream {
				text += fmt.Sprintf("jetstream { store_dir: %q }", filepath.Join(dirs, fmt.Sprint(i)))
			}
			return text
		}
		var nodes []*servertest.Reloaded
		for i := range 3 {
			nodes = append(nodes, servertest.LaunchReloaded(t, config(i, i > 0), onDisk))
		}
		ctx, cancel := context.WithTimeout(t.Context(), servertest.TestTime)
		defer cancel()
		turned := nodes[0]
		nc, err := virtualtest.Connect(t, turned.ClientURL(), nats.NoReconnect())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		js, err := jetstream.New(nc)
		if err != nil {
			t.Fatal(err)
		}
		healthy := func() {
			t.Helper()
			for _, n := range nodes {
				if err := n.Ready(ctx); err != nil {
					t.Fatal(err)
				}
			}
		}
		stored := uint64(0)
		publishes := func() {
			t.Helper()
			stored++
			basetest.Until(t, "a message is stored", func() bool {
				ack, err := js.Publish(ctx, "s", []byte("x"), jetstream.WithMsgID(fmt.Sprint(stored)))
				return err == nil && ack.Sequence == stored
			})
		}
		turned.MustChange(config(0, true))
		healthy()
		basetest.Until(t, "there is room for three replicas", func() bool {
			_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
			return err == nil
		})
		publishes()
		for range 2 {
			turned.MustChange(config(0, false))
			publishes()
			turned.MustChange(config(0, true))
			healthy()
			publishes()
			basetest.Until(t, "the replica has caught up", func() bool {
				st := turned.Node().Stream("$G", "S")
				return st != nil && st.Info().State.LastSeq == stored
			})
		}
		if !servertest.Flushed(nc) {
			t.Error("the client was sent away")
		}
	})
}
