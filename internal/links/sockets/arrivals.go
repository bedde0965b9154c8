package sockets

import (
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/host/limits"
)

// arrivals holds accepted connections until the processors have time for their handshakes.
//
// After a restart, peers may arrive faster than the server can greet them, and each gives up after
// a second or two and tries again. If the server began all handshakes at once, or in the order of
// arrival, it would finish none in time. So it begins a few, lets all other work run, and then
// begins the newest few. No connection waits for another peer, so silent peers delay nobody.
type arrivals struct {
	clock base.Clock
	keep  int           // maxStale, or less on a machine that allows few open files
	wake  chan struct{} // closed when the listener is

	mu      sync.Mutex
	waiting []arrival     // the newest last
	swept   time.Duration // when the peers that have left were last looked for
}

type arrival struct {
	net.Conn
	at time.Duration // in Clock.Elapsed time
}

const (
	// quickRound is the longest round after which the next one begins more handshakes. It is
	// longer than the pauses of a container that has used up its share of the processors.
	quickRound = 400 * time.Millisecond
	// inOrder is how long connections may wait before the newest go first.
	inOrder = 250 * time.Millisecond
	// givenUp is the wait after which a connection that its peer has closed is dropped. Before
	// that, the peer may have sent all that it had without waiting for an answer.
	givenUp = 2 * time.Second
	// maxStale is how many connections may wait for longer than givenUp. Some clients, such as that
	// for Go, do not close the attempts that they have given up, and each costs an open file.
	maxStale = 4096
)

func newArrivals(clock base.Clock) *arrivals {
	a := &arrivals{clock: clock, keep: maxStale, wake: make(chan struct{}, 1)}
	if files := limits.ReservedFiles(); files > 0 {
		a.keep = min(a.keep, files/4)
	}
	return a
}

func (a *arrivals) add(nc net.Conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waiting = append(a.waiting, arrival{nc, a.clock.Elapsed()})
	base.Wake(a.wake)
}

// serve passes the connections to take, in rounds, until wake is closed.
func (a *arrivals) serve(take func(net.Conn)) {
	least := min(2*limits.Processors(), 32)
	for range a.wake {
		for most, more := least, true; more; {
			began := a.clock.Elapsed()
			var round []arrival
			round, more = a.next(most)
			for _, c := range round {
				take(c.Conn)
			}
			runtime.Gosched()
			if more { // Go looks for the peers' answers only when it has nothing else to run
				base.Sleep(a.clock, time.Millisecond, nil)
				runtime.Gosched()
			}
			if a.clock.Elapsed()-began <= quickRound {
				most += least
			} else {
				most = max(least, most/2)
			}
		}
	}
}

// next removes up to most connections, and reports whether others remain.
func (a *arrivals) next(most int) (round []arrival, more bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.clock.Elapsed()
	drop := func(c arrival) bool {
		hasLeft := now-c.at >= givenUp && HasClosed(c.Conn)
		if hasLeft {
			c.Close()
		}
		return hasLeft
	}
	if now-a.swept >= givenUp {
		a.waiting, a.swept = slices.DeleteFunc(a.waiting, drop), now
		for len(a.waiting) > a.keep && now-a.waiting[a.keep].at >= givenUp {
			a.waiting[0].Close()
			a.waiting = a.waiting[1:]
		}
	}
	from, n := 0, min(most, len(a.waiting))
	if n > 0 && now-a.waiting[0].at > inOrder {
		from = len(a.waiting) - n
	}
	round = slices.Clone(a.waiting[from : from+n])
	a.waiting = slices.Delete(a.waiting, from, from+n)
	return slices.DeleteFunc(round, drop), len(a.waiting) > 0
}

// close drops the connections that wait, and makes serve return.
func (a *arrivals) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.waiting {
		c.Close()
	}
	a.waiting = nil
	close(a.wake)
}
