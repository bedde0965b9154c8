package stream

import (
	"time"

	"weir/internal/protocol/apierr"
	"weir/internal/state/msg"
)

// These headers of a schedule count with Stream.SafeChanges. The times are in RFC 3339.
const (
	// ScheduleStartHeader has the time before which a repeat does not run. An interval counts from
	// then.
	ScheduleStartHeader = "Weir-Schedule-Start"
	// ScheduleEndHeader has the time after which a repeat does not run.
	ScheduleEndHeader = "Weir-Schedule-End"
	// ScheduleAtOnceHeader, with any value, gives a repeat a run when it is published.
	ScheduleAtOnceHeader = "Weir-Schedule-At-Once"
	// ScheduleAfterHeader, with any value, makes a schedule that runs once wait for as long as a
	// worker may have a job on its target. It takes the place of any other job there.
	ScheduleAfterHeader = "Weir-Schedule-After-Target"
)

// boundOf returns the time in ScheduleStartHeader or ScheduleEndHeader, or zero.
func (s *Stream) boundOf(header []byte, name string) time.Time {
	if !s.SafeChanges {
		return time.Time{}
	}
	return timeInHeader(header, name)
}

func timeInHeader(header []byte, name string) (t time.Time) {
	if text := headerValue(header, name); len(text) > 0 {
		t, _ = time.Parse(time.RFC3339, string(text)) // checkBounds has refused any other text
	}
	return t
}

// checkBounds refuses a start or an end that would be ignored.
func (s *Stream) checkBounds(header []byte) *apierr.Error {
	for _, name := range []string{ScheduleStartHeader, ScheduleEndHeader} {
		isGiven := s.SafeChanges && len(headerValue(header, name)) > 0
		if isGiven && s.boundOf(header, name).IsZero() {
			e := *apierr.JSMessageSchedulesPatternInvalidErr
			e.Description += ": " + name + " needs a time such as 2030-01-31T08:00:00Z"
			return &e
		}
	}
	return nil
}

// lateStart is how long after its start an interval may be published, and still run at its start.
const lateStart = 5 * time.Second

// firstOfInterval returns the first time from now on that is a whole number of intervals after a
// start.
func firstOfInterval(start, now time.Time, every time.Duration) time.Time {
	passed := now.Sub(start)
	if passed <= lateStart {
		return start
	}
	return now.Add((every - passed%every) % every)
}

// beforeEnd returns a due time (Unix nanoseconds), or the moment after the repeat's end if that is
// earlier. So a repeat is stored until its end, and a program that declares it again finds it.
func (s *Stream) beforeEnd(header []byte, due int64) int64 {
	if s.hasEndedBy(header, due) {
		return dueTime(s.boundOf(header, ScheduleEndHeader)) + 1
	}
	return due
}

// hasEndedBy reports whether a repeat has no run at a time (Unix nanoseconds) because of its end.
func (s *Stream) hasEndedBy(header []byte, due int64) bool {
	end := s.boundOf(header, ScheduleEndHeader)
	return !end.IsZero() && due > dueTime(end)
}

// waitForTarget returns when a schedule that is due looks at its target again, or 0 if it may run.
// Each look takes an entry of the log, so the pause grows with the wait.
func (s *Stream) waitForTarget(f *firing, table *cronSchedule, held, made *msg.Message) int64 {
	if !s.SafeChanges || !table.once() || len(headerValue(held.Header, ScheduleAfterHeader)) == 0 {
		return 0
	}
	if seq, ok := s.store.LastFor(made.Subject); !ok || !s.Unfinished(seq) || s.Withdraw(seq, made.Subject) {
		return 0
	}
	const shortest, longest = 50 * time.Millisecond, 5 * time.Second
	first, _ := table.next(time.Unix(0, held.Time).UTC()) // the stream has accepted it
	waited := time.Duration(f.now - max(dueTime(first), held.Time))
	return f.now + int64(min(max(waited/4, shortest), longest))
}
