package msgstore

import (
	"sync"
	"time"

	"weir/internal/base"
)

// readLimit keeps the queue of a disk short, because the syncs of the log wait in it, too. It
// admits more reads at a time while they are quick, and fewer when they are not. Reads begin in the
// order of their arrival.
type readLimit struct {
	mu    sync.Mutex
	extra float64 // how many reads may run beside the first
	// alone is what a read takes without others. It fades, so that it is measured again in time.
	alone   time.Duration
	running int
	waiting []waitingRead // at most fetchAtOnce for each caller of Fetch
}

type waitingRead struct {
	weight int
	begin  chan struct{}
}

const (
	mostReads = 64
	// A read is quick if it takes at most quickRead, or half as long again as a read alone.
	quickRead = 2 * time.Millisecond
	// readUnit is how many bytes of a read count as one further read.
	readUnit = 128 << 10
)

// do calls read, which reads size bytes, when it is its turn. l may be nil.
func (l *readLimit) do(size int, read func()) {
	if l == nil {
		read()
		return
	}
	w := waitingRead{1 + size/readUnit, make(chan struct{})}
	l.mu.Lock()
	l.waiting = append(l.waiting, w)
	l.admitLocked()
	l.mu.Unlock()
	<-w.begin
	defer l.end(w.weight, base.SystemClock.Elapsed())
	read()
}

func (l *readLimit) end(weight int, begun time.Duration) {
	took := base.SystemClock.Elapsed() - begun
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running -= weight
	switch {
	case l.extra >= 1 || l.running > 0:
		l.alone -= l.alone / 4096
	case took < l.alone: // falls faster than it rises, so that it follows the quicker reads
		l.alone -= l.alone / 8
	default:
		l.alone += max(l.alone, quickRead) / 64
	}
	switch {
	case took > max(quickRead, l.alone*3/2):
		l.extra = max(l.extra-0.25, 0)
	case len(l.waiting) > 0:
		l.extra = min(l.extra+1/(4+l.extra), mostReads-1)
	}
	l.admitLocked()
}

func (l *readLimit) admitLocked() {
	for len(l.waiting) > 0 && l.running <= int(l.extra) {
		l.running += l.waiting[0].weight
		close(l.waiting[0].begin)
		l.waiting = l.waiting[1:]
	}
}
