package stream

import (
	"math"
	"slices"
	"strings"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// These are the reasons why the stream itself removes a message.
const (
	Expired = "expired"
	Evicted = "evicted" // by a limit
	// Superseded means that a newer value has taken the place of the message.
	Superseded = "superseded"
)

// HoldsValues reports whether a stream is a key-value bucket, an object store or a stream of MQTT.
func HoldsValues(name string) bool {
	return strings.HasPrefix(name, "KV_") || strings.HasPrefix(name, "OBJ_") || strings.HasPrefix(name, "$MQTT_")
}

// perSubjectReason returns why max_msgs_per_subject removes a message.
func (s *Stream) perSubjectReason() string {
	if s.cfg.MaxMsgsPer == 1 || HoldsValues(s.cfg.Name) {
		return Superseded
	}
	return Evicted
}

func (s *Stream) leaving(seq uint64, now int64, why string) {
	if s.Leaving != nil {
		s.Leaving(seq, now, why)
	}
}

// enforce applies the limits after a message was stored: first the limit of its subject, then those
// of the stream.
func (s *Stream) enforce(literal string) {
	if s.cfg.MaxMsgsPer > 0 {
		s.enforcePerSubject(literal)
	}
	if s.cfg.MaxMsgs > 0 || s.cfg.MaxBytes > 0 {
		s.enforceLimits()
	}
}

// enforceLimits removes the oldest messages until max_msgs and max_bytes hold. After an update
// there may be too many for one entry, and Sweep then continues.
func (s *Stream) enforceLimits() {
	for n := 0; n < s.StepMost && s.overLimits(); n++ {
		state := s.store.State()
		s.leaving(state.FirstSeq, state.LastTime, Evicted)
		s.remove(state.FirstSeq, false)
	}
}

// discardsNew reports whether a full stream refuses messages. One that waits for interest retention
// does, because its finished messages would otherwise push out unfinished ones.
func (s *Stream) discardsNew() bool {
	return s.cfg.Discard == api.DiscardNew || s.KeepsJobs && s.cfg.AwaitsInterest()
}

// discardsNewPerSubject is discardsNew for the limit of a subject. A newer value still takes the
// place of an older one.
func (s *Stream) discardsNewPerSubject() bool {
	waits := s.SafeChanges && s.cfg.MaxMsgsPer > 0 && s.cfg.AwaitsInterest()
	return s.cfg.DiscardNewPer || (waits && s.perSubjectReason() == Evicted)
}

// overLimits reports whether messages must leave. A stream that discards new messages keeps the
// stored ones, also when a limit was lowered.
func (s *Stream) overLimits() bool {
	state := s.store.State()
	return s.cfg.Discard == api.DiscardOld && state.Msgs > 0 && (s.cfg.MaxMsgs > 0 && state.Msgs > uint64(s.cfg.MaxMsgs) ||
		s.cfg.MaxBytes > 0 && state.Bytes > uint64(s.cfg.MaxBytes))
}

// enforcePerSubject removes the oldest messages of a subject until max_msgs_per_subject holds.
func (s *Stream) enforcePerSubject(literal string) {
	over := s.keepNewest(literal, uint64(s.cfg.MaxMsgsPer), true)
	if !over {
		return
	}
	// The limit was higher before. The sweep that the update began removes the rest.
	s.purgeMatching(&sweep{Filter: subjectText(literal), Below: math.MaxUint64, Limit: true}, uint64(s.cfg.MaxMsgsPer))
}

// keepNewest removes the oldest message of a literal subject if it has exactly one more than keep.
// If it has even more, keepNewest removes nothing and returns true. evicts means that a limit
// causes the removal, not a client.
func (s *Stream) keepNewest(literal string, keep uint64, evicts bool) (over bool) {
	count := s.store.CountFor(literal)
	if count <= keep {
		return false
	}
	if count-keep > 1 {
		return true
	}
	seq, ok := s.store.FirstFor(literal)
	if ok && evicts {
		s.leaving(seq, s.store.State().LastTime, s.perSubjectReason())
	}
	if ok {
		s.removed(s.store.DeleteOf(literal, seq))
	}
	return false
}

// enforcePerSubjectEverywhere starts a sweep that applies a lowered max_msgs_per_subject. The sweep
// covers all stored messages, and also new messages on subjects that it has not reached yet.
func (s *Stream) enforcePerSubjectEverywhere() {
	const end = math.MaxUint64
	if i := slices.IndexFunc(s.sweeps.list, func(w *sweep) bool { return w.Limit }); i >= 0 {
		w := s.sweeps.list[i]
		w.Below, w.From = end, ""
		s.sweeps.save(w)
		return
	}
	s.beginSweep(&sweep{Below: end, Limit: true})
}

// rollUpAll removes all messages before m is stored, because m has the header "Nats-Rollup: all".
func (s *Stream) rollUpAll(m *msg.Message) {
	s.store.SetLast(m.Seq-1, 0)
	s.purgeBelow(m.Seq, math.MaxInt) // purging all messages is cheap
}

// rollUp removes the earlier messages on the subject of m, which has the header "Nats-Rollup: sub".
func (s *Stream) rollUp(m *msg.Message) {
	if !s.keepNewest(m.Subject, 1, false) {
		return
	}
	i := slices.IndexFunc(s.sweeps.list, func(w *sweep) bool { return string(w.Filter) == m.Subject && w.Proposer == 0 })
	if i >= 0 {
		s.sweeps.list[i].Below = m.Seq
		s.sweeps.save(s.sweeps.list[i])
		return
	}
	s.beginSweep(&sweep{Filter: subjectText(strings.Clone(m.Subject)), Below: m.Seq})
}

// lastOf returns the sequence of the last message that matches a subject pattern, or 0 if there is
// none.
func (s *Stream) lastOf(pattern string) uint64 {
	if !subject.Valid(pattern) || !storable(pattern) {
		return 0
	}
	if !subject.HasWildcard(pattern) {
		seq, _ := s.store.LastFor(pattern)
		return seq
	}
	seq, _ := s.store.LastMatching(subject.NewFilter(pattern), math.MaxUint64)
	return seq
}
