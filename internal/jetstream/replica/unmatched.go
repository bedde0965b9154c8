package replica

import (
	"sync"
	"time"

	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// Unmatched describes messages of a work queue that no consumer's filter matches, except schedules.
type Unmatched struct {
	Count   uint64
	More    bool   // there may be more
	Subject string // of the first one
	Time    int64  // likewise, in Unix nanoseconds
}

// unmatchedSearch goes round a stream in small steps, and stays at the first message that it finds.
// Finished messages leave a work queue, so that is usually at its front.
type unmatchedSearch struct {
	mu     sync.Mutex
	from   uint64
	nextAt time.Duration
	found  Unmatched
}

const (
	unmatchedStep  = 1000 // messages
	unmatchedPause = 5 * time.Second
)

// Unmatched continues the search if its next step is due, and returns the latest result.
func (s *Stream) Unmatched() Unmatched {
	u := &s.unmatched
	u.mu.Lock()
	now, from := s.env.Clock.Elapsed(), u.from
	if now >= u.nextAt && s.env.Disk.Err() == nil { // the status must not wait for a disk that hangs
		u.nextAt = now + unmatchedPause
		u.mu.Unlock()
		found, next, err := s.findUnmatched(from)
		s.ReportCorruption(err)
		u.mu.Lock()
		u.found, u.from = found, next
	}
	defer u.mu.Unlock()
	return u.found
}

func (s *Stream) findUnmatched(from uint64) (found Unmatched, next uint64, err error) {
	var machine *groupstate.Machine
	s.View(func(m *groupstate.Machine) { machine = m })
	if machine == nil {
		return found, 0, nil
	}
	var seqs []uint64
	store, looked := s.store.Reader(), 0
	err = store.SkipWhile(from, func(seq uint64, literal string) bool {
		looked++
		if looked > unmatchedStep {
			next, found.More = seq, true
		} else if len(machine.Matching(literal).Plain) == 0 {
			seqs = append(seqs, seq)
		}
		return !found.More
	})
	hasSchedules := s.Assignment().Config.AllowMsgSchedules
	for i := 0; i < len(seqs) && err == nil; i++ {
		var m msg.Message
		ok := true
		if found.Count == 0 || hasSchedules {
			ok, err = store.Load(seqs[i], &m, nil)
		}
		if !ok || stream.IsSchedule(m.Header) {
			continue
		}
		if found.Count == 0 {
			next, found.Subject, found.Time = m.Seq, m.Subject, m.Time
		}
		found.Count++
	}
	return found, next, err
}
