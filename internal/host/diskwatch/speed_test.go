package diskwatch

import (
	"testing"
	"time"
)

// speedOf returns the speed of a disk that has moved some MiB in each period, and whose syncs took
// these milliseconds. 0 is a period without a sync.
func speedOf(mib int64, syncs ...time.Duration) Speed {
	var m Meter
	for _, ms := range syncs {
		if ms > 0 {
			m.note(logSync, ms*time.Millisecond)
		}
		m.note(messageWrite, time.Microsecond)
		m.load.Add(mib << 20)
		m.EndPeriod()
	}
	return m.Speed()
}

func TestIsSlowerThan(t *testing.T) {
	quick := speedOf(0, 2, 2, 2)
	for name, test := range map[string]struct {
		own, other Speed
		want       bool
	}{
		"slow":                        {speedOf(0, 2, 100, 100, 100), quick, true},
		"syncs longer than a period":  {speedOf(0, 3000, 0, 0, 3000, 0, 0, 3000), quick, true},
		"slow under the same flood":   {speedOf(50, 900, 900, 900), speedOf(50, 80, 80, 80), true},
		"slower, but quick":           {speedOf(0, 30, 30, 30), quick, false},
		"suspended":                   {speedOf(0, 2, 2, 9000, 0, 0), quick, false},
		"slow now and then":           {speedOf(0, 500, 500, 2, 500, 500), quick, false},
		"busy":                        {speedOf(50, 500, 500, 500), quick, false},
		"busy with what it has taken": {speedOf(2, 2, 2, 2, 2, 2, 500, 500, 500), quick, false},
		"both slow":                   {speedOf(0, 900, 900, 900), speedOf(0, 300, 300, 300), false},
		"the other recovers first":    {speedOf(0, 900, 900, 900), speedOf(0, 900, 2, 2), false},
		"the other was quick before":  {speedOf(0, 2, 300, 300, 300), speedOf(0, 2, 2, 0, 0), false},
		"the other may hang":          {speedOf(0, 900, 900, 900), speedOf(0, 2, 0, 0, 0), false},
	} {
		if got := test.own.IsSlowerThan(test.other); got != test.want {
			t.Errorf("%s: %t, with %+v beside %+v", name, got, test.own, test.other)
		}
	}
}

// A disk that is slow again and again is avoided for longer each time, until it has long kept up.
func TestProbation(t *testing.T) {
	var v Verdict
	for range 2 {
		for _, want := range []int{10, 20, 40, 80, 160, 320, 320} {
			v.Note(true)
			v.Note(true)
			periods := 0
			for ; v.Slow; periods++ {
				v.Note(false)
			}
			if periods != want {
				t.Fatalf("avoided for %d periods, want %d", periods, want)
			}
		}
		for range longestProbation + 1 {
			v.Note(false)
		}
	}
}
