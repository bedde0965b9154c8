package base

import (
	"testing"
	"time"
)

// The distance ignores slow answers among quick ones, and follows a line that stays longer.
func TestDistance(t *testing.T) {
	var d Distance
	var now time.Duration
	pings := func(n int, roundTrip time.Duration, want time.Duration) {
		t.Helper()
		for range n {
			now += time.Second
			d.Note(now, roundTrip)
		}
		if got, isKnown := d.Get(); got != want || isKnown != (want > 0) {
			t.Errorf("after %v the distance is %v (%v), want %v", now, got, isKnown, want)
		}
	}
	pings(2, time.Second, 0)
	for range 10 {
		pings(1, time.Millisecond, time.Millisecond)
		pings(14, 500*time.Millisecond, time.Millisecond)
	}
	pings(16, 80*time.Millisecond, 80*time.Millisecond)
	pings(1, time.Millisecond, time.Millisecond)
	for range firstPings { // a process that is suspended again and again
		now += time.Minute
		pings(1, time.Minute, time.Millisecond)
	}
}
