package balance

import (
	"sync"
	"time"

	"weir/internal/base"
)

// A busy durable consumer follows its workers, so that its messages do not pass between servers a
// second time. Its runner finds their node with a Tally. The balancer of the runner's node paces
// the moves. The spreading of consumers leaves such consumers alone (Load.Bind).

// Follower is a node's replica of a stream.
type Follower interface {
	// Follow moves consumers that run on the node to their workers, as far as that is still right.
	Follow(consumers []uint64)
}

// following has the consumers that wait for their move, each at most once.
type following struct {
	turns   base.Coalescer
	mu      sync.Mutex
	waiting map[Follower]map[uint64]struct{}
}

// Follow schedules the move of a consumer to its workers. It does not block.
func (b *Balancer) Follow(s Follower, consumer uint64) {
	f := &b.following
	f.mu.Lock()
	if f.waiting[s] == nil {
		base.Put(&f.waiting, s, map[uint64]struct{}{})
	}
	f.waiting[s][consumer] = struct{}{}
	f.mu.Unlock()
	f.turns.Run(b.cfg.Spawn, b.follow)
}

// follow makes the waiting moves, at the pace of spread.
func (b *Balancer) follow() {
	for pause := stepPause; b.pause(pause); {
		step := b.following.next()
		if len(step) == 0 {
			return
		}
		var underWay sync.WaitGroup
		for s, consumers := range step {
			underWay.Go(func() { s.Follow(consumers) })
		}
		underWay.Wait()
		pause = max(stepPause, time.Duration(len(step))*timePerMove)
	}
}

// next takes up to stepSize waiting consumers.
func (f *following) next() map[Follower][]uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	step, size := map[Follower][]uint64{}, 0
	for s, consumers := range f.waiting {
		for id := range consumers {
			if size == stepSize {
				return step
			}
			step[s], size = append(step[s], id), size+1
			delete(consumers, id)
		}
		delete(f.waiting, s)
	}
	return step
}
