package stream

import (
	"math"
	"strconv"
	"strings"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// These are the limits of all messages.
const (
	MaxHeaderSize = math.MaxUint16
	MaxSubjectLen = 1 << 15
)

// Pub is a message to be stored. Its memory is borrowed.
type Pub struct {
	Subject      string
	Header, Data []byte
}

// Published is the outcome of a publish.
type Published struct {
	Seq uint64
	// Duplicate means that Seq is the sequence of an earlier message with the same ID.
	Duplicate bool
	// Stored means that the message is in the store. An acknowledged message is not stored if it is
	// a duplicate or no consumer is interested.
	Stored bool
	// Counter is the new value of a message counter, "" for other messages.
	Counter string
	// Previous is the sequence of the previous message on the same subject. It is set only in a
	// stream that republishes.
	Previous uint64
	// Replaces lists the rollups whose subjects have wildcards. The proposer has to purge the
	// messages that they replace.
	Replaces []Replaced
	// EndedSchedule means that the previous message on the same subject held a schedule.
	EndedSchedule bool
	// Err is why the message was refused. The other fields are then zero.
	Err *apierr.Error
}

// Replaced describes the messages that a rollup replaces: those that match Subject and have a
// sequence less than Below.
type Replaced struct {
	Subject string
	Below   uint64
}

// Publish stores one message that was accepted at now (Unix nanoseconds), or returns why it is not
// stored. If the message was stored, stored is filled and shares memory with p.
func (s *Stream) Publish(now int64, p *Pub, stored *msg.Message) Published {
	return s.publish(now, p, stored, alone)
}

// PublishFollowUp is Publish for a message that acknowledges a delivery of this stream. A full work
// queue takes it, because it replaces its parent, which would otherwise fail.
func (s *Stream) PublishFollowUp(now int64, p *Pub, stored *msg.Message) Published {
	return s.publish(now, p, stored, followUp)
}

// PublishIgnoringID is Publish for a message whose Nats-Msg-Id is only for its readers. The
// duplicate window neither checks nor keeps it.
func (s *Stream) PublishIgnoringID(now int64, p *Pub, stored *msg.Message) Published {
	return s.publish(now, p, stored, ignoringID)
}

// publishKind is how a message comes to a stream.
type publishKind byte

const (
	alone       publishKind = iota
	copied                  // from another stream
	inFastBatch             // headers of atomic batches are ignored
	letter                  // see PublishLetter
	returned                // see PublishReturned
	followUp                // see PublishFollowUp
	ignoringID              // see PublishIgnoringID
)

// publish implements Publish for every publishKind.
func (s *Stream) publish(now int64, p *Pub, stored *msg.Message, how publishKind) Published {
	d := &s.directives
	if len(p.Header) > 0 {
		d.parse(p.Header, s.ExactHeaders)
	} else {
		*d = directives{}
	}
	switch how {
	case copied:
		d.forCopy(&s.cfg)
	case inFastBatch:
		d.hasBatchHeaders = false
	case ignoringID:
		d.msgID = ""
	case letter, returned:
		d.forMoved(&s.cfg, how)
	}
	if how != copied && how != returned {
		if e := s.checkTaken(p.Subject); e != nil {
			return Published{Err: e}
		}
	}
	literal := p.Subject
	if how != returned {
		literal = s.subjectOf(literal)
	}
	stored.Seq, stored.Time = s.store.State().LastSeq+1, now
	stored.Subject, stored.Header, stored.Data = literal, p.Header, p.Data
	earlier, refused := s.check(now, d, stored)
	if earlier > 0 {
		return Published{Seq: earlier, Duplicate: true}
	}
	var counter string
	if refused == nil && s.cfg.AllowMsgCounter {
		counter, refused = s.count(d, stored)
	}
	switch {
	case refused != nil:
	case how == followUp && s.isRefusingQueue():
		refused = s.checkRoomOfSubject(d, stored)
	default:
		refused = s.checkRoom(d, stored)
	}
	if refused != nil {
		return Published{Err: orForbidden(refused, p.Header)}
	}
	result := s.keep(now, d, stored)
	result.Counter = counter
	s.followSchedule(d, stored, result.Stored)
	return result
}

// subjectOf returns the subject under which a message published to literal is stored.
func (s *Stream) subjectOf(literal string) string {
	if s.transform != nil {
		if to, ok := s.transform.Apply(literal); ok {
			return to
		}
	}
	return literal
}

// keep stores m under its sequence, at now (unix ns), if a consumer wants it, and then applies the
// limits.
func (s *Stream) keep(now int64, d *directives, m *msg.Message) (result Published) {
	result.Seq = m.Seq
	if s.cfg.RePublish != nil {
		result.Previous, _ = s.store.LastFor(m.Subject)
	}
	s.noteID(now, d, m, d.copied, s.SafeChanges)
	if d.rollup == rollupSubject && subject.HasWildcard(m.Subject) {
		result.Replaces = []Replaced{{strings.Clone(m.Subject), m.Seq}}
	}
	if s.unwanted(m) && (d.schedule.pattern == "" || !s.KeepsJobs) {
		if d.rollup == rollupAll { // the rollup takes effect even if its message is not kept
			s.rollUpAll(m)
		}
		s.store.SetLast(m.Seq, m.Time)
		if s.Dropped != nil {
			s.Dropped(m)
		}
		return result
	}
	d.replacedDue = s.dueOfEqual(&d.schedule, m.Subject)
	result.EndedSchedule = s.schedules.unplanLast(m.Subject)
	s.add(d, m)
	if d.rollup == rollupSubject {
		s.rollUp(m)
	}
	result.Stored = true
	s.enforce(m.Subject)
	return result
}

// add appends m to the stream and starts its TTL. If m is a rollup of the whole stream, add first
// removes all other messages.
func (s *Stream) add(d *directives, m *msg.Message) {
	ttl := s.raiseTTL(d, m)
	if d.rollup == rollupAll {
		s.rollUpAll(m)
	}
	s.store.Append(m)
	s.age(m)
	s.ttls.add(m.Seq, s.agesFrom(m.Time), ttl)
}

// unwanted reports whether a message is not kept, because no consumer is interested.
func (s *Stream) unwanted(m *msg.Message) bool {
	return s.cfg.Retention == api.InterestRetention && (s.Interested == nil || !s.Interested(m.Subject, m.Seq))
}

func (s *Stream) sizeOf(m *msg.Message) int {
	return msg.Size(s.cfg.Storage == api.MemoryStorage, len(m.Subject), len(m.Header), len(m.Data))
}

// raiseTTL returns the message's TTL, 0 for none. A TTL below that of delete markers is raised to
// it, also in the header.
func (s *Stream) raiseTTL(d *directives, m *msg.Message) time.Duration {
	if d.ttl == "" {
		return 0
	}
	ttl, _ := parseTTL(d.ttl)
	floor := s.cfg.SubjectDeleteMarkerTTL
	if ttl == neverExpires || ttl >= floor || s.cfg.MaxMsgsPer == 1 {
		return ttl
	}
	m.Header = withHeader(m.Header, headerTTL, strconv.FormatInt(int64(floor/time.Second), 10))
	return floor
}
