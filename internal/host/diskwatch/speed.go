package diskwatch

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// opKind is a kind of operation for which clients wait. The kinds are measured apart, because many
// quick operations of one kind would hide the slow ones of another.
type opKind int

const (
	logSync opKind = iota
	logWrite
	messageWrite // to a segment or a payload file
	unawaited    // any other operation; also the number of the kinds above
)

// Period is the time between two calls of Meter.EndPeriod. The spans below count periods.
const Period = time.Second

const (
	remembered = 12 // how long a measurement counts
	// lasting is how many periods must agree, so that a single slow operation decides nothing. It
	// may have been a suspension of the process.
	lasting = 3

	// A disk is slower than another if its operations take slowOp, and slowFactor times as long.
	slowOp     = 50 * time.Millisecond
	slowFactor = 5
	// lightLoad is a Speed.Load that explains no slow operation.
	lightLoad = remembered << 20
	// A read that takes less than uncachedRead puts no load on the disk.
	uncachedRead = 500 * time.Microsecond
)

// Meter measures how long a disk takes for the operations that clients wait for.
type Meter struct {
	load atomic.Int64 // bytes of this period

	mu      sync.Mutex
	periods [1 + remembered]period // the newest first; that one has not ended
}

type period struct {
	took [unawaited]time.Duration
	ops  [unawaited]int
	load int64
}

func (m *Meter) note(kind opKind, took time.Duration) {
	if kind == unawaited {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.periods[0].took[kind] += took
	m.periods[0].ops[kind]++
}

// EndPeriod makes the operations since its last call count.
func (m *Meter) EndPeriod() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.periods[0].load = m.load.Swap(0)
	copy(m.periods[1:], m.periods[:])
	m.periods[0] = period{}
}

// Speed describes the recent work of a disk. Servers send it to each other.
type Speed struct {
	// Best, Worst and Last are mean durations of operations in one of the last periods that had
	// any, for the kind that took longest. Best is 0 if there were too few such periods.
	Best  time.Duration `json:"best"`
	Worst time.Duration `json:"worst"`
	Last  time.Duration `json:"last"`
	// Idle is the number of periods since a sync has ended.
	Idle int `json:"idle"`
	// Load is the bytes that were written, or read from the disk itself.
	Load int64 `json:"load"`
}

// Speed sums up the periods that have ended.
func (m *Meter) Speed() (s Speed) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ended := m.periods[1:]
	for kind := range unawaited {
		means := make([]time.Duration, 0, lasting)
		for _, p := range ended {
			if p.ops[kind] > 0 && len(means) < lasting {
				means = append(means, p.took[kind]/time.Duration(p.ops[kind]))
			}
		}
		if len(means) > 0 {
			s.Worst, s.Last = max(s.Worst, slices.Max(means)), max(s.Last, means[0])
		}
		if len(means) == lasting {
			s.Best = max(s.Best, slices.Min(means))
		}
	}
	for s.Idle < len(ended) && ended[s.Idle].ops[logSync] == 0 {
		s.Idle++
	}
	for _, p := range ended {
		s.Load += p.load
	}
	return s
}

// NeedsProbe reports whether the disk was last seen to be slow, and has too little work to tell
// whether it still is.
func (s Speed) NeedsProbe() bool { return s.Last >= slowOp && s.Idle > 0 }

// MayBeSlow reports whether it is worth comparing the disk with others.
func (s Speed) MayBeSlow() bool { return s.Best >= slowOp }

// IsSlowerThan reports whether the disk at its best is much slower than another at its worst, and
// not because it has more to do. The other must have synced just now, or it may be slow by now,
// too.
func (s Speed) IsSlowerThan(other Speed) bool {
	return s.MayBeSlow() && other.Idle == 0 && s.Best >= slowFactor*other.Worst && s.Load <= lightLoad+2*other.Load
}

// A slow disk is avoided until it has kept up for probation periods. That span doubles each time
// that the disk is slow again within longestProbation, because it may be slow only under its share
// of the work.
const (
	probation        = 10
	longestProbation = 320
)

// Verdict says whether a disk counts as slow.
type Verdict struct {
	Slow bool

	kept int // periods since the disk was last slower than the others
	need int // the value of kept that ends Slow
}

// Note takes the result of one period's comparison with the other disks.
func (v *Verdict) Note(slower bool) {
	if !slower {
		v.kept++
		v.Slow = v.Slow && v.kept < v.need
		return
	}
	if v.kept > v.need+longestProbation {
		v.need = 0
	}
	if !v.Slow {
		v.need = min(max(2*v.need, probation), longestProbation)
	}
	v.Slow, v.kept = true, 0
}
