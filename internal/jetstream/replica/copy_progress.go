package replica

import (
	"sync"
	"time"

	"weir/internal/store/msgstore"
)

// CopyStatus describes a replica that catches up from snapshots of its leader.
type CopyStatus struct {
	Left uint64 // bytes
	// TimeLeft takes into account that the stream grows. It is 0 if it is not known.
	TimeLeft time.Duration
	// Stalled means that the replica has come no nearer for stallTime. Broken is the error that
	// ended the last round then, or nil if the stream changes faster than it is copied.
	Stalled bool
	Broken  error
}

// Copying returns the progress of the replica's catch-up, or false if none is under way.
func (s *Stream) Copying() (CopyStatus, bool) {
	if s.InstallFailure() != nil {
		return CopyStatus{}, false
	}
	return s.copying.status(s.env.Clock.Elapsed(), s.group.Applied())
}

const (
	// A catch-up is stalled if what it lacks has not shrunk in stallTime and stallRounds.
	stallTime, stallRounds = time.Minute, 3
	// A round belongs to the same catch-up if it follows an unfinished round within roundPause, or
	// a finished one within lastRoundPause.
	roundPause, lastRoundPause = time.Minute, 5 * time.Second
	// A crash loses about one in flushParts of a catch-up, or what came within flushPause.
	flushParts, flushPause = 20, 100 * time.Millisecond
)

// copyProgress follows the rounds of one catch-up. Its times are elapsed times of the clock.
type copyProgress struct {
	mu     sync.Mutex
	rounds *copyRounds // nil before the first round
}

type copyRounds struct {
	index        uint64 // of the last round's snapshot
	stream, left uint64
	// marks has the beginnings of the latest rounds: as few as cover stallTime and stallRounds.
	marks         []copyMark
	stalled       bool
	running, done bool
	endedAt       time.Duration
	broken        error
	unflushed     uint64
	flushedAt     time.Duration
}

type copyMark struct {
	left uint64
	at   time.Duration
}

func (r *copyRounds) isOver(now time.Duration) bool {
	return r == nil || (!r.running && (now-r.endedAt > roundPause || (r.done && now-r.endedAt > lastRoundPause)))
}

func (p *copyProgress) begin(now time.Duration, index uint64, lack msgstore.Lack) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.rounds.isOver(now) {
		p.rounds = &copyRounds{flushedAt: now}
	}
	r := p.rounds
	r.index, r.stream, r.left, r.running = index, lack.Stream, lack.Left, true
	r.marks = append(r.marks, copyMark{lack.Left, now})
	covers := func(marks []copyMark) bool { return len(marks) > stallRounds && now-marks[0].at >= stallTime }
	for covers(r.marks[1:]) {
		r.marks = r.marks[1:]
	}
	// Rounds that bring everything, and still do not meet the log, vary in size.
	r.stalled = covers(r.marks) && (lack.Left >= r.marks[0].left || (r.done && lack.Left >= r.marks[0].left/2))
}

func (p *copyProgress) wrote(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rounds.left -= min(p.rounds.left, uint64(bytes))
	p.rounds.unflushed += uint64(bytes)
}

// isFlushDue reports whether the caller should make the received messages durable now.
func (p *copyProgress) isFlushDue(now time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.rounds
	if r.unflushed < r.marks[0].left/flushParts || now-r.flushedAt < flushPause {
		return false
	}
	r.unflushed, r.flushedAt = 0, now
	return true
}

func (p *copyProgress) end(now time.Duration, done bool, broken error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.rounds; r != nil && r.running {
		r.running, r.done, r.endedAt, r.broken = false, done, now, broken
	}
}

// received returns how much of the stream an unfinished catch-up has.
func (p *copyProgress) received() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.rounds; r != nil && (r.running || !r.done) {
		return int64(r.stream - min(r.stream, r.left))
	}
	return 0
}

func (p *copyProgress) status(now time.Duration, applied uint64) (CopyStatus, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.rounds
	if r.isOver(now) || (applied >= r.index && !(r.stalled && r.done)) {
		return CopyStatus{}, false
	}
	status := CopyStatus{Left: r.left, Stalled: r.stalled, Broken: r.broken}
	if first := r.marks[0]; r.left < first.left && !r.stalled {
		status.TimeLeft = time.Duration(float64(now-first.at) * float64(r.left) / float64(first.left-r.left))
	}
	return status, true
}
