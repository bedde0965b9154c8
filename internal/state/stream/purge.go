package stream

import (
	"math"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// PurgeRequest says what to remove. The zero value is everything.
type PurgeRequest struct {
	Filter string // only subjects that match; "" means all
	Below  uint64 // only sequences less than this; 0 means no bound
	Keep   uint64 // keep this many of the newest; not together with Below
	// UpTo, unless 0, is the stream's last sequence when the request was accepted. Later messages
	// stay.
	UpTo uint64
	// SparesHeld leaves the messages that a publish holds. It needs a Filter other than ">".
	SparesHeld bool
	// Proposer and Request identify the request; see Swept.
	Proposer, Request uint64
}

// Purge removes messages and counts them. done is false if they are too many for one entry: Sweep
// then continues, and reports when it is done.
func (s *Stream) Purge(r PurgeRequest) (n uint64, done bool, refused *apierr.Error) {
	if s.cfg.Sealed {
		return 0, true, apierr.JSStreamSealedErr
	}
	if s.cfg.DenyPurge {
		return 0, true, apierr.JSStreamPurgeFailedF("stream purge not permitted")
	}
	if r.Below > 0 && r.Keep > 0 || r.Below > MaxSeq {
		return 0, true, apierr.JSBadRequestErr
	}
	if len(s.sweeps.list) >= maxSweeps {
		return 0, true, apierr.JSStreamPurgeFailedF("too many purges are under way")
	}
	all := r.Filter == "" || r.Filter == ">"
	if all && r.Below > s.store.State().LastSeq+1 {
		s.store.SetLast(r.Below-1, 0)
	}
	below := s.store.State().LastSeq + 1
	if r.UpTo > 0 && r.UpTo < below {
		below = r.UpTo + 1
	}
	if r.Below > 0 {
		below = min(below, r.Below)
	}
	w := &sweep{Below: below, SparesHeld: r.SparesHeld, Proposer: r.Proposer, Request: r.Request}
	if !all {
		if !subject.Valid(r.Filter) || !storable(r.Filter) {
			return 0, true, nil
		}
		w.Filter = subjectText(r.Filter)
	}
	if r.Keep > 0 {
		f := subject.Filter{}
		if !all {
			f = subject.NewFilter(r.Filter)
		}
		ok := false
		w.Below, ok = s.store.NthLast(f, below-1, r.Keep)
		if !ok {
			return 0, true, nil
		}
	}
	done = s.beginSweep(w)
	return w.Removed, done, nil
}

// RefusesDeletes returns why DeleteMsg would refuse every request, or nil if deletes are allowed.
func (s *Stream) RefusesDeletes() *apierr.Error {
	if s.cfg.Sealed {
		return apierr.JSStreamSealedErr
	}
	if s.cfg.DenyDelete {
		return apierr.JSStreamMsgDeleteFailedF("message delete not permitted")
	}
	return nil
}

// DeleteMsg removes one message on a client's request.
func (s *Stream) DeleteMsg(seq uint64, noErase bool) *apierr.Error {
	if e := s.RefusesDeletes(); e != nil {
		return e
	}
	if s.cfg.Storage != api.MemoryStorage {
		switch state := s.store.State(); {
		case seq < max(state.FirstSeq, 1):
			return apierr.JSStreamMsgDeleteFailedF("no message found")
		case seq > state.LastSeq:
			return apierr.JSStreamMsgDeleteFailedF("stream store EOF")
		}
	}
	if !s.remove(seq, !noErase) {
		return apierr.JSSequenceNotFoundErrF(seq)
	}
	return nil
}

// remove removes one message for any reason other than a consumer's ack.
func (s *Stream) remove(seq uint64, erase bool) bool {
	return s.removed(s.store.Delete(seq, erase))
}

// removed updates the stream's state after the store has deleted a message.
func (s *Stream) removed(info msg.Info, ok bool) bool {
	if !ok {
		return false
	}
	s.schedules.unplan(info.Seq)
	if s.Removed != nil {
		s.Removed(info)
	}
	return true
}

// Release removes a message that all consumers have finished with. It returns false if the message
// did not exist.
func (s *Stream) Release(seq uint64) (msg.Info, bool) {
	info, ok := s.store.Delete(seq, false)
	if ok {
		s.schedules.unplan(seq)
	}
	return info, ok
}

// ReleaseAll removes every message.
func (s *Stream) ReleaseAll() {
	end := s.store.State().LastSeq + 1
	s.store.Purge(end, math.MaxInt)
	s.schedules.unplanBelow(end)
}
