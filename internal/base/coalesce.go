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
	mu    sync.Mutex
	again map[K]bool // has each running key; true if another run was requested
}

// Run is Coalescer.Run for a key.
func (c *Coalescers[K]) Run(spawn func(func()), key K, do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, runs := c.again[key]
	Put(&c.again, key, runs)
	if !runs {
		spawn(func() {
			for again := true; again; again = c.continues(key) {
				do()
			}
		})
	}
}

func (c *Coalescers[K]) continues(key K) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	again := c.again[key]
	c.again[key] = false
	if !again {
		delete(c.again, key)
	}
	return again
}
