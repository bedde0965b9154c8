package balance

import (
	"time"

	"weir/internal/base"
)

const (
	// tallyPeriod is the shortest period of a Tally. A period ends with the next delivery, which
	// may take longPeriod if a worker has a large buffer. A longer period was mostly a pause.
	tallyPeriod = 5 * time.Second
	longPeriod  = 16 * time.Second
	// A consumer is busy if it delivers a message in each busyInterval, on average.
	busyInterval = time.Second
	// steadyTime is how long workers stay at a server before their consumer follows. It doubles
	// with each stay that they break off, from the second one on, up to maxDoublings times.
	steadyTime   = 18 * time.Second
	maxDoublings = 3
)

// Workers says where the clients of a consumer were in the last period of a Tally.
type Workers struct {
	// Node has nearly all clients. It is 0 if no node has, or if the consumer has not been busy.
	Node base.NodeID
	// Steady means that the consumer has been busy with clients at Node for long enough to move.
	Steady bool
}

// Tally finds the node that gets nine in ten deliveries of a consumer. Only deliveries advance it,
// so an idle consumer needs no timer. Times are elapsed times. The zero value has seen nothing.
type Tally struct {
	Workers Workers

	began time.Duration // of the current period
	// Of the total deliveries in the period, favourite has got lead more than all other nodes
	// together. That is the majority vote of Boyer and Moore, which needs no counter for each node.
	favourite   base.NodeID
	lead, total int
	stay        time.Duration // how long the consumer has been busy at Workers.Node
	brokenOff   uint8         // counts the stays that have ended before they were steady
	awaited     bool
}

// Count notes a delivery to a client of a node; 0 stands for a client that draws no consumer. It
// reports whether a period has ended with steady workers.
func (t *Tally) Count(to base.NodeID, now time.Duration) (steady bool) {
	if t.total > 0 && now-t.began >= tallyPeriod {
		t.endPeriod(now - t.began)
		steady = t.Workers.Steady && to == t.Workers.Node
	}
	if t.total == 0 {
		t.began = now
	}
	t.total++
	switch {
	case t.lead == 0:
		t.favourite, t.lead = to, 1
	case t.favourite == to:
		t.lead++
	default:
		t.lead--
	}
	return steady
}

// NoteWait notes that a client waits for the commit of an ack. Such clients draw no consumer. Their
// acks would be slower on a follower than on the leader. And only a consumer on another server can
// still confirm an ack when their own server fails, which spares them a timeout.
func (t *Tally) NoteWait() { t.awaited = true }

// Defer demands the longest stay, from now on. It is for a consumer that has paused for a move, so
// that a move that keeps failing costs few pauses, and for one that has moved back and forth.
func (t *Tally) Defer() { t.stay, t.brokenOff, t.Workers.Steady = 0, maxDoublings+1, false }

func (t *Tally) endPeriod(length time.Duration) {
	w, node := &t.Workers, t.favourite
	if 10*t.lead < 8*t.total || t.awaited {
		node = 0
	}
	if node != w.Node {
		if t.stay > 0 && !w.Steady {
			t.brokenOff = min(t.brokenOff+1, maxDoublings+1)
		}
		w.Node, t.stay = 0, 0
	}
	switch {
	case node == 0 || t.total < int(length/busyInterval):
		t.stay = 0
	case length > longPeriod:
		w.Node, t.stay = node, t.stay+tallyPeriod
	default:
		w.Node, t.stay = node, t.stay+length
	}
	w.Steady = t.stay >= steadyTime<<(max(t.brokenOff, 1)-1)
	if w.Steady {
		t.brokenOff = 0
	}
	t.lead, t.total, t.awaited = 0, 0, false
}
