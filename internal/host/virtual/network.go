// Package virtual is a TCP network in memory, with hosts that can be suspended, killed and cut off
// from each other. It uses no socket, so whole servers and their clients can run in the virtual
// time of testing/synctest. It works in real time, too.
//
// A Network has Hosts. A Host stands for one process from its start to its end: it is the
// base.Network of that process, and has the process's Clock. A connection is reliable and ordered,
// and its data takes some time to arrive. Without that delay, a client that repeats a request in a
// loop would keep virtual time from passing.
package virtual

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"weir/internal/base"
)

// Latency is the least time that data takes from one host to another.
const Latency = 100 * time.Microsecond

// firstFreePort is the first port that the network chooses itself.
const firstFreePort = 32768

// Network connects hosts. Its methods name hosts as NewHost did, so a fault stays in force for the
// next host of the same name.
type Network struct {
	// mu guards the network with all its hosts, listeners and connections.
	mu        sync.Mutex
	random    *rand.Rand
	jitter    time.Duration
	ips       map[string]netip.Addr // by the name of a host
	listeners map[netip.AddrPort]*listener
	conns     map[*conn]struct{} // open ends of connections
	ports     int                // how many ports the network has chosen
	faults    map[direction]fault
	lines     map[direction]line
}

// direction is the way from one host to another, by their names.
type direction struct{ from, to string }

// fault is what is wrong with a direction.
type fault struct {
	cut   bool
	delay time.Duration // the most that is added at random to the latency
	rate  int           // see SetRate
	// The lag grows from lagSince on, until it reaches lagLimit.
	lagSince time.Time
	lagLimit time.Duration
}

func (f fault) lag() time.Duration { return min(now().Sub(f.lagSince)/2, f.lagLimit) }

// NewNetwork returns a network in which all data takes exactly Latency.
func NewNetwork() *Network { return NewJitteryNetwork(rand.New(rand.NewPCG(0, 0)), 0) }

// NewJitteryNetwork returns a network that adds up to jitter to the latency of each write.
func NewJitteryNetwork(random *rand.Rand, jitter time.Duration) *Network {
	return &Network{
		random: random, jitter: jitter, ips: map[string]netip.Addr{"localhost": Loopback},
		listeners: map[netip.AddrPort]*listener{}, conns: map[*conn]struct{}{}, faults: map[direction]fault{},
		lines: map[direction]line{},
	}
}

// SetCut cuts or mends the direction from one host to another. While it is cut, data and new
// connections wait, and neither end is told.
func (n *Network) SetCut(from, to string, cut bool) {
	n.change(direction{from, to}, func(f *fault) { f.cut = cut })
}

// IsCut reports whether the direction from one host to another is cut.
func (n *Network) IsCut(from, to string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.faults[direction{from, to}].cut
}

// SetDelay adds up to delay to the latency of each write from one host to another.
func (n *Network) SetDelay(from, to string, delay time.Duration) {
	n.change(direction{from, to}, func(f *fault) { f.delay = delay })
}

// SetLag makes a direction behave like a line that carries less than is sent: it falls behind by
// half a second in each second, up to limit. The receiver never stops hearing from the sender.
func (n *Network) SetLag(from, to string, limit time.Duration) {
	n.change(direction{from, to}, func(f *fault) { f.lagSince, f.lagLimit = now().Add(-2*f.lag()), limit })
}

// SetRate limits each connection from one host to another to so many bytes a second; 0 is no limit.
func (n *Network) SetRate(from, to string, rate int) {
	n.change(direction{from, to}, func(f *fault) { f.rate = rate })
}

func (n *Network) change(d direction, change func(*fault)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f := n.faults[d]
	change(&f)
	n.faults[d] = f
	n.wakeAll()
}

// Heal ends all cuts, delays, lags and limits of the rate.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.faults)
	n.wakeAll()
}

// Close closes all listeners and connections.
func (n *Network) Close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range n.listeners {
		l.close()
	}
	for c := range n.conns {
		c.close()
	}
}

// FreePort returns a port that the network has not given out before. After 32,768 ports it begins
// again.
func (n *Network) FreePort() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return int(n.freePort())
}

func (n *Network) freePort() uint16 {
	n.ports++
	return uint16(firstFreePort + (n.ports-1)%firstFreePort)
}

func (n *Network) wakeAll() {
	for c := range n.conns {
		c.in.changed.Broadcast()
	}
}

// latency returns a random latency for data that is sent now.
func (n *Network) latency(d direction) time.Duration {
	f := n.faults[d]
	return Latency + n.lines[d].Delay + n.upTo(n.jitter) + n.upTo(f.delay) + f.lag()
}

func (n *Network) upTo(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(n.random.Int64N(int64(d)))
}

// now is the right time, from which the clocks of hosts may differ.
func now() time.Time { return base.SystemClock.Now() }
