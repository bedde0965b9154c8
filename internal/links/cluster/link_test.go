package cluster

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/router"
)

// blockedPair starts two nodes. b subscribes to x, and stops reading its data link until release is
// closed.
func blockedPair(t *testing.T) (a, b *node, release chan struct{}) {
	t.Helper()
	a = startNode(t, 1, func(cfg *Config) { cfg.MaxPendingData = 1 << 20 })
	b = newNode(t, 2, routeTo(a))
	blocked := make(chan struct{})
	release = make(chan struct{})
	b.onRequest = func(kind byte, _ []byte) {
		if kind == 'b' {
			close(blocked)
			<-release
		}
	}
	if err := b.mesh.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.mesh.Shutdown)
	b.subscribe("x", "")
	a.awaitUp(b)
	b.awaitUp(a)
	b.fence(a)
	if err := a.mesh.SendRequest(b.id, 'b', nil); err != nil {
		t.Fatal(err)
	}
	<-blocked
	return a, b, release
}

// TestSlowDataLink blocks the reader of a peer's data link. Raft frames still arrive and requests
// are refused. Messages overflow the queue and end the data link, which is then reconnected.
func TestSlowDataLink(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a, b, release := blockedPair(t)
		refused := error(nil)
		for refused == nil {
			refused = a.mesh.SendRequest(b.id, 'x', make([]byte, 64<<10))
		}
		if !errors.Is(refused, ErrQueueFull) {
			t.Errorf("SendRequest = %v", refused)
		}
		if !a.mesh.SendRaft(b.id, []byte("through")) {
			t.Error("Raft frame dropped")
		}
		b.await(t, "a Raft frame", func() bool { return len(b.raft) == 1 })

		payload := strings.Repeat("x", 64<<10)
		for a.publish("x", payload) > 0 && a.mesh.link(b.id, linkData) != nil {
		}
		a.awaitEvent("down n2")
		a.awaitLog("data link to \"n2\" ended: " + errOverflow.Error())
		if !a.mesh.SendRaft(b.id, []byte("still")) {
			t.Error("the Raft link ended with the data link")
		}
		b.await(t, "another Raft frame", func() bool { return len(b.raft) == 2 })
		close(release)
		a.awaitUp(b)
		b.awaitUp(a)
	})
}

// Messages may still come from a peer that is down, as its data link is read to the end. Only then
// are requests reported as lost.
func TestRequestsAreLostWithTheDataLink(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, b, release := blockedPair(t)
		for _, kind := range []linkKind{linkRaft, linkData} {
			b.mesh.link(1, kind).fail(errors.New("cut"))
		}
		b.awaitEvent("down n1")
		b.change(func() {
			if slices.Contains(b.events, "requests lost n1") {
				t.Error("requests are lost although the data link is still read")
			}
		})
		close(release)
		b.awaitEvent("requests lost n1")
	})
}

// A publisher that waits when it is asked to loses nothing, however slow the peer is.
func TestPublisherWaitsForSlowLink(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a, b, release := blockedPair(t)
		const messages = 400
		var batch router.Batch
		from := router.FromClient(nil, false, &batch)
		m := &router.Msg{Subject: []byte("x"), Payload: make([]byte, 64<<10)}
		asked := 0
		for range messages {
			a.router.Publish(a.acc, from, m)
			if caughtUp := batch.Flush().Peer; caughtUp != nil {
				asked++
				if asked == 1 {
					close(release)
				}
				<-caughtUp
			}
		}
		if asked == 0 {
			t.Fatal("the publisher was not asked to wait")
		}
		b.await(t, "every message", func() bool { return len(b.messages) == messages })
	})
}

// A peer answers a ping only after it has read the frames that were sent before the ping.
func TestPongs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a, _, release := blockedPair(t)
		begun := time.Now()
		a.mesh.Ping()
		if a.mesh.HasPongs(begun) {
			t.Error("a peer that reads nothing has answered")
		}
		close(release)
		basetest.Until(t, "a pong", func() bool { return a.mesh.HasPongs(begun) })
	})
}

// interestFunc is an InterestListener.
type interestFunc func(router.Interest)

func (f interestFunc) Interest(i router.Interest) { f(i) }

// TestInContact checks that a node that has lost a peer is not in contact. That state begins before
// the router forgets the peer, and lasts until the peer is linked again or rejoinTime has passed.
func TestInContact(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := hostNode(t, 1)
		b := hostNode(t, 2, "host1")
		b.subscribe("x", "")
		a.awaitUp(b)
		begun := time.Now()
		inContact := func() bool {
			a.mesh.InContact(begun)
			deliver()
			return a.mesh.InContact(begun)
		}
		if a.mesh.InContact(begun) || !inContact() {
			t.Error("a peer has answered before it was asked, or not at all")
		}
		forgotten := false
		a.router.AddInterestListener(router.Audience{Kind: router.KindLeaf}, interestFunc(func(i router.Interest) {
			if i.Subject == "x" && i.Count == 0 {
				forgotten = true
				if a.mesh.InContact(begun) {
					t.Error("the router forgets a peer that does not count as lost")
				}
			}
		}))
		b.mesh.Shutdown()
		deliver()
		if !forgotten || inContact() {
			t.Errorf("forgotten: %t", forgotten)
		}
		b = hostNode(t, 2, "host1")
		a.awaitUp(b)
		if !inContact() {
			t.Error("not in contact although the peer is back")
		}
		b.mesh.Shutdown()
		time.Sleep(rejoinTime)
		if !inContact() {
			t.Error("not in contact although no other node is left")
		}
		a.mesh.Shutdown()
	})
}

// interruptingClock runs a function within the next call of Elapsed.
type interruptingClock struct {
	base.Clock
	next atomic.Pointer[func()]
}

func (c *interruptingClock) Elapsed() time.Duration {
	if f := c.next.Swap(nil); f != nil {
		(*f)()
	}
	return c.Clock.Elapsed()
}

// A node that was suspended loses its links during a call of InContact. No link then lacks a pong,
// but that must not count as contact.
func TestLinkIsLostWithinInContact(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		clock := &interruptingClock{Clock: base.SystemClock}
		a := startNode(t, 1, func(cfg *Config) { cfg.Clock = clock })
		b := startNode(t, 2, routeTo(a))
		awaitLarge(t, a, b)
		deliver()
		clock.next.Store(new(func() {
			b.mesh.Shutdown()
			a.awaitEvent("requests lost n2")
		}))
		if a.mesh.InContact(time.Now()) {
			t.Error("in contact without a link")
		}
	})
}

// TestInContactWithoutLostPeer checks that a node does not wait for a lost peer that is down for a
// third node too. It does wait if its link to the third node is new.
func TestInContactWithoutLostPeer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := hostNode(t, 1)
		b := hostNode(t, 2, "host1")
		c := hostNode(t, 3, "host1", "host2")
		a.awaitUp(b, c)
		b.awaitUp(a, c)
		inContact := func() bool {
			begun := time.Now()
			time.Sleep(time.Millisecond)
			a.mesh.InContact(begun)
			deliver()
			return a.mesh.InContact(begun)
		}
		time.Sleep(rejoinTime)
		c.mesh.Shutdown()
		deliver()
		if !inContact() {
			t.Error("not in contact although the lost peer is down")
		}
		c = hostNode(t, 3, "host1", "host2")
		a.awaitUp(b, c)
		b.mesh.Shutdown()
		deliver()
		if inContact() {
			t.Error("a peer that has just come shows that the lost one is down")
		}
		a.mesh.Shutdown()
		c.mesh.Shutdown()
	})
}

// Messages that are still queued for a slow peer at shutdown are delivered.
func TestShutdownSendsWhatWaits(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a, b, release := blockedPair(t)
		var batch router.Batch
		m := &router.Msg{Subject: []byte("x"), Payload: make([]byte, 64<<10)}
		messages := 0
		for caughtUp := (<-chan struct{})(nil); caughtUp == nil; caughtUp = batch.Flush().Peer {
			a.router.Publish(a.acc, router.FromClient(nil, false, &batch), m)
			messages++
		}
		var shutdown sync.WaitGroup
		shutdown.Go(a.mesh.Shutdown)
		<-a.mesh.ctx.Done()
		close(release)
		shutdown.Wait()
		// The Raft link may end first, so the peer may be reported as down before all messages
		// arrive.
		b.await(t, "every message", func() bool { return len(b.messages) == messages })
	})
}

// A peer that reads nothing does not keep a node from shutting down.
func TestShutdownWithoutAnAnswer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := hostNode(t, 1)
		b := hostNode(t, 2, "host1")
		a.awaitUp(b)
		b.awaitUp(a)
		cutAll(t, 1, 2)
		a.mesh.link(b.id, linkData).ping()
		start := time.Now()
		a.mesh.Shutdown()
		if d := time.Since(start); d > flushTimeout {
			t.Errorf("it took %v", d)
		}
		b.mesh.Shutdown()
	})
}

// A message of the largest configurable size is delivered while another message is queued. The same
// holds for a Raft frame of that size.
func TestLargestMessage(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const largest = 64 << 20
		a := startNode(t, 1, onHost(t, 1), func(cfg *Config) { cfg.MaxPayload = largest })
		b := hostNode(t, 2, "host1")
		var sizes []int
		if _, err := b.router.Subscribe(b.acc, "x", "", func(_ *router.Sub, _ router.Source, m *router.Msg) {
			b.change(func() { sizes = append(sizes, len(m.Payload)) })
		}, router.SubOptions{}); err != nil {
			t.Fatal(err)
		}
		a.awaitUp(b)
		b.awaitUp(a)
		b.fence(a)
		payload := make([]byte, largest)
		for range 2 {
			a.router.Publish(a.acc, router.Internal, &router.Msg{Subject: []byte("x"), Payload: payload})
		}
		b.await(t, "both messages", func() bool { return slices.Equal(sizes, []int{largest, largest}) })
		if !a.mesh.SendRaft(b.id, payload) || !a.mesh.SendRaft(b.id, []byte("behind")) {
			t.Error("a Raft frame was dropped")
		}
		b.await(t, "both Raft frames", func() bool { return len(b.raft) == 2 })
		b.mesh.Shutdown()
		a.mesh.Shutdown()
	})
}
