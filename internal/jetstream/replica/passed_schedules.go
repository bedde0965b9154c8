package replica

import (
	"slices"

	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// Workers pass schedules by. This file keeps such schedules out of their counts. A queue whose
// filters leave the schedules out pays for none of it.

const (
	// sampledSchedules is how many stored schedules are compared with the filter of a consumer that
	// is new, has changed or has moved.
	sampledSchedules = 32
	// mostUncounted is how many schedules of a stream one count of waiting jobs looks at.
	mostUncounted = 100_000
)

// noteSchedules keeps runner.Env.SchedulesUpTo. It runs while an entry is applied, so that no
// runner finds the entry's schedules earlier.
func (s *Stream) noteSchedules(e *groupstate.Effects) {
	if !s.machine.Stream().HasPlanned() {
		return
	}
	for i := range e.Stored {
		m := &e.Stored[i]
		if stream.IsSchedule(m.Header) && slices.ContainsFunc(s.machine.Matching(m.Subject).Plain, groupstate.Acknowledges) {
			s.runners.env.SchedulesUpTo.Store(m.Seq)
		}
	}
	for _, change := range e.Consumers {
		s.noteStoredSchedules(change.Consumer)
	}
}

// noteStoredSchedules is noteSchedules for the schedules that were stored before a consumer began,
// or before this replica was opened.
func (s *Stream) noteStoredSchedules(c *consumer.Consumer) {
	if !groupstate.Acknowledges(c) || !s.machine.Stream().HasPlanned() {
		return
	}
	seqs, err := stream.Planned(s.store.ScanKeys, sampledSchedules)
	s.debug("list its schedules", err) // only counts depend on them
	matches := slices.ContainsFunc(seqs, func(seq uint64) bool {
		info, ok, err := s.store.Info(seq)
		return err == nil && ok && c.Filter.Match(info.Subject)
	})
	if matches {
		s.runners.env.SchedulesUpTo.Store(s.store.State().LastSeq)
	}
}

// hasSchedulesAhead reports whether a consumer has yet to reach schedules that it will pass by.
func (s *Stream) hasSchedulesAhead(p *consumerPlace) bool {
	env := s.runners.env
	return p.next <= env.SchedulesUpTo.Load() && env.PassesSchedules(p.role, p.options)
}

// countWaiting is pendingCounter.Pending without the schedules that the consumer will pass by.
func (s *Stream) countWaiting(counter *pendingCounter, p *consumerPlace) uint64 {
	n := counter.Pending(p)
	if n == 0 || !s.hasSchedulesAhead(p) || s.env.Disk.Err() != nil { // the status must not wait for a disk that hangs
		return n
	}
	schedules, err := s.countSchedulesAhead(p)
	s.debug("count its schedules", err) // the count is too high then
	return n - min(n, schedules)
}

func (s *Stream) countSchedulesAhead(p *consumerPlace) (n uint64, err error) {
	image, err := s.appliedImage()
	if err != nil {
		return 0, err
	}
	defer image.Close()
	seqs, err := stream.Planned(image.ScanKeys, mostUncounted)
	first, _ := slices.BinarySearch(seqs, p.next)
	seqs = seqs[first:]
	if p.filter.All() {
		return uint64(len(seqs)), err
	}
	for ; len(seqs) > 0 && err == nil; seqs = seqs[1:] {
		err = s.store.Reader().SkipWhile(seqs[0], func(seq uint64, literal string) bool {
			if seq == seqs[0] && p.filter.Match(literal) {
				n++
			}
			return false
		})
	}
	return n, err
}
