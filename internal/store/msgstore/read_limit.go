package msgstore

import (
	"slices"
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
	// alone is what a read takes without others. The first reads of each period run alone, and
	// probes has their times. reads counts those of the period.
	alone   time.Duration
	probes  [8]time.Duration
	reads   int
	running int
	waiting []waitingRead // at most fetchAtOnce for each caller of Fetch
}

type waitingRead struct {
	weight int
	begin  chan struct{}
}

const (
	mostReads     = 64
	readsOfPeriod = 2048
	// A read is quick if it takes at most quickRead, or a quarter longer than a read alone.
	quickRead = 2 * time.Millisecond
	// readUnit is how many bytes of a read count as one further read.
	readUnit = 128 << 10
)

// do calls read, which reads size bytes and counts its waits for the disk, when it is its turn. l
// may be nil.
func (l *readLimit) do(size int, read func(waits *int)) {
	if l == nil {
		read(nil)
		return
	}
	w := waitingRead{1 + size/readUnit, make(chan struct{})}
	l.mu.Lock()
	l.waiting = append(l.waiting, w)
	l.admitLocked()
	l.mu.Unlock()
	<-w.begin
	waits, begun := 0, base.SystemClock.Elapsed()
	read(&waits)
	took := base.SystemClock.Elapsed() - begun
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running -= w.weight
	if waits > 0 {
		l.adaptLocked(took / time.Duration(waits))
	}
	l.admitLocked()
}

func (l *readLimit) isProbingLocked() bool { return l.reads < len(l.probes) }

func (l *readLimit) adaptLocked(took time.Duration) {
	switch {
	case l.isProbingLocked() && l.running > 0:
		return
	case l.isProbingLocked():
		l.probes[l.reads] = took
		l.alone = slices.Sorted(slices.Values(l.probes[:]))[1] // the quickest may have joined another read
	case took > max(quickRead, l.alone*5/4):
		l.extra = max(l.extra-0.25, 0)
	case len(l.waiting) > 0:
		l.extra = min(l.extra+1/(4+l.extra), mostReads-1)
	}
	l.reads = (l.reads + 1) % readsOfPeriod
}

func (l *readLimit) admitLocked() {
	beside := int(l.extra)
	if l.isProbingLocked() {
		beside = 0
	}
	for len(l.waiting) > 0 && l.running <= beside {
		l.running += l.waiting[0].weight
		close(l.waiting[0].begin)
		l.waiting = l.waiting[1:]
	}
}
