package runner

import (
	"container/heap"
	"math"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/base/fair"
	"weir/internal/host/limits"
	"weir/internal/protocol/subject"
)

// Scheduler runs runners on a few goroutines, its executors, and wakes them at their deadlines. An
// idle runner costs it nothing. Turns that make a long search run on other goroutines, its
// searchers. Its fetchers wait for the disk. Accounts take turns in each pool.
type Scheduler struct {
	clock base.Clock
	// interest holds the push consumers' runners by deliver subject.
	interest subject.Index[*Runner]

	mu                             sync.Mutex
	executors, searchers, fetchers lane
	turnEnded                      sync.Cond
	timers                         timerHeap
	timer                          base.Timer
	armed                          time.Duration // the elapsed time at which timer fires; forever if it is not set
	closed                         bool
	lastTurn                       uint64   // counts the turns that have begun
	turns                          []uint64 // the numbers of those that have not ended, in ascending order
	done                           sync.WaitGroup
	// spare has the memory of finished turns. The next turn takes the last one, so there are only
	// as many as there ever were turns at once, however many goroutines take turns.
	spare []*scratch
}

// lane has the runners that wait for the goroutines of one pool, each at most once.
type lane struct {
	line  fair.Line[*Runner]
	ready sync.Cond
}

func (l *lane) push(r *Runner) {
	l.line.Push(r.env.Account, r)
	l.signal()
}

func (l *lane) signal() {
	if l.line.Ready() {
		l.ready.Signal()
	}
}

// runState is the scheduler's state for one runner.
type runState struct {
	queued  bool // waits for an executor
	awaits  bool // waits for a searcher or a fetcher
	fetched bool // a fetcher has finished since the last turn began
	claimed bool // a searcher waits for the end of the current turn
	running bool // in a turn
	again   bool // woken while running
	backlog bool // the last turn has left work undone
	timer   int  // index in timers + 1; 0: none
	at      time.Duration
	fetch   func() // what the fetcher has to do
}

// forever is an elapsed time that is never reached. Runners are woken by elapsed time, because the
// wall clock may jump.
const forever = time.Duration(math.MaxInt64)

// NewScheduler starts the goroutines of all pools.
func NewScheduler(clock base.Clock, sizes limits.Sizing) *Scheduler {
	s := &Scheduler{clock: clock, interest: subject.NewIndex[*Runner](), armed: forever}
	s.turnEnded.L = &s.mu
	s.start(&s.executors, sizes.Executors, s.executeLocked)
	s.start(&s.searchers, sizes.Searchers, s.searchLocked)
	s.start(&s.fetchers, sizes.Fetchers, s.fetchLocked)
	return s
}

func (s *Scheduler) start(l *lane, p limits.Pool, run func(*Runner)) {
	l.line.Share, l.ready.L = p.OfAccount, &s.mu
	for range p.Size {
		s.done.Go(func() { s.serve(l, run) })
	}
}

// Stop ends the goroutines, and waits until they have finished their current turns.
func (s *Scheduler) Stop() {
	s.mu.Lock()
	s.closed = true
	if s.timer != nil {
		s.timer.Stop()
	}
	s.executors.ready.Broadcast()
	s.searchers.ready.Broadcast()
	s.fetchers.ready.Broadcast()
	s.turnEnded.Broadcast()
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
		s.queueLocked(r)
		s.executors.signal()
	}
}

// queueLocked makes a runner wait for an executor. Consumers that keep up with their streams pass
// those that work on a backlog.
func (s *Scheduler) queueLocked(r *Runner) {
	r.scheduling.queued = true
	if r.scheduling.backlog {
		s.executors.line.PushBulk(r.env.Account, r)
	} else {
		s.executors.line.Push(r.env.Account, r)
	}
}

// InterestChanged wakes the push consumers, of any account, whose deliver subject overlaps subj.
func (s *Scheduler) InterestChanged(subj string) {
	if s.interest.Len() == 0 {
		return
	}
	s.interest.Overlapping(subj, func(deliverSubject, _ string, r *Runner) bool {
		if deliverSubject == subj {
			r.resubscribed.Store(true)
		}
		s.wake(r)
		return true
	})
}

// serve passes the runners of a lane to run, with mu held, until the scheduler stops.
func (s *Scheduler) serve(l *lane, run func(*Runner)) {
	s.mu.Lock()
	for !s.closed {
		if !l.line.Ready() {
			l.ready.Wait()
			continue
		}
		account, r := l.line.Start()
		l.signal()
		run(r)
		l.line.Done(account)
		s.turnEnded.Broadcast()
	}
	s.mu.Unlock()
}

func (s *Scheduler) executeLocked(r *Runner) {
	r.scheduling.queued = false
	if r.scheduling.running || r.scheduling.claimed { // by a searcher
		r.scheduling.again = true
		return
	}
	if s.turnLocked(r, (*Runner).step) {
		// This executor returns to the line next, so no other has to be woken.
		s.queueLocked(r)
	}
}

func (s *Scheduler) searchLocked(r *Runner) {
	r.scheduling.claimed = true
	for r.scheduling.running {
		s.turnEnded.Wait()
	}
	r.scheduling.claimed, r.scheduling.awaits = false, false
	if s.turnLocked(r, (*Runner).searchStep) {
		s.wakeLocked(r)
	}
}

// fetchLocked waits for the disk, while the runner has its turns on the executors.
func (s *Scheduler) fetchLocked(r *Runner) {
	fetch := r.scheduling.fetch
	s.mu.Unlock()
	if !r.isEnding() {
		fetch()
	}
	s.mu.Lock()
	r.scheduling.fetch, r.scheduling.fetched = nil, true
	s.wakeLocked(r)
}

// turnLocked runs one turn without the lock, and schedules a later turn, a search or a fetch. It
// reports whether the runner needs another turn at once.
func (s *Scheduler) turnLocked(r *Runner, step func(*Runner, *scratch) (bool, time.Duration)) (again bool) {
	r.scheduling.running, r.scheduling.again = true, false
	if r.scheduling.fetched {
		r.scheduling.fetched, r.scheduling.awaits, r.awaitsStore = false, false, false
	}
	s.lastTurn++
	turn := s.lastTurn
	s.turns = append(s.turns, turn)
	var memory *scratch
	if n := len(s.spare); n > 0 {
		memory, s.spare = s.spare[n-1], s.spare[:n-1]
	}
	s.mu.Unlock()
	if memory == nil {
		memory = newScratch()
	}
	more, at := step(r, memory)
	s.mu.Lock()
	s.spare = append(s.spare, memory)
	s.turns = slices.DeleteFunc(s.turns, func(t uint64) bool { return t == turn })
	switch {
	case more:
	case r.done:
		s.forgetLocked(r)
	default:
		s.atLocked(r, at)
	}
	r.scheduling.running, r.scheduling.backlog = false, more || r.awaitsStore
	if r.awaitsStore && !r.scheduling.awaits {
		r.scheduling.awaits, r.scheduling.fetch = true, r.fetch
		if r.fetch != nil {
			s.fetchers.push(r)
		} else {
			s.searchers.push(r)
		}
	}
	r.fetch = nil
	return more || r.scheduling.again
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

// AwaitTurns returns once the turns have ended that were under way when it was called.
func (s *Scheduler) AwaitTurns() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for last := s.lastTurn; len(s.turns) > 0 && s.turns[0] <= last; {
		s.turnEnded.Wait()
	}
}

// Drain returns once no runner is queued or running.
func (s *Scheduler) Drain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.closed && !(s.executors.line.IsIdle() && s.searchers.line.IsIdle()) {
		s.turnEnded.Wait()
	}
}
