package replica

import (
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/state/groupstate"
)

// deltaQueue gathers the deltas of all nodes' runners into commands while this replica leads. One
// command is in flight at a time.
type deltaQueue struct {
	replica deltaReplica
	clock   base.Clock

	mu       sync.Mutex
	waiting  []groupstate.Delta
	size     int
	inflight bool
	since    time.Time // when the command in flight was proposed
}

// maxDeltaCommand bounds the bytes of one command, and maxQueuedDeltas the bytes in the queue.
// Further deltas are dropped, and their outboxes send them again.
const (
	maxDeltaCommand = 512 << 10
	maxQueuedDeltas = 16 << 20
)

// Take takes deltas from the outbox of another node.
func (q *deltaQueue) Take(list []groupstate.Delta) {
	if q.replica.Leader().Self {
		q.add(list)
		q.Propose()
	}
}

// add queues deltas. A delta that is repeated while it waits is applied twice, which changes
// nothing. deltaOutbox keeps such repeats rare.
func (q *deltaQueue) add(list []groupstate.Delta) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, d := range list {
		if q.size+len(d.Ops) > maxQueuedDeltas {
			break
		}
		q.waiting = append(q.waiting, d)
		q.size += sizeOfDelta(d)
	}
}

func sizeOfDelta(d groupstate.Delta) int { return len(d.Ops) + 32 }

// Propose proposes the waiting deltas as one command, unless a command is in flight.
func (q *deltaQueue) Propose() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.clock.Now()
	if q.inflight && now.Sub(q.since) < resendAfter || len(q.waiting) == 0 || !q.replica.Leads() {
		return
	}
	n, size := 0, 0
	for n < len(q.waiting) && size < maxDeltaCommand {
		size += sizeOfDelta(q.waiting[n])
		n++
	}
	if err := q.replica.propose(&groupstate.Deltas{Time: now.UnixNano(), List: q.waiting[:n]}); err != nil {
		return // the outboxes send the deltas again
	}
	clear(q.waiting[:n])
	q.waiting = q.waiting[n:]
	if len(q.waiting) == 0 {
		q.waiting = nil
	}
	q.size -= size
	q.inflight, q.since = true, now
}

// Applied is called when a command with deltas was applied. It proposes the next one.
func (q *deltaQueue) Applied() {
	q.mu.Lock()
	q.inflight = false
	q.mu.Unlock()
	q.Propose()
}

// Clear drops all waiting deltas. Call it when this replica no longer leads.
func (q *deltaQueue) Clear() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting, q.size, q.inflight = nil, 0, false
}

// TakeDeltas takes a frame with the deltas that another node's runners send to a group's leader.
func (set *Set) TakeDeltas(frame []byte) {
	group, list, err := decodeDeltas(frame)
	if err != nil {
		set.env.Logger.Errorf("JetStream: the report of another server about consumers cannot be read (group %d): %v", group, err)
		return
	}
	if s := set.ByGroup(group); s != nil {
		s.deltas.Take(list)
	}
}
