package stream

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/state/msg"
)

// fireBatch limits how many messages schedules create in one entry.
const fireBatch = 1024

// firing is a schedule that came due.
type firing struct {
	seq   uint64
	due   int64 // Unix nanoseconds
	now   int64 // Unix nanoseconds
	zoned *ZonedNext
}

// Fire creates the messages of the schedules that are due at now (Unix nanoseconds). zoned gives
// the next due times of the schedules with a time zone; such a schedule stays due if it is missing
// from zoned. visit is called with each new message and the previous sequence on its subject.
func (s *Stream) Fire(now int64, zoned []ZonedNext, visit func(m *msg.Message, previous uint64)) {
	if !s.schedules.active || s.schedules.next > now || s.cfg.Sealed {
		return
	}
	due := listDue(s.store, keyPlan, s.schedules.next, now, fireBatch)
	read := 0
	for _, t := range due {
		if read >= readMost {
			return
		}
		f := &firing{seq: t.seq, due: t.at, now: now}
		if at := slices.IndexFunc(zoned, func(n ZonedNext) bool { return n.Seq == f.seq }); at >= 0 {
			f.zoned = &zoned[at]
		}
		s.fire(f, func(m *msg.Message, previous uint64) {
			read += len(m.Data)
			visit(m, previous)
		})
	}
}

// roomPause is how long a schedule is put off while its stream has no room for the message.
const roomPause = 10 * time.Second

func (s *Stream) fire(f *firing, visit func(*msg.Message, uint64)) {
	planned, lastJob, ok := s.schedules.planOf(f.seq)
	if !ok || planned != f.due {
		return // ended or replaced by the message of another schedule
	}
	isZoned := s.schedules.zoned[f.seq] != nil
	if isZoned && f.zoned == nil {
		return
	}
	var held msg.Message
	found := s.store.Load(f.seq, &held)
	base.Assert(found || s.store.Err() != nil, "message %d, which holds a schedule, is not stored", f.seq)
	if isZoned && f.due == 0 {
		s.replan(f, s.beforeEnd(held.Header, f.zoned.Due))
		return
	}
	var d directives
	d.parse(held.Header, s.ExactHeaders)
	table, ok := parseCron(d.schedule.pattern, s.SafeQueue)
	if !ok { // earlier versions corrupted header blocks that had no end
		s.schedules.unplan(f.seq)
		return
	}
	if s.hasEndedBy(held.Header, f.due) {
		s.remove(f.seq, false)
		return
	}
	next, more := s.nextTime(f, &table)
	made := s.makeScheduled(&d, &held, next, more)
	made.Time = f.now
	if again := s.waitForTarget(f, &table, &held, &made); again != 0 {
		s.replan(f, again)
		return
	}
	due := int64(0)
	if more {
		due = s.beforeEnd(held.Header, dueTime(next))
	}
	// A wait for room ends with the next run at the latest, because the two runs merge.
	retry := earlier(due, f.now+int64(roomPause))
	out := directives{ttl: d.schedule.ttl, rollup: d.schedule.rollup}
	skips := s.SafeQueue && more && skipsUnfinished(held.Header)
	tracksJob := skips || (more && s.isRefusingQueue())
	if tracksJob && lastJob == 0 {
		lastJob = s.findLastJob(held.Subject, made.Subject)
	}
	switch {
	case skips && lastJob != 0 && s.Unfinished(lastJob):
		s.replan(f, due)
	case s.cfg.AwaitsInterest() && s.checkRoom(&d, &made) != nil:
		s.replan(f, f.now+int64(roomPause))
	case s.isRefusingQueue() && s.waitsForRoom(&out, &made, lastJob):
		s.replan(f, retry)
	default:
		// Replan before storing the message, which may push out the schedule itself.
		s.replan(f, due)
		lastJob = s.storeScheduled(&out, &held, &made, visit)
		if !more {
			s.remove(f.seq, false)
		}
	}
	if tracksJob && lastJob != 0 {
		s.schedules.noteLastJob(f.seq, lastJob)
	}
}

// storeScheduled stores the message made that the schedule held creates. It returns its sequence,
// or 0 if it is not kept.
func (s *Stream) storeScheduled(out *directives, held, made *msg.Message, visit func(*msg.Message, uint64)) uint64 {
	if !storable(made.Subject) { // the stream's transform may have made it too long
		return 0
	}
	made.Seq = s.store.State().LastSeq + 1
	result := s.keep(made.Time, out, made)
	if result.EndedSchedule && s.ScheduleEnded != nil {
		s.ScheduleEnded(held.Subject, made.Subject)
	}
	if !result.Stored {
		return 0
	}
	visit(made, result.Previous)
	return made.Seq
}

// replan sets a schedule's next due time. 0 ends the schedule.
func (s *Stream) replan(f *firing, due int64) {
	z := s.schedules.zoned[f.seq]
	s.schedules.unplan(f.seq)
	if due == 0 {
		return
	}
	if z == nil {
		s.schedules.plan(f.seq, due)
		return
	}
	since := cmp.Or(f.due, z.since)
	s.schedules.planZoned(f.seq, &Zoned{Zone: z.Zone, Pattern: z.Pattern, since: since, due: due})
}

// nextTime returns the next due time of a schedule that has fired, or false if the schedule is
// over.
func (s *Stream) nextTime(f *firing, table *cronSchedule) (time.Time, bool) {
	switch {
	case f.zoned != nil && s.schedules.zoned[f.seq] != nil:
		return time.Unix(0, f.zoned.Due).In(time.FixedZone("", f.zoned.Offset)), f.zoned.Due != 0
	case table.once():
		return time.Time{}, false
	}
	return table.nextBehind(time.Unix(0, f.due).UTC(), time.Unix(0, f.now).UTC())
}

// makeScheduled returns the message that a schedule creates. It is a copy of the message that holds
// the schedule, or of the last message on the schedule's source subject.
func (s *Stream) makeScheduled(d *directives, held *msg.Message, next time.Time, more bool) msg.Message {
	sched := &d.schedule
	from := held
	if sched.source != "" {
		var source msg.Message
		if seq, ok := s.store.LastFor(sched.source); ok && s.store.Load(seq, &source) {
			from = &source
		}
	}
	when := nextPurge
	if more {
		when = next.Format(time.RFC3339Nano)
	}
	hdr := appendHeader(ownHeaders(from.Header), headerScheduler, held.Subject)
	hdr = appendHeader(hdr, headerScheduleNext, when)
	if sched.ttl != "" {
		hdr = appendHeader(hdr, headerTTL, sched.ttl)
	}
	if sched.rollup != "" {
		hdr = appendHeader(hdr, headerRollup, sched.rollup)
	}
	return msg.Message{Subject: s.subjectOf(sched.target), Header: hdr, Data: from.Data}
}

// ownHeaders returns a copy of a header block without the directives that applied only to the
// original message.
func ownHeaders(block []byte) []byte {
	out := []byte(emptyHeader)
	_, rest, ok := bytes.Cut(block, crlf)
	for ok {
		var line []byte
		line, rest, ok = bytes.Cut(rest, crlf)
		name, value, isHeader := strings.Cut(string(line), ":")
		if isHeader && !isDirective(name) {
			out = appendHeader(out, name, strings.TrimSpace(value))
		}
	}
	return out
}

func isDirective(name string) bool {
	switch name {
	case headerMsgID, headerTTL, headerRollup:
		return true
	}
	return strings.HasPrefix(name, schedulePrefix) || strings.HasPrefix(name, expectedPrefix)
}

// JobOf returns the message that a schedule would create if it ran once, and now.
func JobOf(schedule *msg.Message) Pub {
	return Pub{Subject: ScheduleTarget(schedule.Header), Header: ownHeaders(schedule.Header), Data: schedule.Data}
}
