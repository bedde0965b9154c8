package stream

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
)

// schedules holds the active schedules of a stream. Each has an entry under keyPlan, which orders
// the schedules by due time, and an entry under keyDue, which maps its message's sequence to the
// due time. Both are deleted when the message is deleted or is no longer the last of its subject.
//
// Time zone data differs between servers, so replicas never compute with it. They plan a schedule
// with a zone for time 0, and the proposer of the next Expire supplies the real due time. For that,
// keyZoned stores the zone and the pattern.
type schedules struct {
	store  *ApplyStore
	active bool  // there is at least one schedule
	next   int64 // the earliest due time, in Unix nanoseconds
	// nextSeq is at most the lowest sequence that is due at next. The search for the next time
	// begins there, and so does not pass each deleted key again if many schedules have one time.
	nextSeq uint64
	// shrank means that next may be too early until the end of the entry. One entry may end many
	// schedules, so next is recomputed only once.
	shrank bool
	zoned  map[uint64]*Zoned // by sequence
	keyBuf []byte
}

// Zoned is a schedule whose times depend on a time zone.
type Zoned struct {
	Seq           uint64 // sequence of the message that holds the schedule
	Zone, Pattern string
	// The schedule's next firing is the first after since, and happens at due. Both are in Unix
	// nanoseconds, and due is 0 until it is known.
	since, due int64
}

// ZonedNext is when a schedule with a time zone is due next.
type ZonedNext struct {
	Seq    uint64
	Due    int64 // Unix nanoseconds; 0 means never
	Offset int   // the zone's offset from UTC at that time, in seconds
}

// Next computes the schedule's next due time, given that it fires at now.
func (z *Zoned) Next(now time.Time, zone *time.Location) ZonedNext {
	next := ZonedNext{Seq: z.Seq}
	table, ok := parseCron(z.Pattern, true)
	if !ok {
		return next
	}
	due, ok := table.nextBehind(time.Unix(0, z.since).In(zone), now.In(zone))
	if z.due == 0 { // the first firing happens even if its time has passed
		due, ok = table.next(time.Unix(0, z.since).In(zone))
	}
	if ok {
		_, next.Offset = due.Zone()
		next.Due = dueTime(due)
	}
	return next
}

// RepeatOf returns the repeat in a message's headers as if it had been stored at now, or at its
// start, so that Next computes its first run from then on. It returns nil for a schedule that runs
// only once.
func RepeatOf(header []byte, now time.Time) *Zoned {
	pattern := string(headerValue(header, headerSchedule))
	if table, ok := parseCron(pattern, true); !ok || table.once() {
		return nil
	}
	if start := timeInHeader(header, ScheduleStartHeader); start.After(now) {
		now = start.Add(-time.Nanosecond)
	}
	return &Zoned{Zone: string(headerValue(header, ScheduleZoneHeader)), Pattern: pattern, since: now.UnixNano()}
}

// ZonedDue returns the schedules with a time zone for which an Expire at now has to supply the next
// time. It returns at most as many as one Expire fires. Only the leader calls it, and never while
// entries are being applied.
func (s *Stream) ZonedDue(now int64) (list []Zoned) {
	if !s.schedules.active || s.schedules.next > now {
		return nil
	}
	for _, z := range s.schedules.zoned {
		if z.due <= now {
			list = append(list, *z)
		}
	}
	slices.SortFunc(list, func(a, b Zoned) int { return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.Seq, b.Seq)) })
	return list[:min(len(list), fireBatch)]
}

func dueKey(dst []byte, seq uint64) []byte { return appendUint64(append(dst[:0], keyDue), seq) }

func zonedKey(dst []byte, seq uint64) []byte { return appendUint64(append(dst[:0], keyZoned), seq) }

// plan sets the due time (Unix nanoseconds) of a message's schedule. 0 means that the next Expire
// supplies the time.
func (p *schedules) plan(seq uint64, due int64) {
	isFirst := due < p.next || (due == p.next && seq < p.nextSeq)
	if !p.active || isFirst {
		p.active = true
		p.next = due
		p.nextSeq = seq
	}
	p.keyBuf = timedKey(p.keyBuf, keyPlan, due, seq)
	p.store.Set(p.keyBuf, nil)
	p.keyBuf = dueKey(p.keyBuf, seq)
	p.store.Set(p.keyBuf, appendUint64(nil, uint64(due)))
}

func (p *schedules) planZoned(seq uint64, z *Zoned) {
	if strings.IndexByte(z.Zone, 0) >= 0 {
		return // there is no such zone, and the stored value could not be parsed
	}
	z.Seq = seq
	p.zoned[seq] = z
	p.keyBuf = zonedKey(p.keyBuf, seq)
	value := binary.AppendVarint(nil, z.since)
	value = append(append(append(value, z.Zone...), 0), z.Pattern...)
	p.store.Set(p.keyBuf, value)
	p.plan(seq, z.due)
}

// noteLastJob adds the sequence of a repeat's last job to the plan for its next run.
func (p *schedules) noteLastJob(seq, job uint64) {
	if due, ok := p.dueOf(seq); ok {
		p.store.Set(dueKey(nil, seq), appendUint64(appendUint64(nil, uint64(due)), job))
	}
}

func (p *schedules) dueOf(seq uint64) (int64, bool) {
	due, _, ok := p.planOf(seq)
	return due, ok
}

// planOf returns when a message's schedule is due, and its last job, or 0 if that was not noted.
func (p *schedules) planOf(seq uint64) (due int64, lastJob uint64, ok bool) {
	if !p.active {
		return 0, 0, false
	}
	p.keyBuf = dueKey(p.keyBuf, seq)
	value, ok := p.store.Get(p.keyBuf)
	switch {
	case !ok:
		return 0, 0, false
	case len(value) == 16:
		lastJob = binary.BigEndian.Uint64(value[8:])
	case len(value) != 8:
		p.store.Fail(base.Corruptf("schedule of message %d has a value of %d bytes", seq, len(value)))
		return 0, 0, false
	}
	return int64(binary.BigEndian.Uint64(value)), lastJob, true
}

// unplan ends the schedule of a message, if it holds one.
func (p *schedules) unplan(seq uint64) {
	due, ok := p.dueOf(seq)
	if !ok {
		return
	}
	p.keyBuf = dueKey(p.keyBuf, seq)
	p.store.Unset(p.keyBuf)
	if p.zoned[seq] != nil {
		delete(p.zoned, seq)
		p.keyBuf = zonedKey(p.keyBuf, seq)
		p.store.Unset(p.keyBuf)
	}
	p.keyBuf = timedKey(p.keyBuf, keyPlan, due, seq)
	p.shrank = p.shrank || due <= p.next
	p.store.Unset(p.keyBuf)
}

// unplanBelow ends the schedules of all messages below a sequence.
func (p *schedules) unplanBelow(below uint64) {
	if !p.active {
		return
	}
	var gone []uint64
	bad := false
	p.store.Fail(p.store.ScanKeys([]byte{keyDue}, func(key, _ []byte) bool {
		if bad = len(key) != 9; bad {
			return false
		}
		seq := binary.BigEndian.Uint64(key[1:])
		if seq < below {
			gone = append(gone, seq)
		}
		return seq < below
	}))
	if bad {
		p.store.Fail(base.Corruptf("key of a schedule"))
	}
	for _, seq := range gone {
		p.unplan(seq)
	}
}

// unplanLast ends the schedule in a subject's last message, because another message is about to be
// stored on that subject. It reports whether there was a schedule.
func (p *schedules) unplanLast(literal string) (ended bool) {
	if !p.active {
		return false
	}
	seq, ended := p.lastPlanned(literal)
	if !ended {
		return false
	}
	p.unplan(seq)
	return true
}

// load reads the schedules with a time zone, and finds the earliest due time.
func (p *schedules) load() error {
	p.zoned = map[uint64]*Zoned{}
	err := base.Scan(p.store, []byte{keyZoned}, func(key, value []byte) error {
		since, n := binary.Varint(value)
		zone, pattern, ok := bytes.Cut(value[max(n, 0):], []byte{0})
		if len(key) != 9 || n <= 0 || !ok {
			return base.Corruptf("schedule with a time zone")
		}
		seq := binary.BigEndian.Uint64(key[1:])
		p.zoned[seq] = &Zoned{Seq: seq, Zone: string(zone), Pattern: string(pattern), since: since}
		return nil
	})
	if err == nil {
		p.findNext(timed{})
	}
	for seq, z := range p.zoned {
		if err == nil {
			z.due, _ = p.dueOf(seq)
		}
	}
	return err
}

// findNext finds the earliest due time. No schedule may come before from.
func (p *schedules) findNext(from timed) {
	first := append(listFrom(p.store, keyPlan, from, math.MaxInt64, 1), timed{})
	p.shrank = false
	p.active = len(first) > 1
	p.next = first[0].at
	p.nextSeq = first[0].seq
}

// IsPlanned reports whether a message is a schedule that is yet to fire. Only Apply may call it.
func (s *Stream) IsPlanned(seq uint64) bool {
	_, is := s.schedules.dueOf(seq)
	return is
}

// HasPlanned reports whether any message may be a schedule that is yet to fire.
func (s *Stream) HasPlanned() bool { return s.schedules.active }

// IsSchedule reports whether a message with these headers is a schedule, if its stream allows them.
func IsSchedule(header []byte) bool { return len(headerValue(header, headerSchedule)) > 0 }

// EndsSchedule reports whether a message with these headers has ended a schedule.
func EndsSchedule(header []byte) bool {
	return string(headerValue(header, headerScheduleNext)) == nextPurge
}

// Scheduler returns the subject of the schedule that has added or was ended by a message, or "".
func Scheduler(header []byte) string { return string(headerValue(header, headerScheduler)) }

// ScheduleTarget returns the subject of the messages that a schedule creates.
func ScheduleTarget(header []byte) string { return string(headerValue(header, headerScheduleTarget)) }

// PlannedFor returns when a message's schedule is due, in Unix nanoseconds. It returns 0 if the
// message holds none, or the time is not known yet. scan is the ScanKeys of a stream's store.
func PlannedFor(scan func(prefix []byte, visit func(key, value []byte) bool) error, seq uint64) (due int64, err error) {
	err = scan(dueKey(nil, seq), func(_, value []byte) bool {
		if len(value) >= 8 { // Apply reports a damaged value
			due = int64(binary.BigEndian.Uint64(value))
		}
		return false
	})
	return due, err
}

// Planned returns the sequences of the first schedules that are yet to fire. scan is the ScanKeys
// of a stream's store.
func Planned(scan func(prefix []byte, visit func(key, value []byte) bool) error, most int) (seqs []uint64, err error) {
	err = scan([]byte{keyDue}, func(key, _ []byte) bool {
		if len(key) == 9 { // Apply reports a damaged key
			seqs = append(seqs, binary.BigEndian.Uint64(key[1:]))
		}
		return len(seqs) < most
	})
	return seqs, err
}

// DueOf is IsPlanned with the time of the next run, in Unix nanoseconds. That is 0 for a moment
// after a schedule with a time zone was stored.
func (s *Stream) DueOf(seq uint64) (due int64, planned bool) {
	if !s.schedules.active {
		return 0, false
	}
	return s.schedules.dueOf(seq)
}
