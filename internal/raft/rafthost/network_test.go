package rafthost

import (
	"bytes"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"weir/internal/base"
)

// network connects hosts by links that keep the order of frames. Large frames have separate links.
type network struct {
	t     *testing.T
	mu    sync.Mutex
	hosts map[base.NodeID]*Host
	cut   map[[2]base.NodeID]bool
	delay time.Duration
	// slow is the time that each byte takes to reach a node, in addition to delay.
	slow  map[base.NodeID]time.Duration
	drop  float64
	rand  *rand.Rand
	links map[lane]chan delivery
	gates map[base.NodeID]*gate
	sent  int
	bytes int
	done  chan struct{}
	wg    sync.WaitGroup
}

type lane struct {
	ends  [2]base.NodeID
	large bool
}

type delivery struct {
	at    time.Time
	frame []byte
}

func newNetwork(t *testing.T) *network {
	return &network{
		t: t, hosts: map[base.NodeID]*Host{}, cut: map[[2]base.NodeID]bool{}, delay: time.Millisecond,
		rand: rand.New(rand.NewPCG(1, 2)), links: map[lane]chan delivery{}, done: make(chan struct{}),
		gates: map[base.NodeID]*gate{},
	}
}

type port struct {
	n    *network
	from base.NodeID
}

func (p port) Send(to base.NodeID, frame []byte) bool {
	return p.n.send([2]base.NodeID{p.from, to}, frame, false)
}

func (p port) SendLarge(to base.NodeID, size int, fill func([]byte) []byte) bool {
	return p.n.send([2]base.NodeID{p.from, to}, fill(make([]byte, 0, size)), true)
}

func (n *network) send(k [2]base.NodeID, frame []byte, large bool) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	from, to := k[0], k[1]
	if n.cut[k] || n.hosts[from] == nil || n.hosts[to] == nil {
		return false
	}
	if n.drop > 0 && n.rand.Float64() < n.drop {
		return true
	}
	n.sent++
	n.bytes += len(frame)
	link := n.links[lane{k, large}]
	if link == nil {
		link = make(chan delivery, 4096)
		n.links[lane{k, large}] = link
		n.wg.Go(func() { n.carry(k, link) })
	}
	select {
	case link <- delivery{time.Now().Add(n.delay), bytes.Clone(frame)}:
		return true
	default:
		return false
	}
}

func (n *network) carry(k [2]base.NodeID, link chan delivery) {
	for {
		select {
		case <-n.done:
			return
		case d := <-link:
			if wait := time.Until(d.at); wait > 0 {
				time.Sleep(wait)
			}
			n.mu.Lock()
			slow := n.slow[k[1]]
			n.mu.Unlock()
			time.Sleep(slow * time.Duration(len(d.frame)))
			n.gate(k[1]).pass()
			n.mu.Lock()
			h := n.hosts[k[1]]
			cut := n.cut[k]
			n.mu.Unlock()
			if h != nil && !cut {
				h.HandleFrame(k[0], d.frame)
			}
		}
	}
}

func (n *network) set(a, b base.NodeID, cut bool) {
	n.mute(a, b, cut)
	n.mute(b, a, cut)
}

// mute cuts one direction only.
func (n *network) mute(from, to base.NodeID, cut bool) {
	n.mu.Lock()
	n.cut[[2]base.NodeID{from, to}] = cut
	n.mu.Unlock()
}

func (n *network) isolate(a base.NodeID, cut bool) {
	for b := base.NodeID(1); b <= 9; b++ {
		if a != b {
			n.set(a, b, cut)
		}
	}
}

func (n *network) rtt(base.NodeID) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return 2 * n.delay
}

func (n *network) frames() int { n.mu.Lock(); defer n.mu.Unlock(); return n.sent }
