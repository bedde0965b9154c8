package replica

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/raft/rafthost"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// The deltas of a stream's runners get into the log of the stream's group in two steps. Each node
// that runs consumers has an outbox, and the group's leader has a queue.

// resendAfter is how long deltas may go without a verdict before they are sent again. That is safe,
// because a repeated delta is recognised by its ticket. When verdicts take longer, because very
// many consumers are busy, repeats would add to the load. Then the wait is twice the time of the
// latest verdict, up to maxResend.
const (
	resendAfter = time.Second
	maxResend   = 30 * time.Second
)

// tendEvery is how often Tend should be called.
const tendEvery = resendAfter / 2

// deltaReplica is the replica that an outbox and a queue belong to. It is the Stream.
type deltaReplica interface {
	GroupID() base.GroupID
	Leader() rafthost.LeaderInfo
	Leads() bool
	flushSoon()
	checkSoon()
	nextPublish() time.Duration // see ingest.Ingest.NextCommand
	Spacing() time.Duration
	propose(groupstate.Command) error
	sendDeltas(to base.NodeID, frame []byte)
	passOnAcks(consumer uint64, list []groupstate.Delta)
	deltasCommitted(consumer, ticket uint64)
}

// deltaOutbox sends the deltas of one stream's runners on this node to the group's leader, and
// keeps them until their verdict is applied on this replica. Deltas of many consumers share a
// frame.
type deltaOutbox struct {
	replica deltaReplica
	clock   base.Clock
	queue   *deltaQueue

	// sending is held while frames are sent, so that a later delta cannot overtake an earlier one.
	sending sync.Mutex

	mu      sync.Mutex
	waiting map[uint64]*unsettled // by consumer ID; no list is empty
	unsent  []groupstate.Delta
	queued  bool         // a Flush will follow
	took    atomic.Int64 // the latest time from sending a delta to its verdict, in ns
	// settledAt is when the last verdict came. settledSent is when the newest delta with a verdict
	// was sent.
	settledAt, settledSent time.Time
}

// unsettled are the deltas of one runner that have no verdict yet.
type unsettled struct {
	epoch uint64
	list  []groupstate.Delta // in ticket order
	moved time.Time          // when the first delta was sent, or any was last repeated or settled
	// repeated is the last ticket that was sent again. The verdict Premature for a ticket up to it
	// refers to the first attempt, and causes no further repeat.
	repeated uint64
}

// newDeltas returns the outbox of a replica, and the queue that it uses while it leads.
func newDeltas(r deltaReplica, clock base.Clock) (*deltaOutbox, *deltaQueue) {
	q := &deltaQueue{replica: r, clock: clock}
	return &deltaOutbox{replica: r, clock: clock, queue: q, waiting: make(map[uint64]*unsettled)}, q
}

// Send takes a delta from a runner. A runner whose epoch is over may still be in its last turn. Its
// delta is dropped, and only the acks in it are passed on.
func (o *deltaOutbox) Send(d *runner.Delta) {
	md := groupstate.Delta{Consumer: d.Consumer, Epoch: d.Epoch, Ticket: d.Ticket, Ops: d.Ops}
	o.mu.Lock()
	u := o.waiting[d.Consumer]
	if u != nil && u.epoch > d.Epoch {
		o.mu.Unlock()
		o.replica.passOnAcks(d.Consumer, []groupstate.Delta{md})
		return
	}
	var lapsed []groupstate.Delta
	if u == nil || u.epoch < d.Epoch {
		if u != nil {
			lapsed = u.list
		}
		u = &unsettled{epoch: d.Epoch, moved: o.clock.Now()}
		o.waiting[d.Consumer] = u
	}
	u.list = append(u.list, md)
	o.unsent = append(o.unsent, md)
	// If no other delta could share its frame, the delta is sent at once.
	now := !o.queued && len(o.waiting) == 1 && len(u.list) == 1
	if now {
		o.queued = true
	} else {
		o.flushSoonLocked()
	}
	o.mu.Unlock()
	o.replica.passOnAcks(d.Consumer, lapsed)
	if now {
		o.Flush()
	}
}

func (o *deltaOutbox) flushSoonLocked() {
	if len(o.unsent) > 0 && !o.queued {
		o.queued = true
		o.replica.flushSoon()
	}
}

// Flush sends the unsent deltas to the leader, if there is one.
func (o *deltaOutbox) Flush() {
	if o.sendAll() {
		o.queue.Propose()
	}
}

// sendAll sends the unsent deltas. It returns true if this replica leads, so that the caller must
// propose them.
func (o *deltaOutbox) sendAll() (here bool) {
	o.sending.Lock()
	defer o.sending.Unlock()
	lead := o.replica.Leader()
	o.mu.Lock()
	o.queued = false
	if lead.Leader == 0 || len(o.unsent) == 0 {
		o.mu.Unlock()
		return false
	}
	list := o.unsent
	o.unsent = nil
	o.mu.Unlock()
	o.replica.checkSoon()
	if lead.Self {
		o.queue.add(list)
		return true
	}
	for len(list) > 0 {
		frame := binary.AppendUvarint(nil, uint64(o.replica.GroupID()))
		for len(list) > 0 && len(frame) < maxDeltaFrame {
			frame, list = groupstate.AppendDelta(frame, list[0]), list[1:]
		}
		// If a frame is lost, Tend sends its deltas again.
		o.replica.sendDeltas(lead.LeaderNode, frame)
	}
	return false
}

// maxDeltaFrame bounds the bytes of one frame. Its last delta may exceed it.
const maxDeltaFrame = 1 << 20

// decodeDeltas decodes a frame of deltas. The caller may reuse the frame afterwards.
func decodeDeltas(frame []byte) (group base.GroupID, list []groupstate.Delta, err error) {
	id, used := binary.Uvarint(frame)
	if used <= 0 {
		return 0, nil, base.Corruptf("no group in a frame of deltas")
	}
	rest := append([]byte(nil), frame[used:]...)
	for len(rest) > 0 {
		var d groupstate.Delta
		if d, rest, err = groupstate.DecodeDelta(rest); err != nil {
			return base.GroupID(id), nil, err
		}
		list = append(list, d)
	}
	return base.GroupID(id), list, nil
}

// Settled handles the verdict on a delta, when the delta is applied on this replica.
func (o *deltaOutbox) Settled(d groupstate.DeltaResult) {
	o.mu.Lock()
	u := o.waiting[d.ID]
	if u == nil || u.epoch != d.Epoch {
		o.mu.Unlock()
		return
	}
	var done uint64
	var lapsed []groupstate.Delta
	switch d.Verdict {
	case consumer.Stale:
		lapsed = u.list
		delete(o.waiting, d.ID)
	case consumer.Premature:
		if d.Ticket > u.repeated {
			o.repeatLocked(u)
			o.flushSoonLocked()
		}
	default:
		for len(u.list) > 0 && u.list[0].Ticket <= d.Ticket {
			done, u.list = u.list[0].Ticket, u.list[1:]
		}
		now := o.clock.Now()
		if done > 0 {
			o.took.Store(int64(now.Sub(u.moved)))
			o.settledAt = now
			if u.moved.After(o.settledSent) {
				o.settledSent = u.moved
			}
			u.moved = now
		}
		if len(u.list) == 0 {
			delete(o.waiting, d.ID)
		}
	}
	o.mu.Unlock()
	o.replica.passOnAcks(d.ID, lapsed)
	if done > 0 {
		o.replica.deltasCommitted(d.ID, done)
	}
}

// The record of a delivery may wait for its ack for as long as a verdict takes, within these
// bounds. The other replicas do not know of a delivery for that long anyway.
const (
	minPatience = 20 * time.Millisecond
	maxPatience = time.Second
)

// Patience returns how long a runner may keep back the record of a delivery, so that its ack can
// join it.
func (o *deltaOutbox) Patience() time.Duration {
	return min(max(time.Duration(o.took.Load()), minPatience), maxPatience)
}

// repeatLocked queues all deltas of u to be sent again.
func (o *deltaOutbox) repeatLocked(u *unsettled) {
	o.unsent = append(o.unsent, u.list...)
	u.repeated, u.moved = u.list[len(u.list)-1].Ticket, o.clock.Now()
}

// Lapse drops the deltas of a consumer's runner because another runner was appointed. That runner
// gets the acks in them.
func (o *deltaOutbox) Lapse(id uint64) {
	if u := o.Forget(id); u != nil {
		o.replica.passOnAcks(id, u.list)
	}
}

// Forget drops and returns the deltas of a consumer's runner that has ended.
func (o *deltaOutbox) Forget(id uint64) *unsettled {
	o.mu.Lock()
	defer o.mu.Unlock()
	u := o.waiting[id]
	delete(o.waiting, id)
	return u
}

// Resend sends all deltas without a verdict again, in order. Call it when the leader has changed.
func (o *deltaOutbox) Resend() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unsent = nil
	for _, u := range o.waiting {
		o.repeatLocked(u)
	}
	o.flushSoonLocked()
}

// Tend resends the deltas that have had no verdict for too long. It reports whether any deltas
// still wait for a verdict.
func (o *deltaOutbox) Tend(now time.Time) (waits bool) {
	if waits = o.resendLate(now); waits {
		o.queue.Propose()
	}
	return waits
}

func (o *deltaOutbox) resendLate(now time.Time) (waits bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.replica.Leader().Leader == 0 { // the next leader gets all deltas anyway
		return len(o.waiting) > 0
	}
	patience := min(max(resendAfter, 2*time.Duration(o.took.Load())), maxResend)
	for _, u := range o.waiting {
		if o.lateLocked(u, now, patience) {
			o.repeatLocked(u)
		}
	}
	o.flushSoonLocked()
	return len(o.waiting) > 0
}

// lateLocked reports whether the deltas of u are probably lost. That is so if deltas that were sent
// well after them have a verdict, because the leader takes deltas in order. It is also so if no
// delta has had a verdict for as long as patience. While the leader is merely slow, repeats would
// only add to its work.
func (o *deltaOutbox) lateLocked(u *unsettled, now time.Time, patience time.Duration) bool {
	if now.Sub(u.moved) < resendAfter {
		return false
	}
	return o.settledSent.Sub(u.moved) >= resendAfter || now.Sub(u.moved) >= patience && now.Sub(o.settledAt) >= patience
}

// FrameDeltas is the kind of the frames with deltas for a group's leader. The number is wire
// format, from the range jetstream.RequestKinds.
const FrameDeltas byte = 5

func (s *Stream) sendDeltas(to base.NodeID, frame []byte) {
	_ = s.env.Links.SendRequest(to, FrameDeltas, frame) // deltas without a verdict are sent again
}

// deltasCommitted tells a consumer's runner that its deltas are applied up to a ticket.
func (s *Stream) deltasCommitted(consumer, ticket uint64) {
	if r := s.runners.get(consumer); r != nil {
		r.Committed(ticket)
	}
}
