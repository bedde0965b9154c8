package mqtt

import (
	"time"

	"weir/internal/base"
)

// latencies tells a JetStream that is far away from one that is overloaded, as delay-based
// congestion control does. The fastest answer to a kind of request shows what the line and the disk
// take. Only the time beyond that was spent in queues, and would grow with more requests.
type latencies struct {
	fastest  map[string]time.Duration // by call.kind
	distance time.Duration            // the least value in fastest: the round trip to JetStream
	// quick and slow count the answers that have waited in queues briefly, and too long.
	quick, slow uint64
}

// tolerated returns how long a request may wait in queues before JetStream counts as overloaded.
func tolerated(timeout time.Duration) time.Duration { return timeout / 10 }

// note records that a call has taken the given time. A call that has failed without an answer says
// nothing about the distance.
func (l *latencies) note(kind string, took, timeout time.Duration, isAnswered bool) {
	if fastest, isKnown := l.fastest[kind]; isAnswered && (!isKnown || took < fastest) {
		if len(l.fastest) == 0 || took < l.distance {
			l.distance = took
		}
		base.Put(&l.fastest, kind, took)
	}
	fastest := l.fastest[kind]
	queued := took - fastest
	// A write may have to wait for the disk's previous write, however few requests there are.
	isOneWriteBehind := queued <= fastest && took <= timeout/2
	if queued <= tolerated(timeout) || isOneWriteBehind {
		l.quick++
	} else {
		l.slow++
	}
}
