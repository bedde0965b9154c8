package base

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"time"
)

// ParseDuration reads a length of time as users write it in flags and in the configuration: as for
// time.ParseDuration, or with whole days first, as in 7d or 1d12h.
func ParseDuration(text string) (time.Duration, error) {
	wrong := errors.New("want a time such as 30s, 10m, 2h or 7d")
	var days uint64
	var err error
	if number, rest, ok := strings.Cut(text, "d"); ok {
		if days, err = strconv.ParseUint(number, 10, 16); err != nil {
			return 0, wrong
		}
		text = cmp.Or(rest, "0")
	}
	d, err := time.ParseDuration(text)
	sum := d + time.Duration(days)*24*time.Hour
	if err != nil || sum < d {
		return 0, wrong
	}
	return sum, nil
}

// timeLayout is how Weir writes a point in time for people.
const timeLayout = time.DateTime + " MST"

// FormatTime writes a point in time with its zone. ParseTime reads it back in that zone.
func FormatTime(t time.Time) string { return t.Format(timeLayout) }

// ParseTime reads a point in time: a length of time before now, a time of RFC 3339, or a date with
// an optional time of day. That is in the zone of now, unless "UTC" follows.
func ParseTime(text string, now time.Time) (time.Time, error) {
	if ago, err := ParseDuration(text); err == nil && ago >= 0 {
		return now.Add(-ago), nil
	}
	zone, bare, name := now.Location(), text, ""
	if words := strings.Fields(text); len(words) == 3 {
		bare, name = words[0]+" "+words[1], words[2]
	}
	if name == "UTC" {
		zone = time.UTC
	}
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		t, err := time.ParseInLocation(layout, bare, zone)
		if err != nil {
			continue
		}
		// The name of the zone decides in the hour that the end of summer time repeats.
		for _, shift := range []time.Duration{0, -time.Hour, time.Hour} {
			if at := t.Add(shift); name == "" || at.Format(layout+" MST") == t.Format(layout+" ")+name {
				return at, nil
			}
		}
	}
	return time.Time{}, errors.New(`want a time such as 2h or 1d (ago), "2026-12-24 18:00" or 2026-12-24T18:00:00Z`)
}
