package stream

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"weir/internal/base"
)

// cronSchedule is a parsed Nats-Schedule header (ADR-51): a time, an interval, six crontab fields
// starting with the seconds, or a predefined name for such fields.
type cronSchedule struct {
	at    time.Time
	every time.Duration
	cron  cron.Schedule
	// fixed means that the fields name times of day, such as 02:30, and not a rhythm, such as every
	// 15 minutes. Such a time has one run on a day whose clocks skip or repeat it.
	fixed bool
}

const minEvery = time.Second

// sixFields parses crontab fields. Its schedules only get times in UTC, because their search can
// miss or add a day in a zone whose clocks change.
var sixFields = cron.NewParser(cron.Second | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor)

// parseCron parses a pattern. With sundayLast, the week may also end with Sunday, as in 7 and
// sat-sun. Replicas must agree on which patterns are valid, so they pass Stream.SafeQueue.
func parseCron(pattern string, sundayLast bool) (t cronSchedule, ok bool) {
	if value, is := strings.CutPrefix(pattern, "@at "); is {
		at, err := time.Parse(time.RFC3339, value)
		t.at = at.UTC()
		return t, err == nil
	}
	if value, is := strings.CutPrefix(pattern, "@every "); is {
		every, err := time.ParseDuration(value)
		t.every = every
		return t, err == nil && every >= minEvery
	}
	if strings.Contains(pattern, "TZ=") { // the parser would take this as a time zone
		return t, false
	}
	t.fixed = pattern != "@hourly"
	if f := strings.Fields(pattern); len(f) == 6 {
		t.fixed = !strings.ContainsAny(f[0]+f[1]+f[2], "*?/")
		if sundayLast {
			pattern = strings.Join(append(f[:5], withSundayFirst(f[5])), " ")
		}
	}
	fields, err := sixFields.Parse(pattern)
	t.cron = fields
	return t, err == nil && hasValues(fields)
}

// withSundayFirst rewrites a list of weekdays for the parser, which knows Sunday only as day 0. It
// spells out the ranges that end with Sunday, and leaves all other entries to the parser.
func withSundayFirst(field string) string {
	var days []string
	for entry := range strings.SplitSeq(field, ",") {
		span, stepText, hasStep := strings.Cut(entry, "/")
		from, to, isRange := strings.Cut(span, "-")
		first, last, step := weekday(from), weekday(to), 1
		if hasStep {
			step, _ = strconv.Atoi(stepText) // 0 if it is no number
		}
		endsWithSunday := last == 7 || (last == 0 && first > 0) || (first == 7 && !isRange)
		if !endsWithSunday || first < 0 || step < 1 {
			days = append(days, entry)
			continue
		}
		for day := first; day <= 7; day++ {
			if (day-first)%step == 0 {
				days = append(days, strconv.Itoa(day%7))
			}
		}
	}
	return strings.Join(days, ",")
}

// weekday returns the number of a day from 0 to 7, or -1 if the text is no day.
func weekday(text string) int {
	day, err := strconv.Atoi(text)
	if err == nil && 0 <= day && day <= 7 {
		return day
	}
	return slices.Index([]string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}, strings.ToLower(text))
}

// hasValues reports whether every field names a value. The parser accepts a comma as an empty list,
// and the search for a matching time would then visit each second of five years.
func hasValues(fields cron.Schedule) bool {
	f, ok := fields.(*cron.SpecSchedule)
	return ok && !slices.Contains([]uint64{f.Second, f.Minute, f.Hour, f.Dom, f.Month, f.Dow}, 0)
}

// once reports whether the schedule is over after its first message.
func (t *cronSchedule) once() bool { return t.every == 0 && t.cron == nil }

// next returns the first due time after the given time, or false if there is none. Intervals start
// at full seconds.
func (t *cronSchedule) next(after time.Time) (time.Time, bool) {
	switch {
	case t.cron != nil:
		return t.nextInZone(after)
	case t.every > 0:
		return after.Round(time.Second).Add(t.every), true
	}
	return t.at, true
}

// searchYears ends the search for a pattern whose only times are skipped year after year.
const searchYears = 10

// nextInZone returns the first time after the given one at which the clocks of its zone match the
// fields. It searches the readings of the clocks without a zone, for one offset from UTC at a time.
// A rhythm follows the clocks when they change. The search for a fixed time continues at the
// highest reading so far, so a repeated time has one run, and a skipped time runs at the change.
func (t *cronSchedule) nextInZone(after time.Time) (time.Time, bool) {
	searched := reading(after)
	if change, _ := after.ZoneBounds(); t.fixed && !change.IsZero() {
		searched = later(searched, reading(change.Add(-time.Nanosecond)))
	}
	for from := after; from.Year() <= after.Year()+searchYears; {
		match := t.cron.Next(searched)
		if match.IsZero() {
			break
		}
		due := later(from, from.Add(match.Sub(reading(from))))
		_, change := from.ZoneBounds()
		if !change.IsZero() && !change.After(from) { // package time ends a leap year a day early
			change = change.Add(24 * time.Hour)
		}
		if change.IsZero() || due.Before(change) {
			return due, true
		}
		from = change
		if !t.fixed {
			searched = reading(change).Add(-time.Nanosecond)
		}
	}
	return time.Time{}, false
}

// reading returns what the clocks of a time's zone show, as a time in UTC.
func reading(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// nextBehind returns the first due time after due that is also after now, so missed times are
// skipped.
func (t *cronSchedule) nextBehind(due, now time.Time) (time.Time, bool) {
	if next, ok := t.next(due); !ok || next.After(now) {
		return next, ok
	}
	return t.next(now)
}

// dueTime returns t in Unix nanoseconds, but at least 1, because 0 has a special meaning in a plan.
func dueTime(t time.Time) int64 { return max(base.UnixNano(t), 1) }
