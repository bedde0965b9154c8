package base

import (
	"sync"
	"time"
)

// The distance of a server is the round trip of the line to it, without the waits in queues and for
// processors. Times and windows that stand for round trips are derived from it here. Load does not
// change the distance, so on near lines they keep their values however busy the servers are.

// Distance finds the distance of a server: the shortest round trip of its latest pings. It is safe
// for concurrent use.
type Distance struct {
	mu              sync.Mutex
	current, former time.Duration // the shortest round trips of this period and of the one before
	began           time.Duration // of this period
	pings           int           // in this period
	isKnown         bool
}

const (
	// A period lasts distancePeriod, and until it has firstPings. So a line counts as longer only
	// after a whole period without a quick answer.
	distancePeriod = 15 * time.Second
	firstPings     = 3
)

// Note records the round trip of a ping that was answered at the elapsed time now.
func (d *Distance) Note(now, roundTrip time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.pings == 0:
		d.current, d.former, d.began = roundTrip, roundTrip, now
	case d.pings >= firstPings && now-d.began >= distancePeriod:
		d.current, d.former, d.began, d.pings = roundTrip, d.current, now, 0
	}
	d.current, d.pings = min(d.current, roundTrip), d.pings+1
	d.isKnown = d.isKnown || d.pings >= firstPings
}

// Get returns the distance. isKnown is false until a few pings were answered.
func (d *Distance) Get() (distance time.Duration, isKnown bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.isKnown {
		return 0, false
	}
	return min(d.current, d.former), true
}

const (
	// patienceTrips is enough for a call that another server passes on, commits and answers.
	patienceTrips = 4
	// LongestTrip is the longest round trip that waits and windows allow for.
	LongestTrip = time.Second
)

// Patience returns how long to wait for servers at a distance, if near is enough for near servers.
func Patience(near, distance time.Duration) time.Duration {
	return near + patienceTrips*min(distance, LongestTrip)
}

// MaxOverlaps bounds the commands of one kind that Spacing puts in flight, in case commits stop.
const MaxOverlaps = 32

// Spacing returns how soon a command may follow others that are in flight to a majority at a
// distance. On near lines it returns 0: a commit waits for disks there, and further commands would
// only add syncs. On far lines it waits for the line, which carries many commands at once.
func Spacing(distance time.Duration) time.Duration {
	const nearLine, shortest = 5 * time.Millisecond, 2 * time.Millisecond
	if distance < nearLine {
		return 0
	}
	return max(distance/(MaxOverlaps/2), shortest)
}

// IsMuchFarther reports whether the distance a is so much longer than b that clients would notice.
// The zones of one region never differ that much.
func IsMuchFarther(a, b time.Duration) bool { return a > 3*b+10*time.Millisecond }
