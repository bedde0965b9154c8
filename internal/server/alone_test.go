package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
	"weir/internal/state/meta"
)

// noErrors is a logger for a server that must not log any error.
type noErrors struct {
	base.NopLogger
	t *testing.T
}

func (l noErrors) Errorf(format string, args ...any) { l.t.Errorf(format, args...) }

// TestServersThatRanAloneFormCluster starts each server alone, as happens when a package is
// installed before it is configured, and then starts all as a cluster. The servers without streams
// join the server that has a stream.
func TestServersThatRanAloneFormCluster(t *testing.T) {
	for _, withStream := range []int{-1, 0, 1, 2} {
		virtualtest.Case(t, fmt.Sprint("stream on ", withStream), func(t *testing.T) {
			c := &servertest.Cluster{T: t, Servers: make([]*server.Server, 3)}
			routes := virtualtest.FreeAddresses(t, 3)
			for i := range c.Servers {
				c.Configs = append(c.Configs, fmt.Sprintf(`server_name: n%d, listen: "127.0.0.1:-1", jetstream { store_dir: %q }`, i+1, t.TempDir()))
				c.Start(i)
				c.Ready(i)
				if i == withStream {
					_, js := c.Connect(i)
					if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OLD", Subjects: []string{"old"}}); err != nil {
						t.Fatal(err)
					}
					if _, err := js.Publish(t.Context(), "old", []byte("kept")); err != nil {
						t.Fatal(err)
					}
				}
				c.Stop(i)
				c.Configs[i] += fmt.Sprintf(`, cluster { name: test, listen: %q, routes: [ "nats://%s" ] }`, routes[i], strings.Join(routes, `", "nats://`))
			}
			for i := range c.Servers {
				cfg, err := config.Parse(c.Configs[i], "test")
				if err != nil {
					t.Fatal(err)
				}
				c.Servers[i], err = server.New(cfg, noErrors{t: t}, c.Machine(i))
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(c.Servers[i].Shutdown)
				if err := c.Servers[i].Start(); err != nil {
					t.Fatal(err)
				}
			}
			basetest.Until(t, "three servers of one cluster", func() bool {
				for _, s := range c.Servers {
					members := 0
					if node := s.Node(); node != nil {
						node.View(func(m *meta.State) { members = len(m.Nodes()) })
					}
					if members != 3 || s.Unready() != nil {
						return false
					}
				}
				return true
			})
			_, js := c.Connect(0)
			if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "NEW", Subjects: []string{"new"}, Replicas: 3}); err != nil {
				t.Error(err)
			}
			if withStream < 0 {
				return
			}
			old, err := js.Stream(t.Context(), "OLD")
			if err != nil {
				t.Fatal(err)
			}
			if m, err := old.GetMsg(t.Context(), 1); err != nil || string(m.Data) != "kept" {
				t.Errorf("%v, %v", m, err)
			}
		})
	}
}
