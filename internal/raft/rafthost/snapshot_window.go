package rafthost

import (
	"cmp"
	"time"

	"weir/internal/base"
)

// A transfer's window is how many chunks the sender may send beyond the last one that the
// receiver's state machine has consumed. It is twice what the receiver has lately consumed in one
// round trip. So it doubles with each round trip until a far line is full, and stays small on a
// near or thin line, where more chunks would only wait in memory, and delay other groups.
//
// Both sides keep the chunks of a window in memory, so each has a limit. The receiver drops chunks
// beyond its limit, and names that limit in its acks.

const (
	// leastWindow is the window at the start, and what every receiver accepts.
	leastWindow = 8
	// mostWindow is twice what TCP has under way by default.
	mostWindow = (8 << 20) / snapChunkBytes
)

// windowLimit returns the largest window for a server with so many bytes of memory, or an unknown
// number if memory is 0. All transfers in one direction take a sixteenth of the memory at most.
func windowLimit(memory int64) uint64 {
	if memory == 0 {
		return mostWindow
	}
	return uint64(min(max(memory/16/maxSnapshots/snapChunkBytes, leastWindow), mostWindow))
}

// window finds the window of an outgoing transfer.
type window struct {
	wanted uint64
	// roundTrip is the shortest time from sending a chunk to its ack; 0 before the first ack.
	roundTrip time.Duration
}

// note records that a chunk was acknowledged after took, and that the receiver has consumed so many
// chunks in that time.
func (w *window) note(consumed uint64, took time.Duration) {
	if took > 0 {
		w.roundTrip = min(cmp.Or(w.roundTrip, base.LongestTrip), took)
		w.wanted = 2 * consumed * uint64(w.roundTrip) / uint64(took)
	}
}

// size returns the window within a limit.
func (w *window) size(limit uint64) uint64 { return max(min(w.wanted, limit), leastWindow) }
