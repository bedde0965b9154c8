package jobs

import "time"

// mostWaits is how many waits a queue takes.
const mostWaits = 100

// Backoff returns waits for the RetryAfter of a queue or a kind. They begin with first, and grow by
// the factor up to longest, which is then repeated. The 100th wait is longest in any case.
func Backoff(first time.Duration, factor float64, longest time.Duration) []time.Duration {
	var waits []time.Duration
	for wait := float64(first); wait < float64(longest) && len(waits) < mostWaits-1; wait *= factor {
		waits = append(waits, time.Duration(wait))
	}
	return append(waits, longest)
}
