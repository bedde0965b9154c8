package stream

import (
	"archive/zip"
	"fmt"
	"go/build"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/internal/base/basetest"
)

// TestTimetableWithoutValues checks that a pattern with an empty field is refused. Publishing such
// a schedule must not keep every replica busy for seconds.
func TestTimetableWithoutValues(t *testing.T) {
	for i := range 6 {
		fields := []string{"*", "*", "*", "*", "*", "*"}
		fields[i] = ","
		if pattern := strings.Join(fields, " "); parses(pattern) {
			t.Errorf("%q is a timetable", pattern)
		}
	}
	if !parses("0,30 * * * * 1,,2") || !parses("@weekly") {
		t.Error("lists and names are no timetables")
	}
}

func parses(pattern string) bool {
	_, ok := parseCron(pattern, true)
	return ok
}

func TestSundayMayEndTheWeek(t *testing.T) {
	sunday := time.Date(2027, 1, 3, 0, 0, 0, 0, time.UTC)
	for field, want := range map[string]string{
		"7": "Sun", "7-7": "Sun", "7/2": "Sun", "sun-sun": "Sun", "0-0": "Sun", "1,7": "Sun Mon",
		"sat-sun": "Sun Sat", "SAT-SUN": "Sun Sat", "6-0": "Sun Sat", "fri-7": "Sun Fri Sat",
		"1-7/2": "Sun Mon Wed Fri", "2-7/2": "Tue Thu Sat", "1/2": "Mon Wed Fri",
		"0-7": "Sun Mon Tue Wed Thu Fri Sat", "mon-sun": "Sun Mon Tue Wed Thu Fri Sat",
		"8": "", "6-8": "", "sat-mon": "", "-7": "", "7-": "", "1-7/0": "", "1-7/x": "", "1-2-7": "",
	} {
		var days []string
		table, ok := parseCron("0 0 9 * * "+field, true)
		for at := sunday; ok; {
			at, ok = table.next(at)
			if at.Sub(sunday) > 7*24*time.Hour {
				break
			}
			days = append(days, at.Format("Mon"))
		}
		if got := strings.Join(days, " "); got != want {
			t.Errorf("%s runs on %q, want %q", field, got, want)
		}
	}
}

// crontab has patterns, each with the days and minutes that it means.
var crontab = []struct {
	pattern string
	fixed   bool
	matches func(w *wallClock) bool
}{
	{"@daily", true, func(w *wallClock) bool { return w.minutes == 0 }},
	{"0 0 9 * * thu,sat", true, func(w *wallClock) bool {
		return w.minutes == 9*60 && (w.weekday == time.Thursday || w.weekday == time.Saturday)
	}},
	{"0 0 9 * * fri", true, func(w *wallClock) bool { return w.minutes == 9*60 && w.weekday == time.Friday }},
	{"0 30 23 * * sat", true, func(w *wallClock) bool { return w.minutes == 23*60+30 && w.weekday == time.Saturday }},
	{"0 30 2 * * 7", true, func(w *wallClock) bool { return w.minutes == 2*60+30 && w.weekday == time.Sunday }},
	{"0 0,15 1-3 * * sun", true, func(w *wallClock) bool {
		return w.minutes >= 60 && w.minutes < 4*60 && w.minutes%60 <= 15 && w.weekday == time.Sunday
	}},
	{"0 0 2 30 4 *", true, func(w *wallClock) bool { return w.minutes == 2*60 && w.day == 30 && w.month == time.April }},
	{"0 30 * * * sun", false, func(w *wallClock) bool { return w.minutes%60 == 30 && w.weekday == time.Sunday }},
	{"0 */15 2 * * sun", false, func(w *wallClock) bool { return w.minutes/60 == 2 && w.weekday == time.Sunday }},
}

// wallClock is what a clock on the wall shows.
type wallClock struct {
	month   time.Month
	day     int
	weekday time.Weekday
	minutes int // since midnight
}

// quarter is the step of the clock in seconds. Today's zones differ and change by whole quarters of
// an hour.
const quarter = 15 * 60

// watchClock returns the runs of each pattern of crontab. Unlike the server, it does not search. It
// looks at the clock again and again, and checks each new reading for fixed times.
func watchClock(from, to time.Time) [][]int64 {
	runs := make([][]int64, len(crontab))
	_, offset := from.Zone()
	seen := from.Unix() + int64(offset)
	var w wallClock
	check := func(now, shown int64, fixed bool) {
		t := time.Unix(shown, 0).UTC()
		_, w.month, w.day = t.Date()
		w.weekday, w.minutes = t.Weekday(), int(shown%86400/60)
		for i, c := range crontab {
			if c.fixed == fixed && c.matches(&w) && (len(runs[i]) == 0 || runs[i][len(runs[i])-1] != now) {
				runs[i] = append(runs[i], now)
			}
		}
	}
	for now := from.Unix() + quarter; now < to.Unix(); now += quarter {
		_, offset = time.Unix(now, 0).In(from.Location()).Zone()
		check(now, now+int64(offset), false)
		for seen < now+int64(offset) {
			seen += quarter
			check(now, seen, true)
		}
	}
	return runs
}

// distinctZones returns Go's time zones, with only one of those whose clocks agree all the time.
func distinctZones(t *testing.T, from, to time.Time) (zones []*time.Location) {
	files, err := zip.OpenReader(filepath.Join(build.Default.GOROOT, "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	known := map[string]bool{}
	for _, f := range files.File {
		data, err := fs.ReadFile(files, f.Name)
		if err != nil {
			t.Fatal(err)
		}
		zone, err := time.LoadLocationFromTZData(f.Name, data)
		if err != nil {
			t.Fatal(err)
		}
		offsets, last := "", 1
		for day := from.In(zone); day.Before(to); day = day.Add(24 * time.Hour) {
			if _, offset := day.Zone(); offset != last {
				since, _ := day.ZoneBounds()
				offsets, last = offsets+fmt.Sprintln(max(since.Unix(), from.Unix()), offset), offset
			}
		}
		if !known[offsets] {
			known[offsets], zones = true, append(zones, zone)
		}
	}
	return zones
}

func TestCronInAllZones(t *testing.T) {
	from := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	to := from.AddDate(basetest.Size(2, 10), 1, 0) // past the end of a leap year
	zones := distinctZones(t, from, to)
	if len(zones) < 50 {
		t.Fatalf("only %d zones differ", len(zones))
	}
	for _, zone := range zones {
		for i, runs := range watchClock(from.In(zone), to) {
			z := Zoned{Pattern: crontab[i].pattern, since: from.UnixNano()}
			now := from
			for n, want := range runs {
				due := z.Next(now, zone).Due
				if due != want*int64(time.Second) {
					t.Errorf("%s, %s: after %v comes %v, want %v", zone, z.Pattern, now.In(zone), time.Unix(0, due).In(zone), time.Unix(want, 0).In(zone))
					break
				}
				// Every other run is late, which may be after a change of the clocks.
				now = time.Unix(0, due)
				if late := now.Add(40 * time.Minute); n%2 == 0 && n+1 < len(runs) && late.Unix() < runs[n+1] {
					now = late
				}
				z.since, z.due = max(z.due, z.since), due
			}
		}
	}
}
