package scheduler

import (
	"os"
	"runtime"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/host/limits"
)

// Processors adapts the number of processors that the program uses to its load.
type Processors struct {
	end     chan struct{}
	looking sync.WaitGroup
}

// lookEvery is the time between two checks of the load, and so how soon the program gets all
// processors back. lookIdle is the longer interval for an idle program, whose main work would
// otherwise be to wake up for these checks.
const (
	lookEvery = 25 * time.Millisecond
	lookIdle  = 100 * time.Millisecond
)

// AdaptProcessors keeps the program on one processor while it has little to do, until Close. It
// does nothing if the operator has set GOMAXPROCS.
func AdaptProcessors(clock base.Clock) *Processors {
	p := &Processors{end: make(chan struct{})}
	if os.Getenv("GOMAXPROCS") == "" && runtime.GOMAXPROCS(0) > 1 {
		p.looking.Go(func() { p.look(clock) })
	}
	return p
}

// Close gives the program all processors back.
func (p *Processors) Close() {
	close(p.end)
	p.looking.Wait()
}

func (p *Processors) look(clock base.Clock) {
	defer runtime.SetDefaultGOMAXPROCS()
	var load load
	at, spent := clock.Now(), limits.ProcessorTime()
	for base.Sleep(clock, load.pause(), p.end) {
		now, total := clock.Now(), limits.ProcessorTime()
		was := load.little
		load.add(float64(total-spent) / float64(max(now.Sub(at), 1)))
		at, spent = now, total
		switch {
		case load.little && !was:
			runtime.GOMAXPROCS(1)
		case was && !load.little:
			runtime.SetDefaultGOMAXPROCS()
		}
	}
}

// load says whether the program has little to do.
type load struct {
	little bool
	idle   bool // the last check found almost no load
	calm   int  // checks in a row that found little load
}

// The thresholds, as shares of one processor. The load counts as little after calmLooks checks
// below calmShare, and until a check finds more than busyShare.
const (
	busyShare = 0.7
	calmShare = 0.5
	idleShare = 0.05
	calmLooks = 20 // half a second
)

// add takes the share of one processor that was used since the last look.
func (l *load) add(share float64) {
	l.idle = share < idleShare
	switch {
	case share > busyShare:
		l.little, l.calm = false, 0
	case share > calmShare:
		l.calm = 0
	default:
		l.calm++
		l.little = l.little || l.calm >= calmLooks
	}
}

// pause returns the time until the next check.
func (l *load) pause() time.Duration {
	if l.little && l.idle {
		return lookIdle
	}
	return lookEvery
}
