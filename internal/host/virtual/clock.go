package virtual

import (
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"weir/internal/base"
)

// Clock is the clock of a host. It can be set to a wrong time. It can also suspend the host, as
// SIGSTOP suspends a process: time passes, but no timer fires and the host's connections stand
// still.
type Clock struct {
	ahead     atomic.Int64 // in nanoseconds
	monotonic atomic.Bool  // see KeepMonotonic

	mu      sync.Mutex
	resumed chan struct{} // closed by Resume; nil while the host is not suspended
	held    []func()      // the functions of timers that fell due while it was suspended
}

var _ base.Clock = (*Clock)(nil)

// Now implements base.Clock.
func (c *Clock) Now() time.Time {
	t := now().Add(c.Ahead())
	if c.monotonic.Load() {
		return withMonotonic(t, c.Elapsed())
	}
	return t
}

// KeepMonotonic gives all later times of the clock a monotonic reading, as a machine's clock does
// and virtual time does not. SetAhead then changes the time of day, but no difference of two times.
func (c *Clock) KeepMonotonic() { c.monotonic.Store(true) }

// realTime has a monotonic reading, because it is read outside of virtual time.
var realTime = now()

// withMonotonic returns t with a monotonic reading. Package time has no function for that, and
// keeps the reading in the second word of a time.
func withMonotonic(t time.Time, reading time.Duration) time.Time {
	t = realTime.Add(t.Round(0).Sub(realTime))
	(*[2]time.Duration)(unsafe.Pointer(&t))[1] = reading
	return t
}

// Elapsed implements base.Clock.
func (c *Clock) Elapsed() time.Duration { return base.SystemClock.Elapsed() }

// Ahead returns how far the clock is ahead of the right time.
func (c *Clock) Ahead() time.Duration { return time.Duration(c.ahead.Load()) }

// SetAhead sets the clock to the right time plus d.
func (c *Clock) SetAhead(d time.Duration) { c.ahead.Store(int64(d)) }

// Suspend holds the host's timers, reads and writes until Resume.
func (c *Clock) Suspend() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.resumed == nil {
		c.resumed = make(chan struct{})
	}
}

// Resume fires the timers that have fallen due, all at once.
func (c *Clock) Resume() {
	c.mu.Lock()
	held := c.held
	c.held = nil
	if c.resumed != nil {
		close(c.resumed)
		c.resumed = nil
	}
	c.mu.Unlock()
	for _, f := range held {
		go f()
	}
}

// IsSuspended reports whether Suspend was called last, and not Resume.
func (c *Clock) IsSuspended() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.resumed != nil
}

// await waits while the host is suspended, and releases the caller's lock meanwhile.
func (c *Clock) await(held sync.Locker) {
	c.mu.Lock()
	resumed := c.resumed
	c.mu.Unlock()
	if resumed != nil {
		held.Unlock()
		<-resumed
		held.Lock()
	}
}

// run calls f, at once or when the host is resumed.
func (c *Clock) run(f func()) {
	c.mu.Lock()
	if c.resumed != nil {
		c.held = append(c.held, f)
		c.mu.Unlock()
		return
	}
	c.mu.Unlock()
	f()
}

// AfterFunc runs f after d, but not while the host is suspended.
func (c *Clock) AfterFunc(d time.Duration, f func()) base.Timer {
	t := &timer{}
	t.Timer = base.SystemClock.AfterFunc(d, func() {
		life := t.life.Load()
		c.run(func() {
			if t.life.Load() == life {
				f()
			}
		})
	})
	return t
}

// timer drops a call that was held back if the timer is stopped or reset meanwhile.
type timer struct {
	base.Timer
	life atomic.Int64 // counts the stops and resets
}

func (t *timer) Stop() bool {
	t.life.Add(1)
	return t.Timer.Stop()
}

func (t *timer) Reset(d time.Duration) bool {
	t.life.Add(1)
	return t.Timer.Reset(d)
}

// NewTicker ticks every d, but not while the host is suspended.
func (c *Clock) NewTicker(d time.Duration) base.Ticker {
	t := &ticker{c: make(chan time.Time, 1)}
	tick := func() { t.tick(c.Now(), d) }
	t.mu.Lock()
	defer t.mu.Unlock()
	t.next = base.SystemClock.AfterFunc(d, func() { c.run(tick) })
	return t
}

type ticker struct {
	c       chan time.Time
	mu      sync.Mutex
	next    base.Timer
	stopped bool
}

func (t *ticker) tick(now time.Time, next time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		return
	}
	select {
	case t.c <- now:
	default:
	}
	t.next.Reset(next)
}

func (t *ticker) C() <-chan time.Time { return t.c }

func (t *ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	t.next.Stop()
}
