package base

import (
	"slices"
	"sync"
	"time"
)

// Turns limits how many callers do CPU-heavy work at a time, and serves the newest waiter first.
// After a restart, clients arrive faster than they can be admitted, and each gives up after a few
// seconds to retry later. If they were served in order of arrival, each would have left just before
// its turn.
type Turns struct {
	mu      sync.Mutex
	free    int
	waiting []chan struct{} // the newest last
}

// NewTurns returns turns for n callers at a time.
func NewTurns(n int) *Turns { return &Turns{free: n} }

// Take waits at most limit for a turn, and reports whether it got one. If so, the caller must call
// Done.
func (t *Turns) Take(limit time.Duration) bool {
	t.mu.Lock()
	if t.free > 0 {
		t.free--
		t.mu.Unlock()
		return true
	}
	turn := make(chan struct{})
	t.waiting = append(t.waiting, turn)
	t.mu.Unlock()
	late := SystemClock.NewTicker(limit)
	defer late.Stop()
	select {
	case <-turn:
		return true
	case <-late.C():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(t.waiting, turn)
	if i < 0 {
		return true // the turn was granted in the meantime
	}
	t.waiting = slices.Delete(t.waiting, i, i+1)
	return false
}

// Done ends a turn.
func (t *Turns) Done() {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := len(t.waiting) - 1
	if last < 0 {
		t.free++
		return
	}
	close(t.waiting[last])
	t.waiting = slices.Delete(t.waiting, last, last+1)
}
