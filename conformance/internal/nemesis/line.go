package nemesis

import (
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"time"
)

// Line is a TCP proxy to a server that fails as long-distance links do: it is slow, breaks, stalls,
// and may be lost with only one end noticing.
type Line struct {
	net.Listener
	to    string
	delay time.Duration // in each direction

	mu      sync.Mutex
	blocked bool          // new connections are closed at once
	still   chan struct{} // closed when a stall ends; nil while data flows
	pairs   [][2]net.Conn // the dialler's end and the server's end of each connection
	held    []net.Conn    // the server's ends that stay open after CutSilently
}

// StartLine starts a line to an address, which ends with the test.
func StartLine(t *testing.T, to string, delay ...time.Duration) *Line {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &Line{Listener: listener, to: to}
	if len(delay) > 0 {
		l.delay = delay[0]
	}
	var running sync.WaitGroup
	running.Go(func() { l.serve(&running) })
	t.Cleanup(func() {
		listener.Close()
		l.Mend()
		l.Block()
		running.Wait()
	})
	return l
}

func (l *Line) serve(running *sync.WaitGroup) {
	for {
		from, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue
		}
		to, err := net.Dial("tcp", l.to)
		if err != nil {
			from.Close()
			continue
		}
		if !l.add(from, to) {
			from.Close()
			to.Close()
			continue
		}
		running.Go(func() { l.carry(from, to) })
		running.Go(func() { l.carry(to, from) })
	}
}

func (l *Line) add(from, to net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.blocked {
		l.pairs = append(l.pairs, [2]net.Conn{from, to})
	}
	return !l.blocked
}

// IsIdle reports whether the line is unused.
func (l *Line) IsIdle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.pairs) == 0
}

// carry copies one direction of a connection, and delays each piece by the line's delay.
func (l *Line) carry(from, to net.Conn) {
	type piece struct {
		due  time.Time
		data []byte
	}
	pieces := make(chan piece, 1<<10)
	go func() {
		defer close(pieces)
		for {
			buf := make([]byte, 32<<10)
			n, err := from.Read(buf)
			if n > 0 {
				pieces <- piece{time.Now().Add(l.delay), buf[:n]}
			}
			if err != nil {
				return
			}
		}
	}()
	for p := range pieces {
		time.Sleep(time.Until(p.due))
		l.awaitMove()
		if _, err := to.Write(p.data); err != nil {
			l.end(from)
		}
	}
	l.end(to)
}

// end closes one end of a connection, unless CutSilently keeps it open.
func (l *Line) end(nc net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Contains(l.held, nc) {
		nc.Close()
	}
}

// CutSilently closes the connections at the dialling end only. The server receives nothing more,
// and does not learn why.
func (l *Line) CutSilently() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, pair := range l.pairs {
		l.held = append(l.held, pair[1])
		pair[0].Close()
	}
	l.pairs = nil
}

// Cut ends the connections for both ends. New ones can be made at once.
func (l *Line) Cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cutLocked()
}

// Block cuts all connections, and refuses new connections until Mend.
func (l *Line) Block() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.blocked = true
	l.cutLocked()
}

// Stall holds back all data on the line until Mend.
func (l *Line) Stall() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.still == nil {
		l.still = make(chan struct{})
	}
}

func (l *Line) awaitMove() {
	l.mu.Lock()
	still := l.still
	l.mu.Unlock()
	if still != nil {
		<-still
	}
}

// Mend ends a block or a stall. It also closes the ends that CutSilently left open, so that servers
// notice the loss.
func (l *Line) Mend() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.blocked = false
	if l.still != nil {
		close(l.still)
		l.still = nil
	}
	for _, nc := range l.held {
		nc.Close()
	}
	l.held = nil
}

func (l *Line) cutLocked() {
	for _, pair := range l.pairs {
		pair[0].Close()
		pair[1].Close()
	}
	l.pairs = nil
}
