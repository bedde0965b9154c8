package stream

import (
	"time"

	"weir/internal/base"
	"weir/internal/state/msg"
)

// NextExpiry returns when the next message expires, in Unix nanoseconds. It returns 0 if none does,
// and Now while a removal is in progress. The time may be too early, which the next Expire
// corrects. It stays in the past while more messages are due than one Expire removes.
func (s *Stream) NextExpiry() int64 {
	if s.loading {
		return 0
	}
	if len(s.sweeps.list) > 0 || s.overLimits() || s.ttls.hasLeftovers() {
		return Now
	}
	var next int64
	if !s.cfg.Sealed {
		next = s.ttls.next
		if s.schedules.active {
			next = earlier(next, max(s.schedules.next, 1))
		}
	}
	if state := s.store.State(); s.cfg.MaxAge > 0 && state.Msgs > 0 && s.nextAge != 0 {
		due := base.After(s.agesFrom(state.FirstTime), s.cfg.MaxAge)
		if s.ttls.spared >= state.FirstSeq { // the first message never expires
			due = max(due, s.nextAge)
		}
		next = earlier(next, due)
	}
	if over := s.ids.over(); over != 0 {
		next = earlier(next, over)
	}
	return next
}

func earlier(a, b int64) int64 {
	if a == 0 || b < a {
		return b
	}
	return a
}

// Expire removes messages that expired at now, by max_age or their own TTL, and ids that left the
// duplicate window. visit sees each delete marker that replaces a subject's last message, and the
// sequence of that message.
func (s *Stream) Expire(now int64, visit func(marker *msg.Message, previous uint64)) {
	s.ids.forget(now, s.StepMost)
	s.ttls.dropLeftovers(s.StepMost)
	if s.cfg.Sealed {
		return
	}
	s.expireTTLs(now, visit)
	s.expireByAge(now, visit)
}

// age schedules the max_age expiry of a stored message, unless an earlier expiry is scheduled.
func (s *Stream) age(m *msg.Message) {
	if s.nextAge == 0 {
		s.nextAge = base.After(s.agesFrom(m.Time), s.cfg.MaxAge)
	}
}

func (s *Stream) expireByAge(now int64, visit func(*msg.Message, uint64)) {
	if s.cfg.MaxAge <= 0 {
		return
	}
	from := max(s.ttls.spared+1, s.store.State().FirstSeq)
	for n, read := 0, 0; n < s.StepMost && read < readMost; n++ {
		info, ok := s.store.NextInfo(from)
		if !ok {
			s.nextAge = 0
			return
		}
		if due := base.After(s.agesFrom(info.Time), s.cfg.MaxAge); due > now {
			s.nextAge = due
			return
		}
		from = info.Seq + 1
		if s.cfg.AllowMsgTTL && s.ttls.isForever(info.Seq) {
			s.ttls.spared, s.ttls.sparedDirty = info.Seq, true
			continue
		}
		read += s.readToExpire(info)
		s.expireOne(info, now, visit)
	}
	s.nextAge = now
}

// readToExpire returns how many bytes have to be read to expire a message.
func (s *Stream) readToExpire(info msg.Info) int {
	if s.cfg.SubjectDeleteMarkerTTL > 0 {
		return info.Size
	}
	return 0
}

// expireOne removes a message. If configured, and if the message was the last of its subject, a
// marker replaces it.
func (s *Stream) expireOne(info msg.Info, now int64, visit func(*msg.Message, uint64)) {
	marks := s.wantsMarker(info)
	s.leaving(info.Seq, now, Expired)
	s.remove(info.Seq, false)
	if marks {
		s.leaveMarker(info, now, visit)
	}
}

// wantsMarker reports whether an expired message is replaced by a delete marker. That happens if it
// is the last message of its subject and is not itself a marker.
func (s *Stream) wantsMarker(info msg.Info) bool {
	return s.cfg.SubjectDeleteMarkerTTL > 0 && s.store.CountFor(info.Subject) <= 1 && !s.isMarker(info.Seq)
}

// isMarker reports whether a message says that its subject has no value: a delete marker, or the
// purge of a key as key-value stores write it.
func (s *Stream) isMarker(seq uint64) bool {
	var m msg.Message
	if !s.store.Load(seq, &m) {
		return false
	}
	return len(headerValue(m.Header, headerMarkerReason)) > 0 || string(headerValue(m.Header, headerKeyOperation)) == keyPurge
}

func (s *Stream) leaveMarker(of msg.Info, now int64, visit func(*msg.Message, uint64)) {
	ttl := s.cfg.SubjectDeleteMarkerTTL.Truncate(time.Second).String()
	m := msg.Message{
		Seq:     s.store.State().LastSeq + 1,
		Time:    now,
		Subject: of.Subject,
		Header: []byte("NATS/1.0\r\n" + headerMarkerReason + ": MaxAge\r\n" + headerTTL + ": " + ttl + "\r\n" +
			headerRollup + ": " + rollupSubject + "\r\n\r\n"),
	}
	if s.unwanted(&m) {
		return
	}
	s.store.Append(&m)
	s.ids.setLast("")
	visit(&m, of.Seq)
	s.ttls.add(m.Seq, now, s.cfg.SubjectDeleteMarkerTTL)
}
