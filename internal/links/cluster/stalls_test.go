package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/router"
)

func waitsInStalls(cfg *Config) { cfg.StallTime = time.Minute }

// stallingPair starts two nodes. b subscribes to x.
func stallingPair(t *testing.T, options ...func(*Config)) (a, b *node) {
	a = startNode(t, 1, append([]func(*Config){onHost(t, 1), waitsInStalls}, options...)...)
	b = startNode(t, 2, append([]func(*Config){onHost(t, 2, "host1"), waitsInStalls}, options...)...)
	b.subscribe("x", "")
	a.awaitUp(b)
	b.awaitUp(a)
	b.fence(a)
	time.Sleep(heartbeatEvery)
	return a, b
}

// send publishes as a client would, and returns the number of receivers.
func (n *node) send(subj, reply, payload string) int {
	m := &router.Msg{Subject: []byte(subj), Reply: []byte(reply), Payload: []byte(payload)}
	return n.router.Publish(n.acc, router.FromClient(nil, false, nil), m)
}

func (n *node) wantMessages(want ...string) {
	n.t.Helper()
	n.change(func() {
		if !slices.Equal(n.messages, want) {
			n.t.Errorf("n%d has received %q, want %q", n.id, n.messages, want)
		}
	})
}

func stall(t *testing.T, a, b *node) {
	cutAll(t, 1, 2)
	a.awaitEvent("requests lost n2")
	b.awaitEvent("requests lost n1")
}

func wake(t *testing.T, a, b *node) {
	virtualtest.Network(t).Heal()
	a.awaitUp(b)
	b.awaitUp(a)
	a.fence(b)
}

func TestStallLosesOnlyRequestsAndWhatConcernsJetStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a, b := stallingPair(t)
		b.subscribe("$JS.API.X", "")
		b.subscribe("jobs", "workers")
		b.subscribe("shared", "workers")
		a.subscribe("shared", "workers")
		b.subscribe("stored", router.LeaderGroup+"S")
		b.fence(a)
		cutAll(t, 1, 2)
		a.send("x", "", "before")
		a.send("x", "inbox", "request")
		a.send("x", "$JS.ACK.S.C.1.1.1.1.1", "delivery")
		a.send("$JS.API.X", "", "command")
		a.send("stored", "", "for a stream")
		a.publish("x", "own")
		if err := a.mesh.SendRequest(b.id, 's', nil); err != nil {
			t.Fatal(err)
		}
		stall(t, a, b)
		if a.send("x", "inbox", "late request") != 0 || a.router.HasInterest(a.acc, "x") {
			t.Error("the stalled peer still counts as a responder")
		}
		if err := a.mesh.SendRequest(b.id, 's', nil); !errors.Is(err, ErrNoLink) {
			t.Errorf("SendRequest = %v", err)
		}
		a.send("x", "", "during")
		a.send("jobs", "", "only member")
		for range 20 {
			a.send("shared", "", "other member")
		}
		time.Sleep(30 * time.Second)
		wake(t, a, b)
		b.wantMessages("n2 x before", "n2 x during", "n2 jobs only member")
		a.wantMessages(slices.Repeat([]string{"n1 shared other member"}, 20)...)
		b.change(func() {
			if slices.Contains(b.requests, "1 s ") {
				t.Error("a request that was reported as lost has arrived")
			}
		})
	})
}

func TestInterestChangesInStall(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a, b := stallingPair(t)
		old := b.subscribe("old", "")
		b.fence(a)
		stall(t, a, b)
		b.router.Unsubscribe(old)
		b.subscribe("new", "")
		wake(t, a, b)
		if a.send("old", "", "") != 0 || a.send("new", "", "") != 1 || a.send("x", "", "") != 1 {
			t.Errorf("the interest is %v", a.mesh.RemoteSubs(b.id))
		}
	})
}

// In a stall of one direction, the side that still hears must not send requests into the stall.
func TestStallOfOneDirection(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a, b := stallingPair(t)
		virtualtest.Network(t).SetCut("host1", "host2", true)
		a.awaitEvent("requests lost n2")
		var want []string
		for i := range 20 {
			if a.mesh.SendRequest(b.id, 's', nil) == nil {
				t.Fatal("a request was sent")
			}
			a.send("x", "", fmt.Sprint(i))
			want = append(want, fmt.Sprint("n2 x ", i))
			time.Sleep(time.Second)
		}
		wake(t, a, b)
		b.wantMessages(want...)
	})
}

func TestStallEnds(t *testing.T) {
	const ended = "Stalled route to n2 ended: "
	for reason, event := range map[string]func(t *testing.T, a *node){
		"no data for 1m0s": func(*testing.T, *node) { time.Sleep(time.Minute) },
		errOverflow.Error(): func(t *testing.T, a *node) {
			var batch router.Batch
			m := &router.Msg{Subject: []byte("x"), Payload: make([]byte, 64<<10)}
			for range 100 {
				a.router.Publish(a.acc, router.FromClient(nil, false, &batch), m)
				if batch.Flush().Peer != nil {
					t.Fatal("a publisher has to wait")
				}
			}
		},
		"the permissions have changed": func(_ *testing.T, a *node) {
			a.mesh.Update(func(cfg *Config) { cfg.Permissions = NewPermissions(deniesExport("x"), "") })
		},
	} {
		virtualtest.Run(t, func(t *testing.T) {
			a, b := stallingPair(t, func(cfg *Config) { cfg.MaxPendingData = 1 << 20 })
			stall(t, a, b)
			event(t, a)
			a.awaitLog(ended + reason)
			if a.send("x", "", "") != 0 {
				t.Error("messages still go to the peer")
			}
			wake(t, a, b)
		})
	}
}

func TestStalledLinksShareTheirMemory(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a, b := stallingPair(t, func(cfg *Config) { cfg.MaxPendingStalled = 4 << 20 })
		c := startNode(t, 3, onHost(t, 3, "host1"), waitsInStalls)
		c.subscribe("x", "")
		a.awaitUp(b, c)
		c.fence(a)
		cutAll(t, 1, 3)
		stall(t, a, b)
		a.awaitEvent("requests lost n3")
		for range 7 << 20 / (64 << 10) { // each connection takes 4 MiB
			a.send("x", "", string(make([]byte, 64<<10)))
		}
		a.awaitLog("ended: " + errOverflow.Error())
	})
}

// The peer returns under another address, so no reset of the old connection arrives.
func TestRestartedPeerReplacesStalledLink(t *testing.T) {
	for _, id := range []base.NodeID{2, 3} { // with its store, and with an empty one
		virtualtest.Run(t, func(t *testing.T) {
			a, b := stallingPair(t)
			stall(t, a, b)
			began := time.Now()
			again := startNode(t, id, onHost(t, 3, "host1"), func(cfg *Config) { cfg.Name = "n2" })
			a.awaitUp(again)
			a.awaitLog("Stalled route to n2 ended: " + errReplaced.Error())
			if d := time.Since(began); d > backoffMin {
				t.Errorf("took %v", d)
			}
		})
	}
}

// A firewall has forgotten the connection of the data link, and lets new connections pass.
func TestStalledConnectionNeverWakes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var holes blackHoles
		a, b := stallingPair(t, holes.wrap)
		holes.open()
		stall(t, a, b)
		time.Sleep(5 * deadAfter)
		virtualtest.Network(t).Heal()
		began := time.Now()
		a.awaitUp(b)
		if d := time.Since(began); d > 2*deadAfter {
			t.Errorf("linked again after %v", d)
		}
	})
}

// blackHoles makes the connections that exist at some moment swallow all writes.
type blackHoles struct{ opened atomic.Int32 }

func (h *blackHoles) open() { h.opened.Add(1) }

func (h *blackHoles) wrap(cfg *Config) {
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		return &holeConn{conn, h, h.opened.Load()}, err
	}
}

type holeConn struct {
	net.Conn
	holes *blackHoles
	born  int32
}

func (c *holeConn) Write(b []byte) (int, error) {
	if c.holes.opened.Load() != c.born {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func deniesExport(subj string) *config.RoutePermissions {
	return &config.RoutePermissions{Export: config.SubjectPermission{Deny: []string{subj}}}
}
