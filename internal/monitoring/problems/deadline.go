package problems

import (
	"fmt"
	"time"
)

// forecast predicts whether a consumer's clients finish its backlog within MaxWait. It counts only
// the messages that wait for their first delivery, because retries do not wait for clients.
type forecast struct {
	// waiting messages were stored by storedBy, and are not delivered yet. Of the backlogs that the
	// surveys have seen, this one needs the highest rate. The present backlog alone would not do: a
	// flood that is half worked off has also used up a part of its time.
	waiting  uint64
	storedBy time.Time
	// finished counts the messages that were acknowledged or given up at the last survey.
	finished uint64
	// rate is how many of them clients finish each second. It keeps its value while they finish
	// none, so that a warning does not end because the clients have stopped.
	rate float64
	// missesSince is since when the rate has been too low, or zero. isCertain means that clients
	// were still too slow after growthTime.
	missesSince time.Time
	isCertain   bool
}

// note adds a survey. from is the mark since which the rate is measured.
func (f *forecast) note(c *Consumer, now time.Time, from *mark) {
	finished := c.Totals.finished()
	isPaused := c.PauseUntil != nil && now.Before(*c.PauseUntil)
	if c.MaxWait == 0 || c.MaySkip || c.NumPending == 0 || isPaused || now.Sub(from.at) < leastRateTime {
		*f = forecast{finished: finished}
		return
	}
	progress := finished - min(f.finished, finished)
	f.finished = finished
	if progress > 0 {
		f.rate = (float64(finished) - float64(from.totals.finished())) / now.Sub(from.at).Seconds()
	}

	f.waiting = min(f.waiting-min(progress, f.waiting), c.NumPending) // a purge also shortens it
	f.storedBy = later(f.storedBy, c.OldestTime)
	left := (c.MaxWait - now.Sub(f.storedBy)).Seconds()
	if left <= 0 || float64(c.NumPending)/c.MaxWait.Seconds() >= float64(f.waiting)/left {
		f.waiting, f.storedBy, left = c.NumPending, now, c.MaxWait.Seconds()
	}

	switch {
	case float64(f.waiting) <= f.rate*left:
		f.missesSince, f.isCertain = time.Time{}, false
	case progress == 0: // without acks nothing is known about the rate, as before a nightly batch
	case f.missesSince.IsZero():
		f.missesSince = now
	case now.Sub(f.missesSince) >= growthTime:
		f.isCertain = true
	}
}

func (t Totals) finished() uint64 { return t.Acked + t.GivenUp }

// describeForecast returns a space and a sentence about the deadline that the consumer will miss.
func (c *Consumer) describeForecast() string {
	seconds := min(float64(c.NumPending)/c.finishRate, longestTime.Seconds())
	rate := decimal(c.finishRate) + " a second"
	if c.finishRate < 1 {
		rate = decimal(60*c.finishRate) + " a minute"
	}
	return fmt.Sprintf(" At %s they need %s more, and weir.max_wait allows %s in all.",
		rate, Duration(time.Duration(seconds*float64(time.Second))), Duration(c.MaxWait))
}
