package server_test

import (
	"fmt"
	"strings"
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

func publishAfterRestarts(t *testing.T, c *servertest.Cluster) {
	_, js := c.Connect(0)
	var here []string
	for i := 0; len(here) < 4; i++ {
		cfg := jetstream.StreamConfig{Name: fmt.Sprint("S", i), Storage: jetstream.StorageType(len(here) % 2)}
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
