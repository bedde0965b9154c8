package cluster

import (
	"net"
	"net/url"
	"slices"
	"testing"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
)

// withPassword is a cluster's authorization.
func withPassword(password string) func(*Config) {
	return func(cfg *Config) {
		cfg.User, cfg.Password = "u", password
		cfg.Authorize = func(_ net.Conn, u, p string) error { return allowIf(u == "u" && p == password) }
	}
}

// TestPasswordChangesNodeByNode: the nodes of a cluster get a new password one after the other, and
// find each other again after each step.
func TestPasswordChangesNodeByNode(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hosts := []string{"host1", "host2", "host3"}
		var nodes []*node
		for id := base.NodeID(1); id <= 3; id++ {
			nodes = append(nodes, startNode(t, id, onHost(t, id, hosts...), withPassword("old")))
		}
		together := func() {
			for i, n := range nodes {
				n.awaitUp(slices.Delete(slices.Clone(nodes), i, i+1)...)
			}
		}
		together()
		for _, n := range nodes {
			n.mesh.Update(withPassword("new"))
			time.Sleep(2 * backoffMax)
			together()
		}
		stranger := startNode(t, 4, onHost(t, 4, hosts...), withPassword("old"))
		stranger.awaitLog(violation)
		time.Sleep(10 * backoffMax)
		if peers := stranger.mesh.Peers(); len(peers) > 0 {
			t.Errorf("the former password lets in: %+v", peers)
		}
		for _, n := range append(nodes, stranger) {
			n.mesh.Shutdown()
		}
	})
}

// TestPasswordChangeShutsOut checks that a node with a new password disconnects a peer that has the
// old password, and stays unlinked until the peer has the new password too. The node has no route
// to that peer.
func TestPasswordChangeShutsOut(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := startNode(t, 1, onHost(t, 1), withPassword("old"))
		b := startNode(t, 2, onHost(t, 2, "host1"), withPassword("old"))
		a.awaitUp(b)
		a.mesh.Update(withPassword("new"))
		a.awaitUp()
		time.Sleep(time.Minute)
		a.awaitUp()
		b.mesh.Update(withPassword("new"))
		a.awaitUp(b)
		a.mesh.Shutdown()
		b.mesh.Shutdown()
	})
}

func TestRoutesAddedAndRemoved(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a, b, c := hostNode(t, 1, "host2"), hostNode(t, 2), hostNode(t, 3)
		a.awaitUp(b)
		routes := func(hosts ...string) {
			a.mesh.Update(func(cfg *Config) {
				cfg.Routes = nil
				for _, host := range hosts {
					cfg.Routes = append(cfg.Routes, &url.URL{Host: host})
				}
			})
		}
		routes("host2", "host3")
		a.awaitUp(b, c)
		b.awaitUp(a, c)
		if got := len(a.events); got != 2 {
			t.Errorf("the link that was there did not stay: %v", a.events)
		}

		routes("host2") // the running node c must stay linked
		a.awaitLog("Removed route host3:6222")
		time.Sleep(time.Minute)
		a.awaitUp(b, c)
		a.mesh.Shutdown()
		b.mesh.Shutdown()
		c.mesh.Shutdown()
	})
}

// TestRemovedRouteIsForgotten checks that the address of an offline node is not dialed again after
// its route was removed.
func TestRemovedRouteIsForgotten(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := hostNode(t, 1, "host2")
		a.awaitLog("Route to host2:6222")
		a.mesh.Update(func(cfg *Config) { cfg.Routes = nil })
		time.Sleep(2 * backoffMax)
		b := hostNode(t, 2)
		time.Sleep(time.Minute)
		a.awaitUp()
		if routes := a.mesh.Routes(); len(routes) > 0 {
			t.Errorf("routes: %v", routes)
		}
		a.mesh.Shutdown()
		b.mesh.Shutdown()
	})
}

// allowIf is the result of Config.Authorize for a peer whose login is right, or wrong.
func allowIf(isRight bool) error {
	if !isRight {
		return account.ErrUnauthorized
	}
	return nil
}
