package runner

import (
	"container/heap"
	"math"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/subject"
)

// Scheduler runs runners on a few goroutines, its executors, and wakes them at their deadlines. An
// idle runner costs it nothing.
type Scheduler struct {
	clock base.Clock
	// interest holds the push consumers' runners by deliver subject.
	interest subject.Index[*Runner]

	mu     sync.Mutex
	cond   *sync.Cond
	queue  []*Runner // runners that wait for an executor, each at most once
	busy   int       // executors that are in a turn
	idle   *sync.Cond
	timers timerHeap
	timer  base.Timer
	armed  time.Duration // the elapsed time at which timer fires; forever if it is not set
	closed bool
	done   sync.WaitGroup
}

// runState is the scheduler's state for one runner.
type runState struct {
	queued  bool // in queue
	running bool // on an executor
	again   bool // woken while running
	timer   int  // index in timers + 1; 0: none
	at      time.Duration
}

// forever is an elapsed time that is never reached. Runners are woken by elapsed time, because the
// wall clock may jump.
const forever = time.Duration(math.MaxInt64)

// NewScheduler starts so many goroutines.
func NewScheduler(clock base.Clock, executors int) *Scheduler {
	s := &Scheduler{clock: clock, interest: subject.NewIndex[*Runner](), armed: forever}
	s.cond, s.idle = sync.NewCond(&s.mu), sync.NewCond(&s.mu)
	s.done.Add(executors)
	for range executors {
		go s.execute()
	}
	return s
}

// Stop ends the executors, and waits until they have finished their current turns.
func (s *Scheduler) Stop() {
	s.mu.Lock()
	s.closed = true
	if s.timer != nil {
		s.timer.Stop()
	}
	s.cond.Broadcast()
	s.idle.Broadcast()
	s.mu.Unlock()
	s.done.Wait()
}

func (s *Scheduler) wake(r *Runner) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wakeLocked(r)
}

func (s *Scheduler) wakeLocked(r *Runner) {
	switch {
	case r.scheduling.running:
		r.scheduling.again = true
	case !r.scheduling.queued:
		r.scheduling.queued = true
		s.queue = append(s.queue, r)
		s.cond.Signal()
	}
}

// InterestChanged wakes the push consumers, of any account, whose deliver subject overlaps subj.
func (s *Scheduler) InterestChanged(subj string) {
	if s.interest.Len() == 0 {
		return
	}
	s.interest.Overlapping(subj, func(_, _ string, r *Runner) bool {
		s.wake(r)
		return true
	})
}

func (s *Scheduler) execute() {
	defer s.done.Done()
	scratch := newScratch()
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		for len(s.queue) == 0 && !s.closed {
			s.cond.Wait()
		}
		if s.closed {
			return
		}
		r := s.queue[0]
		s.queue[0] = nil
		s.queue = s.queue[1:]
		r.scheduling.queued, r.scheduling.running, r.scheduling.again = false, true, false
		s.busy++
		s.mu.Unlock()
		more, at := r.step(scratch)
		s.mu.Lock()
		switch {
		case more:
		case r.done:
			s.forgetLocked(r)
		default:
			s.atLocked(r, at)
		}
		s.busy--
		r.scheduling.running = false
		if more || r.scheduling.again {
			s.wakeLocked(r)
		}
		if len(s.queue) == 0 && s.busy == 0 {
			s.idle.Broadcast()
		}
	}
}

// atLocked schedules a turn for r at an elapsed time. If r already has an earlier timer, that timer
// stays, and r gets a needless turn. Most timers are ack deadlines that an ack makes obsolete, and
// moving the timer each time would cost more.
func (s *Scheduler) atLocked(r *Runner, at time.Duration) {
	switch {
	case at == forever:
		return
	case r.scheduling.timer == 0:
		r.scheduling.at = at
		heap.Push(&s.timers, r)
	case at < r.scheduling.at:
		r.scheduling.at = at
		heap.Fix(&s.timers, r.scheduling.timer-1)
	default:
		return
	}
	s.armLocked()
}

// forgetLocked removes the timer of a runner that has ended.
func (s *Scheduler) forgetLocked(r *Runner) {
	if r.scheduling.timer > 0 {
		heap.Remove(&s.timers, r.scheduling.timer-1)
	}
}

// armLocked sets the clock's timer for the earliest deadline.
func (s *Scheduler) armLocked() {
	if len(s.timers) == 0 || s.closed {
		return
	}
	first := s.timers[0].scheduling.at
	if first >= s.armed {
		return
	}
	s.armed = first
	d := max(first-s.clock.Elapsed(), 0)
	if s.timer == nil {
		s.timer = s.clock.AfterFunc(d, s.fire)
		return
	}
	s.timer.Reset(d)
}

func (s *Scheduler) fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.armed = forever
	now := s.clock.Elapsed()
	for len(s.timers) > 0 && s.timers[0].scheduling.at <= now {
		r := heap.Pop(&s.timers).(*Runner)
		s.wakeLocked(r)
	}
	s.armLocked()
}

// timerHeap orders runners by their deadlines.
type timerHeap []*Runner

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].scheduling.at < h[j].scheduling.at }
func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].scheduling.timer, h[j].scheduling.timer = i+1, j+1
}
func (h *timerHeap) Push(x any) {
	r := x.(*Runner)
	*h = append(*h, r)
	r.scheduling.timer = len(*h)
}
func (h *timerHeap) Pop() any {
	old := *h
	r := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	r.scheduling.timer = 0
	return r
}

// Drain returns once no runner is queued or running.
func (s *Scheduler) Drain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.closed && (len(s.queue) > 0 || s.busy > 0) {
		s.idle.Wait()
	}
}
