package main

import (
	"flag"
	"regexp"
	"strings"
	"time"

	"weir/internal/base"
)

var clock = base.SystemClock

// usersZone is the zone in which commands read and write times.
var usersZone = time.Local

// defineTime defines a flag for a point in time.
func defineTime(set *flag.FlagSet, name string, take func(time.Time)) {
	set.Func(name, "", func(text string) error {
		t, err := parseTime(text)
		take(t)
		return err
	})
}

func parseTime(text string) (time.Time, error) {
	return base.ParseTime(strings.TrimSuffix(text, " ago"), clock.Now().In(usersZone))
}

// timeWord writes a time for a table, as one word, because scripts count the words of a row.
func timeWord(t time.Time) string { return t.In(usersZone).Format(time.RFC3339) }

// backupTime writes a time for the table of backups, where scripts expect two words.
func backupTime(t time.Time) string { return t.In(usersZone).Format(time.DateTime) }

// localTime writes a time for a sentence.
func localTime(t time.Time) string { return base.FormatTime(t.In(usersZone)) }

var serversTime = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC`)

// inLocalTime rewrites the times in a sentence of a server, so that an output has only one zone.
func inLocalTime(sentence string) string {
	return serversTime.ReplaceAllStringFunc(sentence, func(text string) string {
		if t, err := base.ParseTime(text, clock.Now()); err == nil {
			return localTime(t)
		}
		return text
	})
}
