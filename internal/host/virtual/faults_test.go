package virtual_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
)

// twoHosts is a network with a client host that is connected to a server host.
type twoHosts struct {
	*virtual.Network
	client, server     *virtual.Host
	listener           net.Listener
	atClient, atServer net.Conn
}

var serverIP = netip.MustParseAddr("10.0.0.2")

func withTwoHosts(t *testing.T, test func(t *testing.T, h *twoHosts)) {
	virtualtest.Run(t, func(t *testing.T) {
		h := &twoHosts{Network: virtualtest.Network(t)}
		h.client, h.server = h.NewHost("client", netip.MustParseAddr("10.0.0.1")), h.NewHost("server", serverIP)
		var err error
		h.listener, err = h.server.Listen(":1")
		if err != nil {
			t.Fatal(err)
		}
		h.atClient, err = h.dial()
		if err != nil {
			t.Fatal(err)
		}
		h.atServer = accept(t, h.listener)
		test(t, h)
	})
}

func (h *twoHosts) dial() (net.Conn, error) {
	return base.DialWithin(context.Background(), h.client, "server:1", time.Minute)
}

// wantSilence fails the test if any data arrives within a minute.
func wantSilence(t *testing.T, c net.Conn) {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(time.Minute))
	wantReadError(t, c, os.ErrDeadlineExceeded)
	c.SetReadDeadline(time.Time{})
}

// travel returns how long data takes from one end to the other.
func travel(t *testing.T, from, to net.Conn) time.Duration {
	t.Helper()
	began := time.Now()
	send(t, from, "x")
	wantText(t, to, "x")
	return time.Since(began)
}

func TestNames(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, h *twoHosts) {
		if got, err := h.client.LookupHost(t.Context(), "server"); err != nil || !slices.Equal(got, []string{"10.0.0.2"}) {
			t.Errorf("%v, %v", got, err)
		}
		if _, err := h.client.Dial(t.Context(), "nobody:1"); !errors.As(err, new(*net.DNSError)) {
			t.Errorf("an unknown name: %v", err)
		}
		if _, err := h.client.Listen("server:2"); !errors.Is(err, syscall.EADDRNOTAVAIL) {
			t.Errorf("a listener on the address of another host: %v", err)
		}
	})
}

func TestCut(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, h *twoHosts) {
		h.SetCut("client", "server", true)
		send(t, h.atClient, "waits")
		wantSilence(t, h.atServer)
		if took := travel(t, h.atServer, h.atClient); took != virtual.Latency {
			t.Errorf("the other direction takes %v", took)
		}
		if _, err := h.dial(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a new connection: %v", err)
		}
		h.atClient.Close()
		wantSilence(t, h.atServer)
		time.AfterFunc(time.Second, h.Heal)
		if _, err := h.dial(); err != nil {
			t.Errorf("a connection that waits for the end of the cut: %v", err)
		}
		wantText(t, h.atServer, "waits")
		wantReadError(t, h.atServer, io.EOF)
	})
}

func TestDelay(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, h *twoHosts) {
		h.SetDelay("client", "server", time.Second)
		var took []time.Duration
		for range 100 {
			took = append(took, travel(t, h.atClient, h.atServer))
		}
		if least, most := slices.Min(took), slices.Max(took); least > time.Second/4 || most < time.Second/2 || most > time.Second+virtual.Latency {
			t.Errorf("data takes from %v to %v", least, most)
		}
		const letters = "none overtakes another"
		for _, letter := range letters {
			send(t, h.atClient, string(letter))
		}
		wantText(t, h.atServer, letters)
	})
}

func TestLag(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, h *twoHosts) {
		h.SetLag("client", "server", 3*time.Second)
		for _, c := range []struct{ wait, want time.Duration }{{2 * time.Second, time.Second}, {time.Minute, 3 * time.Second}} {
			time.Sleep(c.wait)
			if took := travel(t, h.atClient, h.atServer); took != c.want+virtual.Latency {
				t.Errorf("data takes %v, want %v", took, c.want)
			}
		}
	})
}

func TestKill(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, h *twoHosts) {
		send(t, h.atServer, "arrived")
		time.Sleep(virtual.Latency)
		send(t, h.atServer, "under way")
		h.server.Kill()
		wantText(t, h.atClient, "arrived")
		wantReadError(t, h.atClient, io.EOF)
		wantWritesToFail(t, h.atClient)
		if _, err := h.dial(); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a new connection: %v", err)
		}
		if _, err := h.server.Listen(":2"); err == nil {
			t.Error("the dead host listens")
		}
		if _, err := h.server.Dial(t.Context(), virtualtest.Listen(t).Addr().String()); err == nil {
			t.Error("the dead host connects")
		}
		if _, err := h.NewHost("server", serverIP).Listen(":1"); err != nil {
			t.Errorf("the next host of that name: %v", err)
		}
		h.listener.Close() // as the dead host does when its goroutines end
		if _, err := h.dial(); err != nil {
			t.Errorf("a connection to the next host: %v", err)
		}
	})
}

func TestLosePower(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, h *twoHosts) {
		h.server.LosePower()
		for range 3 {
			send(t, h.atClient, "in vain")
			wantSilence(t, h.atClient)
		}
		h.NewHost("server", serverIP)
		wantReadError(t, h.atClient, syscall.ECONNRESET)
	})
}

func TestSuspend(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, h *twoHosts) {
		clock := h.server.Clock()
		var done atomic.Int32
		count := func() { done.Add(1) }
		clock.AfterFunc(time.Second, count)
		stopped := clock.AfterFunc(time.Second, func() { t.Error("a timer fires after it was stopped") })
		ticker := clock.NewTicker(time.Second)
		defer ticker.Stop()
		clock.Suspend()
		for _, call := range []func(){
			func() { <-ticker.C() },
			func() { h.atServer.Read(make([]byte, 1)) },
			func() { h.atServer.Write([]byte("late")) },
			func() { h.listener.Accept() },
			func() { h.server.Dial(t.Context(), virtualtest.Listen(t).Addr().String()) },
		} {
			go func() { call(); count() }()
		}
		send(t, h.atClient, "x")
		if _, err := h.dial(); err != nil {
			t.Errorf("the kernel makes no connection: %v", err)
		}
		wantSilence(t, h.atClient)
		if n := done.Load(); n != 0 {
			t.Errorf("%d calls have ended on the suspended host", n)
		}
		stopped.Stop()
		clock.Resume()
		wantText(t, h.atClient, "late")
		time.Sleep(time.Millisecond)
		synctest.Wait()
		if n := done.Load(); n != 6 {
			t.Errorf("%d of 6 calls have ended", n)
		}
	})
}

func TestWrongClock(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, h *twoHosts) {
		clock := h.server.Clock()
		began, elapsed := time.Now(), clock.Elapsed()
		clock.SetAhead(time.Hour)
		h.atServer.SetReadDeadline(clock.Now().Add(time.Second))
		wantReadError(t, h.atServer, os.ErrDeadlineExceeded)
		if time.Since(began) != time.Second || clock.Elapsed()-elapsed != time.Second || clock.Now().Sub(began) != time.Hour+time.Second {
			t.Errorf("the deadline came after %v, at %v", time.Since(began), clock.Now())
		}
	})
}
