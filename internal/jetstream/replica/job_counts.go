package replica

import (
	"context"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
	"weir/internal/store/msgstore"
)

// CountJobs counts the jobs of a consumer that runs on this node. It returns nil if the consumer
// does not run here, or has moved meanwhile. Only with delayed does it read schedules.
func (s *Stream) CountJobs(name string, delayed bool) (*api.JobCounts, error) {
	run := s.Runner(name)
	if run == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(s.env.Context, s.patience(syncTime))
	defer cancel()
	counts, ok := run.Count(ctx)
	var place *consumerPlace
	s.View(func(m *groupstate.Machine) {
		if c := m.ConsumerByID(run.ConsumerID()); c != nil {
			place = new(placeOf(c, s.env.Clock.Now()))
		}
	})
	if !ok || place == nil {
		return nil, nil
	}
	counts.Waiting = s.countWaiting(newPendingCounter(s.store.Reader()), place)
	var err error
	counts.AbandonedCount, err = s.CountAbandoned(name)
	if err != nil || !delayed || !s.AppliedConfig().AllowMsgSchedules {
		return &counts, err
	}
	return &counts, s.countDelayed(place.filter, &counts)
}

// NextRun returns when the schedule in m is due, or nil. Clients cannot compute that time, because
// an interval starts again after runs were missed.
func (s *Stream) NextRun(m *msg.Message) (*time.Time, error) {
	if !stream.IsSchedule(m.Header) {
		return nil, nil
	}
	image, err := s.appliedImage()
	if err != nil {
		return nil, err
	}
	defer image.Close()
	due, err := stream.PlannedFor(image.ScanKeys, m.Seq)
	if due == 0 {
		return nil, err
	}
	return new(time.Unix(0, due).UTC()), err
}

// IsDone reports whether a message that was just read is a finished job of a work queue.
func (s *Stream) IsDone(seq uint64) (done bool, err error) {
	var mark []byte
	s.View(func(m *groupstate.Machine) { mark = m.DoneMark(seq) })
	if mark == nil {
		return false, nil
	}
	image, err := s.appliedImage()
	if err != nil {
		return false, err
	}
	defer image.Close()
	err = image.ScanKeys(mark, func(_, _ []byte) bool {
		done = true
		return false
	})
	if done || err != nil {
		return done, err
	}
	stays, err := s.store.Reader().Has(seq) // it may have left meanwhile, with its mark
	return !stays, err
}

// appliedImage takes a snapshot of the store between two entries. The caller must close it.
func (s *Stream) appliedImage() (*msgstore.Snapshot, error) {
	s.applying.Lock()
	defer s.applying.Unlock()
	return s.store.Snapshot()
}

// Schedules returns the sequences of the first schedules that are yet to fire.
func (s *Stream) Schedules(most int) ([]uint64, error) {
	if !s.AppliedConfig().AllowMsgSchedules {
		return nil, nil
	}
	image, err := s.appliedImage()
	if err != nil {
		return nil, err
	}
	defer image.Close()
	return stream.Planned(image.ScanKeys, most)
}

// Only the message of a schedule has its target. These bound what one count reads.
const (
	mostSchedules     = 1000
	mostScheduleBytes = 32 << 20
)

func (s *Stream) countDelayed(targets subject.Filter, counts *api.JobCounts) (err error) {
	counts.MoreDelayed, err = s.visitSchedules(func(m *msg.Message, _ *msgstore.Snapshot) error {
		if targets.Match(stream.ScheduleTarget(m.Header)) && !api.IsParked(m.Subject, m.Header) {
			counts.Delayed++
		}
		return nil
	})
	return err
}

// visitSchedules reads the first schedules that are yet to fire, and reports whether there are
// more. image is the state in which they are planned.
func (s *Stream) visitSchedules(visit func(m *msg.Message, image *msgstore.Snapshot) error) (more bool, err error) {
	image, err := s.appliedImage()
	if err != nil {
		return false, err
	}
	defer image.Close()
	seqs, err := stream.Planned(image.ScanKeys, mostSchedules+1)
	if err != nil {
		return false, err
	}
	var m msg.Message
	buf, read := make([]byte, 4<<10), 0
	for i, seq := range seqs {
		if i == mostSchedules || read > mostScheduleBytes {
			return true, nil
		}
		ok, err := s.store.Reader().Load(seq, &m, buf)
		if ok && err == nil {
			read += len(m.Header) + len(m.Data)
			err = visit(&m, image)
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}
