package sockets

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
)

// accepting runs Accept until the test ends, and returns a function that connects to it.
func accepting(t *testing.T, take func(net.Conn)) (dial func() net.Conn) {
	listener := virtualtest.Listen(t)
	var running sync.WaitGroup
	running.Go(func() { Accept(listener, base.SystemClock, base.NopLogger{}, "Peers", take) })
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return func() net.Conn { return virtualtest.Dial(t, listener.Addr().String()) }
}

// Peers that give up after two seconds all get in, although the server needs ten seconds for them.
// The sleep stands for the processor time of a handshake.
func TestCrowdGetsIn(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const peers, patience = 1000, 2 * time.Second
		var handshakes, in atomic.Int64
		dial := accepting(t, func(nc net.Conn) {
			handshakes.Add(1)
			time.Sleep(10 * time.Millisecond)
			nc.Write([]byte("+"))
			nc.Close()
		})
		var all sync.WaitGroup
		for i := range peers {
			all.Go(func() {
				for range 10 {
					nc := dial()
					nc.SetReadDeadline(time.Now().Add(patience))
					n, _ := nc.Read(make([]byte, 1))
					nc.Close()
					if n > 0 {
						in.Add(1)
						return
					}
					time.Sleep(time.Duration(i) * time.Second / peers)
				}
			})
		}
		all.Wait()
		if in.Load() != peers || handshakes.Load() > peers*3/2 {
			t.Errorf("%d of %d peers are in, after %d handshakes", in.Load(), peers, handshakes.Load())
		}
	})
}

// A server that keeps up takes a burst at once and in order, including peers that have sent their
// data and closed the connection.
func TestBurstIsTakenInOrder(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const peers = 250
		taken, open := make(chan net.Conn, peers), make(chan struct{})
		dial := accepting(t, func(nc net.Conn) {
			<-open
			taken <- nc
		})
		for i := range peers {
			nc := dial()
			nc.Write([]byte{byte(i)})
			nc.Close()
		}
		began := time.Now()
		close(open)
		for i := range peers {
			if got, _ := io.ReadAll(<-taken); len(got) != 1 || got[0] != byte(i) {
				t.Fatalf("connection %d has sent %v", i, got)
			}
		}
		if took := time.Since(began); took > 20*time.Millisecond {
			t.Errorf("took %v", took)
		}
	})
}

// Attempts that their peers have given up without closing them do not use up the server's files.
func TestStaleConnectionsAreBounded(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		a := newArrivals(base.SystemClock)
		defer a.close()
		a.keep = 3
		var peers []net.Conn
		for range 2 * a.keep {
			peer, nc := net.Pipe()
			peers = append(peers, peer)
			a.add(nc)
		}
		time.Sleep(givenUp)
		if round, more := a.next(len(peers)); len(round) != a.keep || more {
			t.Fatalf("%d connections are left", len(round))
		}
		if _, err := peers[0].Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the oldest connection is not closed: %v", err)
		}
	})
}
