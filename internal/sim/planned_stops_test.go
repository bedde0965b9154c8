package sim

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/protocol/api"
)

// TestPlannedStops restarts the servers one after the other, by a shutdown or through lame duck
// mode, while messages flow to workers of all libraries on the server that stops. Each worker must
// get the first delivery of every message, whatever its ack policy is and wherever its consumer
// runs.
func TestPlannedStops(t *testing.T) {
	eachSeed(t, *seeds/3, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			o := Options{Nodes: 3}
			if seed%4 == 0 {
				o.Nodes = 1
			}
			runStock(t, seed, o, varyAcks, (*stock).playPlannedStops)
		})
	})
}

// varyAcks gives each ack policy to two consumers, of which one has max_deliver.
func varyAcks(w *world, list []api.ConsumerCreateRequest) {
	policies := []api.AckPolicy{api.AckNone, api.AckAll, api.AckExplicit}
	for i, at := range w.rand.Perm(len(list)) {
		list[at].Config.AckPolicy, list[at].Config.MaxDeliver = policies[i%3], 5*(i/3)
	}
}

func (s *stock) playPlannedStops() {
	w := s.world
	s.workers = w.hireStock(w.nodes[0].life)
	for i, n := range w.nodes {
		next := w.nodes[(i+1)%len(w.nodes)]
		s.runOn(w.nodes[w.rand.IntN(len(w.nodes))])
		for _, other := range w.nodes {
			w.network.SetDelay(other.name, n.name, w.between(time.Millisecond, 10*time.Millisecond))
		}
		s.stopUnderLoad(n, next.life)
		w.startNode(n)
		s.reconnect(next)
		sleep(2 * time.Second)
	}
	last := w.lastOf(stockStream)
	eachWorker(s.workers, func(worker *stockWorker) {
		var lost []uint64
		for seq := uint64(1); seq <= last; seq++ {
			if !worker.firsts[seq] {
				lost = append(lost, seq)
			}
		}
		if lost != nil || last == 0 {
			w.fail("of %d messages, %s has missed the first delivery of %v", last, worker.name, lost)
		}
	})
}

// stopUnderLoad stops a server while a client of the server at publishes.
func (s *stock) stopUnderLoad(n *node, at *life) {
	const grace = 10 * time.Second // the default of lame duck mode
	lead, isLameDuck := s.world.between(50*time.Millisecond, 100*time.Millisecond), s.world.chance(30)
	pause := 4 * time.Millisecond
	var stopping sync.WaitGroup
	if isLameDuck {
		pause *= 5 // it takes seconds
		l := n.life
		l.ending.Store(true)
		stopping.Go(func() { l.server.LameDuck(s.world.over) })
		sleep(grace - lead)
	}
	var publisher sync.WaitGroup
	publisher.Go(func() {
		for !s.allDisconnected() {
			at.say("stock", "", nil, nil)
			sleep(pause)
		}
	})
	sleep(lead)
	stopping.Wait()
	s.world.logf("stop %s, after lame duck mode: %t", n.name, isLameDuck)
	n.stop()
	publisher.Wait()
}

func (s *stock) allDisconnected() bool {
	all := true
	eachWorker(s.workers, func(w *stockWorker) { all = all && w.conn.closed.Load() })
	return all
}
