package main

import (
	"flag"
	"regexp"
	"time"

	"weir/internal/base"
)

var clock = base.SystemClock

// usersZone is the zone in which commands read and write times.
var usersZone = time.Local

// defineTime defines a flag for a point in time.
func defineTime(set *flag.FlagSet, name string, take func(time.Time)) {
	set.Func(name, "", func(text string) error {
		t, err := base.ParseTime(text, clock.Now().In(usersZone))
		take(t)
		return err
	})
}

// localTime writes a time as all commands do.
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
