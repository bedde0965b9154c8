package cluster

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
)

// seeded starts n1, and others whose only route leads to it.
func seeded(t *testing.T, others int, options ...func(*Config)) []*node {
	nodes := []*node{startNode(t, 1, append(options, onHost(t, 1))...)}
	for id := 2; id <= others+1; id++ {
		nodes = append(nodes, startNode(t, base.NodeID(id), append(options, onHost(t, base.NodeID(id), "host1"))...))
	}
	meshed(nodes...)
	return nodes
}

func meshed(nodes ...*node) {
	for i, n := range nodes {
		n.awaitUp(slices.Delete(slices.Clone(nodes), i, i+1)...)
	}
}

func shutDown(nodes ...*node) {
	for _, n := range nodes {
		n.mesh.Shutdown()
	}
}

// passwords records the passwords that a node received.
type passwords struct {
	mu   sync.Mutex
	seen []string
}

func (p *passwords) authorize(want string) func(*Config) {
	return func(cfg *Config) {
		withPassword(want)(cfg)
		cfg.Authorize = func(_ net.Conn, _, got string) error {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.seen = append(p.seen, got)
			return allowIf(got == want)
		}
	}
}

// TestWhoIsShutOutDoesNotHearTheNewPassword checks that a node that keeps the old password never
// receives the new password. The other nodes change theirs one after the other, while that node
// keeps running or restarts in between.
func TestWhoIsShutOutDoesNotHearTheNewPassword(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {1, 2, 0}, {2, 0, 1}} {
		for _, restarts := range []bool{false, true} {
			virtualtest.Case(t, fmt.Sprintf("%v restarted=%v", order, restarts), func(t *testing.T) {
				heard := new(passwords)
				nodes := seeded(t, 2, withPassword("old"))
				out := startNode(t, 4, onHost(t, 4, "host1"), heard.authorize("old"))
				meshed(append(nodes, out)...)
				for _, i := range order {
					nodes[i].mesh.Update(withPassword("new"))
					time.Sleep(10 * time.Second)
					if restarts {
						out.mesh.Shutdown()
						out = startNode(t, 4, onHost(t, 4, "host1"), heard.authorize("old"))
						time.Sleep(10 * time.Second)
					}
				}
				out.mesh.Shutdown()
				out = startNode(t, 4, onHost(t, 4, "host1"), heard.authorize("old"))
				time.Sleep(time.Minute)
				meshed(nodes...)
				if slices.Contains(heard.seen, "new") {
					t.Errorf("was told %q", heard.seen)
				}
				shutDown(append(nodes, out)...)
			})
		}
	}
}

// TestWhoHasLeftIsNotDialed checks that the address of a node that has left is not dialed again,
// because another server may have that address by now.
func TestWhoHasLeftIsNotDialed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		heard := new(passwords)
		nodes := seeded(t, 3, withPassword("secret"))
		left := nodes[3]
		left.mesh.Shutdown()
		meshed(nodes[:3]...)
		time.Sleep(time.Second)
		other := startNode(t, 9, onHost(t, 4), heard.authorize("other"), func(cfg *Config) { cfg.Node, cfg.Name = 9, "other" })
		time.Sleep(time.Minute)
		if len(heard.seen) > 0 {
			t.Errorf("was told %q", heard.seen)
		}
		shutDown(append(nodes[:3], other)...)
	})
}

// TestMeshFromOneSeedHolds: each node restarts in turn, and one comes back on another host.
func TestMeshFromOneSeedHolds(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		nodes := seeded(t, 2)
		for i, id := range []base.NodeID{1, 2, 3} {
			nodes[i].mesh.Shutdown()
			time.Sleep(time.Second)
			nodes[i] = startNode(t, id, onHost(t, id, "host1"))
			meshed(nodes...)
		}
		nodes[2].mesh.Shutdown()
		nodes[2] = startNode(t, 3, onHost(t, 7, "host1"), func(cfg *Config) { cfg.Node = 3 })
		meshed(nodes...)

		nodes[0].mesh.Shutdown()
		meshed(nodes[1:]...)
		cutAll(t, 2, 7)
		meshed(nodes[1])
		meshed(nodes[2])
		time.Sleep(time.Minute)
		virtualtest.Network(t).Heal() // no third node is left to report their addresses
		meshed(nodes[1:]...)
		nodes[0] = startNode(t, 1, onHost(t, 1))
		meshed(nodes...)
		shutDown(nodes...)
	})
}
