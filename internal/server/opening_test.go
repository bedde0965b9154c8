package server_test

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// A client that reconnects sends at once what it has buffered, and expects no answers.
func TestFirstMessagesAfterRestartAreStored(t *testing.T) {
	t.Run("alone", func(t *testing.T) {
		virtualtest.Run(t, func(t *testing.T) {
			c := &servertest.Cluster{T: t, Servers: make([]*server.Server, 1), Configs: []string{`listen: "127.0.0.1:-1", jetstream { store_dir: /store }`}}
			c.StartAll()
			publishAfterRestarts(t, c)
		})
	})
	t.Run("in a cluster", func(t *testing.T) {
		virtualtest.Run(t, func(t *testing.T) { publishAfterRestarts(t, servertest.StartCluster(t, 3)) })
	})
}

// A server that starts without its cluster opens its streams after some seconds. No listener
// answers before that, and all do afterwards.
func TestAllListenersWaitForStreams(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartClusterWith(t, 2, `
			websocket { listen: "127.0.0.1:-1", no_tls: true }, mqtt { listen: "127.0.0.1:-1" }, leafnodes { listen: "127.0.0.1:-1" }`)
		_, js := c.Connect(0)
		s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Replicas: 1})
		if err != nil {
			t.Fatal(err)
		}
		i := map[string]int{"n1": 0, "n2": 1}[s.CachedInfo().Cluster.Leader]
		c.Stop(0)
		c.Stop(1)
		c.Start(i)
		at := c.Servers[i]
		clients, _, _ := at.Addrs()
		leaves, _ := at.LinkAddrs()
		var all sync.WaitGroup
		for name, addr := range map[string]net.Addr{"NATS": clients, "WebSocket": at.WebSocketAddr(), "MQTT": at.MQTTAddr(), "leaf nodes": leaves} {
			all.Go(func() {
				nc, err := c.Host(i).Dial(t.Context(), addr.String())
				if err != nil {
					t.Error(err)
					return
				}
				defer nc.Close()
				fmt.Fprint(nc, "\x00\x00\r\n\r\n")
				_, _ = nc.Read(make([]byte, 1)) // returns with a greeting, an error text or the end
				if s := at.Node().Stream("$G", "S"); s == nil || !s.TakesMessages() {
					t.Errorf("the listener for %s answers before the stream is open", name)
				}
			})
		}
		all.Wait()
	})
}

func publishAfterRestarts(t *testing.T, c *servertest.Cluster) {
	_, js := c.Connect(0)
	var here []string
	for i := 0; len(here) < 4; i++ {
		cfg := jetstream.StreamConfig{Name: fmt.Sprint("S", i), Replicas: 1, Storage: jetstream.StorageType(len(here) % 2)}
		if _, err := js.CreateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		if c.Servers[0].Node().Stream("$G", cfg.Name) != nil {
			here = append(here, cfg.Name)
		}
	}
	for round, end := range []func(int){c.Kill, c.Stop} {
		end(0)
		startWithSlowLog(t, c)
		nc, js := c.Connect(0)
		text := fmt.Sprint("round ", round)
		for _, name := range here {
			if err := nc.Publish(name, []byte(text)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Second)
		for _, name := range here {
			s, err := js.Stream(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			if m, err := s.GetLastMsgForSubject(t.Context(), name); err != nil || string(m.Data) != text {
				t.Errorf("stream %s lacks the message of %s: %v", name, text, err)
			}
		}
	}
}

// startWithSlowLog starts the first server on a disk whose Raft log takes time to write, so that
// its streams do not open within one instant.
func startWithSlowLog(t *testing.T, c *servertest.Cluster) {
	on := c.Machine(0)
	on.Disk = errorfs.Wrap(on.Disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWriteAt && strings.Contains(op.Path, "raft") {
			time.Sleep(5 * time.Millisecond)
		}
		return nil
	}))
	cfg, err := config.Parse(c.Configs[0], "test")
	if err == nil {
		c.Servers[0], err = server.New(cfg, base.NopLogger{}, on)
	}
	if err == nil {
		err = c.Servers[0].Start()
	}
	if err != nil {
		t.Fatal(err)
	}
}
