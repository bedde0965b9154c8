package stream

import (
	"weir/internal/protocol/api"
	"weir/internal/state/msg"
)

// backfillFrom starts the TTLs and schedules of stored messages when an update enables these
// features. Only copied messages can already have such headers, because publishes with them were
// refused.
func (s *Stream) backfillFrom(old, cfg *api.StreamConfig) {
	w := &sweep{
		Below:     s.store.State().LastSeq + 1,
		Lifetimes: cfg.AllowMsgTTL && !old.AllowMsgTTL,
		Schedules: cfg.AllowMsgSchedules && !old.AllowMsgSchedules,
	}
	if w.Lifetimes || w.Schedules {
		s.beginSweep(w)
	}
}

// backfill processes the next messages of a sweep, and reports whether the sweep is done.
func (s *Stream) backfill(w *sweep) (done bool) {
	for n, size := 0, 0; n < s.StepMost && size < readMost; n++ {
		info, ok := s.store.NextInfo(w.Next)
		if !ok || info.Seq >= w.Below {
			return true
		}
		w.Next = info.Seq + 1
		size += info.Size
		s.backfillOne(w, info.Seq)
	}
	return false
}

func (s *Stream) backfillOne(w *sweep, seq uint64) {
	var m msg.Message
	if !s.store.Load(seq, &m) {
		return
	}
	var d directives
	d.parse(m.Header, s.ExactHeaders)
	if ttl, ok := parseTTL(d.ttl); ok && w.Lifetimes {
		s.ttls.add(m.Seq, s.agesFrom(m.Time), ttl)
	}
	if !w.Schedules || d.schedule.pattern == "" || s.checkSchedule(&d, &m) != nil {
		return
	}
	if last, _ := s.store.LastFor(m.Subject); last != seq {
		return
	}
	s.begin(&d.schedule, m.Time, &m, s.SafeQueue)
}
