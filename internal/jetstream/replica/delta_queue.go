package replica

import (
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/state/groupstate"
)

// deltaQueue gathers the deltas of all nodes' runners into commands while this replica leads. One
// command is in flight at a time, unless the majority is far away (base.Spacing).
//
// A publisher that waits for each ack would wait for the sync of such a command, and then for its
// own. So while a publish is expected, the deltas wait for it and share its sync.
type deltaQueue struct {
	replica deltaReplica
	clock   base.Clock

	mu       sync.Mutex
	waiting  []groupstate.Delta
	size     int
	inflight int        // commands that were proposed since the last one was applied
	since    time.Time  // when the last command was proposed
	timer    base.Timer // set while the deltas wait for a publish, or for their spacing
}

// maxDeltaCommand bounds the bytes of one command, and maxQueuedDeltas the bytes in the queue.
// Further deltas are dropped, and their outboxes send them again.
const (
	maxDeltaCommand = 512 << 10
	maxQueuedDeltas = 16 << 20
)

// maxAccompanying is the size in bytes from which deltas do not wait for a publish.
const maxAccompanying = 8 << 10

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

// Propose proposes the waiting deltas as one command, unless they have to wait for a command in
// flight or for a publish.
func (q *deltaQueue) Propose() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopTimerLocked()
	if len(q.waiting) == 0 {
		return
	}
	var wait time.Duration
	if q.inflight > 0 {
		age, spacing := q.clock.Now().Sub(q.since), q.replica.Spacing()
		if age < resendAfter && (spacing == 0 || q.inflight >= base.MaxOverlaps) {
			return
		}
		wait = spacing - age
	}
	if !q.replica.Leads() {
		return
	}
	if wait = max(wait, q.waitLocked()); wait > 0 {
		q.timer = q.clock.AfterFunc(wait, q.Propose)
		return
	}
	// After an error, the outboxes send the deltas again.
	_ = q.proposeLocked(func(d *groupstate.Deltas) error { return q.replica.propose(d) })
}

// waitLocked returns how much longer the deltas wait for a publish.
func (q *deltaQueue) waitLocked() time.Duration {
	next := q.replica.nextPublish()
	if next == 0 || q.size >= maxAccompanying {
		return 0
	}
	return next - q.clock.Elapsed()
}

// Accompany calls propose, which proposes a publish, with the deltas that wait for one, or nil.
func (q *deltaQueue) Accompany(propose func(*groupstate.Deltas) error) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 || q.timer == nil && q.waitLocked() <= 0 {
		return propose(nil)
	}
	return q.proposeLocked(propose)
}

func (q *deltaQueue) proposeLocked(propose func(*groupstate.Deltas) error) error {
	now, n, size := q.clock.Now(), 0, 0
	for n < len(q.waiting) && size < maxDeltaCommand {
		size += sizeOfDelta(q.waiting[n])
		n++
	}
	if err := propose(&groupstate.Deltas{Time: now.UnixNano(), List: q.waiting[:n]}); err != nil {
		return err
	}
	clear(q.waiting[:n])
	q.waiting = q.waiting[n:]
	if len(q.waiting) == 0 {
		q.waiting = nil
	}
	q.size -= size
	q.inflight, q.since = q.inflight+1, now
	q.stopTimerLocked()
	return nil
}

func (q *deltaQueue) stopTimerLocked() {
	if q.timer != nil {
		q.timer.Stop()
		q.timer = nil
	}
}

// Applied is called when a command with deltas was applied. It proposes the next one.
func (q *deltaQueue) Applied() {
	q.mu.Lock()
	q.inflight = 0
	q.mu.Unlock()
	q.Propose()
}

// Clear drops all waiting deltas. Call it when this replica no longer leads.
func (q *deltaQueue) Clear() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting, q.size, q.inflight = nil, 0, 0
	q.stopTimerLocked()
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
