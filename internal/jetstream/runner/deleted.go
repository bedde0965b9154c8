package runner

import (
	"maps"
	"time"

	"weir/internal/base"
)

// deletedInFlight has the messages that left the stream while clients worked on them. They are no
// longer pending, and the replicated state counts them as lost until their acks arrive.
type deletedInFlight struct {
	deadlines map[uint64]int64 // the ends of their ack waits, by stream sequence
	// answered is the last of them that a client has answered. Later ones may be in that client's
	// buffer, and so are awaited until buffered.
	answered  uint64
	buffered  int64
	acking    int    // acks that are not committed yet
	ackedUpTo uint64 // the highest sequence that ackDeletedUpTo has handled
	checkAt   time.Time
}

// maxDeletedInFlight bounds deletedInFlight. The acks of further messages are not noticed.
const maxDeletedInFlight = 1 << 14

// len returns how many messages the replicated state may count as lost although they are not.
func (d *deletedInFlight) len() int {
	if d == nil {
		return 0
	}
	return len(d.deadlines) + d.acking
}

func (d *deletedInFlight) wakeAt() (at time.Time) {
	if d != nil {
		at = d.checkAt
	}
	return at
}

// awaitDeleted keeps a deleted message in mind if a client has it.
func (r *Runner) awaitDeleted(seq uint64, p pendingMsg) {
	if p.state != inFlight || p.deadline == 0 || r.deleted.len() >= maxDeletedInFlight {
		return
	}
	if r.deleted == nil {
		r.deleted = &deletedInFlight{checkAt: r.now.Add(deletedCheck)}
	}
	base.Put(&r.deleted.deadlines, seq, p.deadline)
}

// answerDeleted notes a client's answer to a message, and reports whether that is a deleted one.
func (r *Runner) answerDeleted(seq uint64) bool {
	d := r.deleted
	if d == nil || d.deadlines[seq] == 0 {
		return false
	}
	d.answered, d.buffered = seq, r.deadline(r.wall.UnixNano(), 1)
	d.deadlines[seq] = d.buffered
	return true
}

// ackDeleted records the ack of a deleted message, and reports whether the message is one.
func (r *Runner) ackDeleted(seq uint64) bool {
	if !r.answerDeleted(seq) {
		return false
	}
	d := r.deleted
	delete(d.deadlines, seq)
	d.acking++
	r.totals.Acked++
	r.deltas.recordAck(seq)
	r.deltas.afterCommit(func(*Runner) { d.acking-- })
	return true
}

// ackDeletedUpTo is ackDeleted for the ack policy all.
func (r *Runner) ackDeletedUpTo(last uint64) {
	d := r.deleted
	if d == nil || last <= d.ackedUpTo {
		return
	}
	from := d.ackedUpTo + 1
	d.ackedUpTo = last
	if last-from < uint64(len(d.deadlines)) {
		for seq := from; seq <= last; seq++ {
			r.ackDeleted(seq)
		}
		return
	}
	for seq := range d.deadlines {
		if seq <= last {
			r.ackDeleted(seq)
		}
	}
}

// deletedCheck is the time between two looks at the deadlines of deleted messages.
const deletedCheck = 5 * time.Second

// expireDeleted forgets the deleted messages whose acks are overdue.
func (r *Runner) expireDeleted() {
	d, now := r.deleted, r.wall.UnixNano()
	if d == nil || r.now.Before(d.checkAt) {
		return
	}
	maps.DeleteFunc(d.deadlines, func(seq uint64, deadline int64) bool {
		return deadline <= now && (seq < d.answered || d.buffered <= now)
	})
	d.checkAt = r.now.Add(deletedCheck)
	if d.len() == 0 {
		r.deleted = nil
	}
}
