package peers

import (
	"sync/atomic"
	"time"
)

const (
	// PauseBeat is how often Beat is to be called.
	PauseBeat = 500 * time.Millisecond
	// pausedAfter is the gap between two beats that counts as a pause. It is shorter than the time
	// that links need to notice that a node is down.
	pausedAfter = 2 * time.Second
)

// Pauses detects that this process was suspended, or was starved of processor time. Other servers
// may have considered it dead meanwhile, and moved its consumers elsewhere. The links will report
// that, but a runner could deliver before they do.
//
// It reads the time of day, because elapsed time stands still while the whole machine sleeps. So a
// clock that is set counts as a pause, too, which costs one catch-up.
type Pauses struct {
	last atomic.Int64 // the time of the last beat, in Unix nanoseconds
}

// Beat notes that the process runs.
func (p *Pauses) Beat(now time.Time) { p.last.Store(now.UnixNano()) }

// WasPaused reports whether the process was suspended since the last beat.
func (p *Pauses) WasPaused(now time.Time) bool {
	return time.Duration(now.UnixNano()-p.last.Load()).Abs() > pausedAfter
}
