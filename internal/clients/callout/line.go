package callout

import (
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/router"
)

// line is the way to the service of one account, and limits the requests under way there.
//
// A service that is too slow for a crowd of clients falls behind, and then answers only logins that
// have timed out. Such late answers lower the limit, until the service answers in time again.
// Nothing else lowers it, because a service may be slow but answer many requests at once, and may
// ignore the clients that it does not want.
type line struct {
	replies *router.Requester
	turns   *base.Turns

	mu         sync.Mutex
	limit      float64
	running    int
	unanswered int           // requests that have timed out, and whose answers have not come
	lastLate   time.Duration // when a late answer was last noticed, in Clock.Elapsed time
}

const (
	minRequests = 8
	maxRequests = 4096
	// lateKept is how long late answers keep the limit low.
	lateKept = time.Minute
)

// take waits for a turn until over is closed, and reports whether it got one. If so, the caller
// must call done.
func (l *line) take(now time.Duration, over <-chan struct{}) bool {
	l.mu.Lock()
	late := min(l.replies.TakeUnexpected(), l.unanswered) // two services may both answer a request
	if late > 0 {
		l.unanswered, l.lastLate = l.unanswered-late, now
		l.setLimitLocked(min(l.limit, float64(l.running)) - 2*float64(late))
	} else if now-l.lastLate > lateKept {
		l.setLimitLocked(maxRequests)
	}
	l.mu.Unlock()
	if !l.turns.TakeUntil(over) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running++
	return true
}

// done ends a turn, and raises the limit. After a slow answer it raises the limit only a little,
// because the service may be close to falling behind.
func (l *line) done(answered, slow bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running--
	more := 1.0
	if !answered {
		l.unanswered++
	} else if slow {
		more = 1.0 / 8
	}
	l.setLimitLocked(l.limit + more)
	l.turns.Done()
}

// isBehind reports whether the service has lately answered too late.
func (l *line) isBehind() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.limit < maxRequests
}

func (l *line) setLimitLocked(limit float64) {
	limit = min(max(limit, minRequests), maxRequests)
	l.turns.Add(int(limit) - int(l.limit))
	l.limit = limit
}
