package replica

import (
	"strings"
	"sync/atomic"
	"time"

	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
	"weir/internal/store/msgstore"
)

// Future is what a clock that was ahead has left in a stream, and what now holds the stream up. The
// server mends neither by itself, because the present time may be the wrong one.
type Future struct {
	// FirstSeq is the stream's first message if that is from the future, or 0. max_age deletes
	// messages in their order, so it deletes none before that one.
	FirstSeq  uint64
	FirstTime time.Time
	// Repeats counts the repeats that are planned for later than their next run. Subject and
	// Planned describe the first one.
	Repeats int
	Subject string
	Planned time.Time
}

// futureWatch has the last result of the search for repeats that are planned too late.
type futureWatch struct {
	nextAt atomic.Int64 // the elapsed time at which the next search is due
	found  atomic.Pointer[Future]
}

const (
	// futureSlack is more than right clocks differ, and than a full queue puts a run off.
	futureSlack = time.Minute
	// futurePause is the time between two searches of a stream's schedules.
	futurePause = 30 * time.Second
)

// Future returns what holds the stream up. It searches the schedules only before the clock's
// elapsed time has reached until, and otherwise uses the last result.
func (s *Stream) Future(until time.Duration) (f Future) {
	now, hasPlanned := s.env.Clocks.Stamping().Now().Round(0), false
	s.View(func(m *groupstate.Machine) { hasPlanned = m.Stream().HasPlanned() })
	if hasPlanned {
		f = s.lateRepeats(now, until)
	}
	state := s.store.Reader().State()
	if first := time.Unix(0, state.FirstTime); s.AppliedConfig().MaxAge > 0 && first.Sub(now) > futureSlack {
		f.FirstSeq, f.FirstTime = state.FirstSeq, first
	}
	return f
}

func (s *Stream) lateRepeats(now time.Time, until time.Duration) Future {
	w, elapsed := &s.future, s.env.Clock.Elapsed()
	at := w.nextAt.Load()
	isDue := int64(elapsed) >= at && elapsed < until && s.env.Disk.Err() == nil // the status must not wait for a disk that hangs
	if isDue && w.nextAt.CompareAndSwap(at, int64(elapsed+futurePause)) {
		found := new(Future)
		_, err := s.visitSchedules(func(m *msg.Message, image *msgstore.Snapshot) error { return found.addRepeat(m, image, now) })
		s.ReportCorruption(err)
		w.found.Store(found)
	}
	if found := w.found.Load(); found != nil {
		return *found
	}
	return Future{}
}

// addRepeat counts the schedule in m if it is a repeat that will miss its next run.
func (f *Future) addRepeat(m *msg.Message, image *msgstore.Snapshot, now time.Time) error {
	repeat := stream.RepeatOf(m.Header, now.Add(futureSlack))
	if repeat == nil {
		return nil
	}
	planned, err := stream.PlannedFor(image.ScanKeys, m.Seq)
	if err != nil {
		return err
	}
	zone, unknown := time.LoadLocation(repeat.Zone)
	if unknown != nil {
		return nil // zonedNext reports that
	}
	if next := repeat.Next(now, zone).Due; next == 0 || planned <= next {
		return nil
	}
	if f.Repeats == 0 {
		f.Subject, f.Planned = strings.Clone(m.Subject), time.Unix(0, planned)
	}
	f.Repeats++
	return nil
}
