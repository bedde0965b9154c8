package stream

import "time"

// A mirror keeps the times of its origin. If the origin's machine has started without a clock, as
// in 1970, max_age would delete its messages as they arrive, and a work queue would delete them as
// copied. With Stream.SafeChanges, the mirror counts the age of such undated messages as if the
// latest of them had been stored when it arrived. So they still expire in their order.

const (
	// A message is undated if its time is before firstDate, when no stream existed, and it arrives
	// more than undatedAge later.
	firstDate  = 1577836800 * int64(time.Second) // 2020-01-01
	undatedAge = 10 * 365 * 24 * time.Hour

	// These have the time of the latest undated message, and that of its arrival. They are among
	// the origins, like tenantsKey.
	undatedKey        = "*undated"
	undatedArrivalKey = "*undated arrival"
)

// noteArrival is called before a mirror stores a message. Both times are in Unix nanoseconds.
func (s *Stream) noteArrival(stored, now int64) {
	if s.SafeChanges && stored < firstDate && stored < now-int64(undatedAge) {
		s.origins.reach(undatedKey, max(uint64(max(stored, 1)), s.origins.known[undatedKey].last))
		s.origins.reach(undatedArrivalKey, uint64(now))
		if s.store.State().Msgs > 0 {
			s.restartAging()
		}
	}
}

// agesFrom returns the time from which the age of a message with a timestamp counts.
func (s *Stream) agesFrom(stored int64) int64 {
	if stored >= firstDate {
		return stored
	}
	latest := int64(s.origins.known[undatedKey].last)
	if latest == 0 || stored > latest {
		return stored
	}
	return int64(s.origins.known[undatedArrivalKey].last) - (latest - max(stored, 0))
}
