package base

import (
	"sync"
	"sync/atomic"
)

// Coalescer runs a task at most once at a time. Any number of requests during a run cause exactly
// one more run.
type Coalescer struct {
	asked atomic.Int32 // requests since the current run began; 0 if none is running
}

// Run uses spawn to start a goroutine that calls do. If one is already running, it calls do once
// more instead.
func (c *Coalescer) Run(spawn func(func()), do func()) {
	if c.asked.Add(1) > 1 {
		return
	}
	spawn(func() {
		for {
			c.asked.Store(1)
			do()
			if c.asked.CompareAndSwap(1, 0) {
				return
			}
		}
	})
}

// IsAsked reports, during a run, whether another run will follow.
func (c *Coalescer) IsAsked() bool { return c.asked.Load() > 1 }

// Coalescers is a Coalescer for each key.
type Coalescers[K comparable] struct {
	mu   sync.Mutex
	next map[K]func() // has each running key; nil unless another run was requested
}

// Run is Coalescer.Run for a key, except that the next run calls the latest request's do. An
// earlier one may refer to something that has been replaced, such as a closed store.
func (c *Coalescers[K]) Run(spawn func(func()), key K, do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, runs := c.next[key]; runs {
		c.next[key] = do
		return
	}
	Put(&c.next, key, nil)
	spawn(func() {
		for do := do; do != nil; do = c.takeNext(key) {
			do()
		}
	})
}

func (c *Coalescers[K]) takeNext(key K) func() {
	c.mu.Lock()
	defer c.mu.Unlock()
	do := c.next[key]
	c.next[key] = nil
	if do == nil {
		delete(c.next, key)
	}
	return do
}
