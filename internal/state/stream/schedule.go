package stream

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// These are the headers of a message that holds a schedule, and of the messages that a schedule
// creates.
const (
	headerSchedule       = "Nats-Schedule"
	headerScheduleTarget = "Nats-Schedule-Target"
	headerScheduleSource = "Nats-Schedule-Source"
	headerScheduleTTL    = "Nats-Schedule-TTL"
	headerScheduleRollup = "Nats-Schedule-Rollup"
	headerScheduler      = "Nats-Scheduler"
	headerScheduleNext   = "Nats-Schedule-Next"
	schedulePrefix       = "Nats-Schedule" // the prefix of all these headers
	// ScheduleZoneHeader names the time zone of a schedule. The stream does not know which zones
	// exist: the proposer of a message has checked it.
	ScheduleZoneHeader = "Nats-Schedule-Time-Zone"

	nextPurge = "purge"
)

// scheduling holds a message's schedule headers. They either define a schedule or, with scheduler
// and next, end a schedule.
type scheduling struct {
	pattern, target, source, ttl, rollup string

	zone    string
	hasZone bool

	scheduler, next string
}

func (d *scheduling) set(name, value string) {
	switch name {
	case headerSchedule:
		setOnce(&d.pattern, value)
	case headerScheduleTarget:
		setOnce(&d.target, value)
	case headerScheduleSource:
		setOnce(&d.source, value)
	case headerScheduleTTL:
		setOnce(&d.ttl, value)
	case headerScheduleRollup:
		setOnce(&d.rollup, value)
	case headerScheduler:
		setOnce(&d.scheduler, value)
	case headerScheduleNext:
		setOnce(&d.next, value)
	case ScheduleZoneHeader:
		if !d.hasZone {
			d.hasZone, d.zone = true, value
		}
	}
}

// zoned reports whether the times depend on a time zone.
func (d *scheduling) zoned() bool { return d.hasZone && d.zone != "UTC" }

// checkScheduling checks the schedule headers of m. A schedule replaces the stored message of its
// subject.
func (s *Stream) checkScheduling(d *directives, m *msg.Message) *apierr.Error {
	if len(m.Header) == 0 || d.schedule == (scheduling{}) {
		return nil
	}
	sched := &d.schedule
	if sched.hasZone && sched.zone == "" {
		if !s.cfg.AllowMsgSchedules {
			return apierr.JSMessageSchedulesDisabledErr
		}
		return apierr.JSMessageSchedulesTimeZoneInvalidErr
	}
	if sched.pattern != "" {
		if e := cmp.Or(s.checkSchedule(d, m), s.checkSkip(m.Header), s.checkBounds(m.Header)); e != nil {
			return e
		}
		if d.rollup == "" {
			m.Header = appendHeader(m.Header, headerRollup, rollupSubject)
		}
		d.rollup = rollupSubject
		return nil
	}
	if sched.scheduler == "" && sched.next == "" {
		return nil
	}
	return s.checkEnd(sched, m.Subject)
}

func (s *Stream) checkSchedule(d *directives, m *msg.Message) *apierr.Error {
	sched, cfg := &d.schedule, &s.cfg
	if !cfg.AllowMsgSchedules {
		return apierr.JSMessageSchedulesDisabledErr
	}
	table, ok := parseCron(sched.pattern, s.SafeQueue)
	if ok {
		_, ok = table.next(time.Unix(0, m.Time).UTC())
	}
	if !ok || sched.hasZone && table.cron == nil {
		return s.patternError(sched.pattern)
	}
	_, ok = parseTTL(sched.ttl)
	switch {
	case sched.ttl != "" && !ok:
		return apierr.JSMessageSchedulesTTLInvalidErr
	case sched.rollup != "" && sched.rollup != rollupSubject:
		return apierr.JSMessageSchedulesRollupInvalidErr
	case sched.ttl != "" && !cfg.AllowMsgTTL:
		return apierr.JSMessageTTLDisabledErr
	case !subject.ValidLiteral(sched.target) || sched.target == m.Subject:
		return apierr.JSMessageSchedulesTargetInvalidErr
	case sched.source != "" && (!isOwn(cfg, sched.source) || sched.source == m.Subject || sched.source == sched.target):
		return apierr.JSMessageSchedulesSourceInvalidErr
	case !isOwn(cfg, sched.target):
		return apierr.JSMessageSchedulesTargetInvalidErr
	case d.rollup != "" && d.rollup != rollupSubject:
		return apierr.JSMessageSchedulesRollupInvalidErr
	case sched.scheduler != "" || sched.next != "":
		return apierr.JSMessageSchedulesSchedulerInvalidErr
	}
	return nil
}

// patternError names the right spelling of a pattern that has the five fields of a crontab.
func (s *Stream) patternError(pattern string) *apierr.Error {
	e, withSeconds := *apierr.JSMessageSchedulesPatternInvalidErr, "0 "+pattern
	if _, ok := parseCron(withSeconds, s.SafeQueue); ok {
		e.Description += ": cron has six fields, with the seconds first, so write '" + withSeconds + "'"
	}
	return &e
}

// isOwn reports whether literal is a subject without wildcards that the stream's subjects match.
func isOwn(cfg *api.StreamConfig, literal string) bool {
	return subject.ValidLiteral(literal) && storable(literal) &&
		slices.ContainsFunc(cfg.Subjects, func(pattern string) bool { return subject.Match(literal, pattern) })
}

// checkEnd checks a message that ends the schedule on the subject d.scheduler. That subject may be
// empty, but its last message must not be an ordinary message.
func (s *Stream) checkEnd(d *scheduling, literal string) *apierr.Error {
	switch {
	case d.next != nextPurge || !subject.ValidLiteral(d.scheduler) || !storable(d.scheduler) || d.scheduler == literal:
		return apierr.JSMessageSchedulesSchedulerInvalidErr
	case !s.cfg.AllowMsgSchedules:
		return apierr.JSMessageSchedulesDisabledErr
	}
	seq, planned := s.schedules.lastPlanned(d.scheduler)
	if planned || seq == 0 {
		return nil
	}
	return apierr.JSMessageSchedulesSchedulerInvalidErr
}

// lastPlanned returns the sequence of a subject's last message, or 0, and whether that message
// holds an active schedule.
func (p *schedules) lastPlanned(literal string) (seq uint64, planned bool) {
	seq, ok := p.store.LastFor(literal)
	if !ok {
		return 0, false
	}
	_, planned = p.dueOf(seq)
	return seq, planned
}

// followSchedule starts the schedule that a message holds, or ends the schedule that it names.
// stored says whether the message was stored.
func (s *Stream) followSchedule(d *directives, m *msg.Message, stored bool) {
	sched := &d.schedule
	switch {
	case sched.pattern != "" && stored:
		// A limit may have removed the message immediately.
		if _, ok := s.store.Info(m.Seq); !ok {
			return
		}
		s.begin(sched, m.Time, m, s.SafeQueue)
		switch {
		case !s.boundOf(m.Header, ScheduleStartHeader).IsZero():
		case s.SafeChanges && len(headerValue(m.Header, ScheduleAtOnceHeader)) > 0:
			s.replan(&firing{seq: m.Seq}, m.Time)
		default:
			s.schedules.bringForward(m.Seq, d.replacedDue)
		}
		return
	case sched.pattern == "" && sched.next == nextPurge:
		seq, planned := s.schedules.lastPlanned(sched.scheduler)
		// An earlier message of the same batch may have ended the schedule already.
		if planned {
			s.remove(seq, false)
		}
		return
	}
}

// begin plans the next message of the schedule that m holds, after now (Unix nanoseconds). Times
// that were missed since m was stored are skipped, unless the schedule fires only once.
func (s *Stream) begin(d *scheduling, now int64, m *msg.Message, sundayLast bool) {
	after := m.Time
	start := s.boundOf(m.Header, ScheduleStartHeader)
	if !start.IsZero() && dueTime(start) > now {
		now = dueTime(start) - 1
		after = now
	}
	if d.zoned() {
		s.schedules.planZoned(m.Seq, &Zoned{Zone: strings.Clone(d.zone), Pattern: strings.Clone(d.pattern), since: now})
		return
	}
	table, ok := parseCron(d.pattern, sundayLast)
	if !ok {
		return // a backup may contain an invalid pattern
	}
	due, ok := table.nextBehind(time.Unix(0, after).UTC(), time.Unix(0, now).UTC())
	if !ok {
		return
	}
	if !start.IsZero() && table.every > 0 {
		due = firstOfInterval(start, time.Unix(0, now), table.every)
	}
	s.schedules.plan(m.Seq, s.beforeEnd(m.Header, dueTime(due)))
}
