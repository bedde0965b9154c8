package runner

import (
	"slices"
	"time"

	"weir/internal/state/consumer"
)

// Limits for the operations that are on their way to the group's leader.
const (
	maxUncommittedOps = 8192
	maxGatedBytes     = 8 << 20 // bytes of gated messages; one message may exceed it
	maxDeltaOps       = 1024
	// While this many operations are uncommitted, touches are not recorded. A touch only moves a
	// redelivery after a change of runner, and a client may cause any number of them.
	maxUncommittedTouches = 2 * maxUncommittedOps
	// At most this many actions wait for a commit. Further confirmations and statuses are dropped,
	// and a client that gets no answer asks again.
	maxAwaited = maxInboxAcks
	// The position of a consumer without acks is replicated only after this time, or after this
	// many messages.
	lazyPositionInterval = 250 * time.Millisecond
	lazyPositionMsgs     = 1024
	// shareTime is the least time between a delta and the next one, if no client waits for that.
	shareTime = 10 * time.Millisecond
)

// Delta is a runner's report of its deliveries and acks. Deltas are numbered by tickets from 1
// within the runner's epoch. The group applies each delta exactly once, in order.
type Delta struct {
	Consumer uint64 // consumer.Consumer.ID
	Epoch    uint64
	Ticket   uint64
	Ops      []byte // encoded consumer.Ops
}

// commitAction is work that waits for the commit of a delta: confirming a double ack, sending a
// gated delivery or a status that follows it, or lowering the count of uncommitted operations.
type commitAction struct {
	ticket uint64
	ops    int           // how many operations the commit takes off deltaWriter.uncommitted
	do     func(*Runner) // may be nil
	abort  func()        // is called instead if the runner ends first; may be nil
	ack    *Ack          // an ack to confirm
	gated  *gatedMsg     // a message to deliver
	end    *pullEnd      // a status to send
}

// recorder gathers operations for the next delta, in the turn's scratch memory. Consecutive
// operations of one kind form a run, which stays open until another kind follows or the turn ends.
// So a batch of messages is encoded as one operation.
type recorder struct {
	kept    []byte  // operations of earlier turns that wait to be sent
	count   int     // messages that the operations and the open run concern
	first   uint64  // consumer sequence of the open run's first delivery
	urgency urgency // of the most urgent operation
}

// urgency says how soon an operation must be sent if no action waits for its commit.
type urgency byte

const (
	// patient operations are first deliveries, which wait for their acks.
	patient urgency = iota
	// shared operations are acks, touches and redeliveries. They are sent at once by a quiet
	// consumer, and share a delta every shareTime in a busy one.
	shared
	// urgent operations are sent at the end of the turn.
	urgent
)

// deltaWriter sends a runner's operations to the group as deltas, and runs the actions that wait
// for their commit.
type deltaWriter struct {
	r           *Runner
	rec         recorder
	sent        uint64         // ticket of the last delta handed to Env.Send
	committed   uint64         // ticket of the last delta known to be committed
	onCommit    []commitAction // by ascending ticket
	uncommitted int            // operations handed to Env.Send and not known to be committed
	sentAt      time.Duration  // the elapsed time of the last delta
	lazyAt      time.Time      // when operations that were kept back must be sent
}

func (c *recorder) empty() bool { return c.count == 0 }

func (dw *deltaWriter) closeRun() {
	first, s, now := dw.rec.first, dw.r.scratch, dw.r.wall.UnixNano()
	switch {
	case len(s.deliveries) > 0 && dw.r.acksAll():
		// All are in doubt. Naming the first one again only sets the time of the last delivery.
		s.ops.Deliver(consumer.MaybeSent, first, s.deliveries)
		s.ops.Deliver(now, first, s.deliveries[:1])
		s.deliveries = s.deliveries[:0]
	case len(s.deliveries) > 0:
		s.ops.Deliver(now, first, s.deliveries)
		s.deliveries = s.deliveries[:0]
	case len(s.keyed) > 0:
		s.ops.DeliverByKey(now, first, s.keyed)
		s.keyed = s.keyed[:0]
	case len(s.again) > 0:
		s.ops.Redeliver(now, first, s.again)
		s.again = s.again[:0]
	case len(s.acks) > 0:
		s.ops.Ack(s.acks...)
		s.acks = s.acks[:0]
	}
	for _, seq := range s.inDoubt {
		s.ops.Touch(seq, consumer.MaybeSent)
	}
	s.inDoubt = s.inDoubt[:0]
}

// recorded counts a message, and sends the delta once it has maxDeltaOps messages.
func (dw *deltaWriter) recorded() {
	dw.rec.count++
	if dw.rec.count >= maxDeltaOps {
		dw.send()
	}
}

func (dw *deltaWriter) recordDelivery(seq uint64, p *pendingMsg, inDoubt bool) {
	c, s := &dw.rec, dw.r.scratch
	cseq, first := p.delivery, p.consumer == p.delivery
	switch {
	case first && dw.r.keys != nil:
		if len(s.keyed) == 0 {
			dw.closeRun()
			c.first = cseq
		}
		s.keyed = append(s.keyed, consumer.Keyed{Seq: seq, Key: dw.r.keys.nextKey})
	case first:
		if len(s.deliveries) == 0 {
			dw.closeRun()
			c.first = cseq
		}
		s.deliveries = append(s.deliveries, seq)
	default:
		if len(s.again) == 0 {
			dw.closeRun()
			c.first = cseq
		}
		s.again = append(s.again, consumer.Redelivery{Seq: seq, Deliveries: p.deliveries})
		c.urgency = max(c.urgency, shared)
	}
	if inDoubt && !first {
		s.inDoubt = append(s.inDoubt, seq)
	}
	dw.recorded()
}

func (dw *deltaWriter) recordAck(seq uint64) {
	s := dw.r.scratch
	if len(s.acks) == 0 {
		dw.closeRun()
	}
	s.acks = append(s.acks, seq)
	dw.rec.urgency = max(dw.rec.urgency, shared)
	dw.recorded()
}

// recordTouch moves the time from which a message's ack wait counts.
func (dw *deltaWriter) recordTouch(seq uint64, time int64) {
	if dw.uncommitted < maxUncommittedTouches {
		dw.recordAs(shared, func(o *consumer.Ops) { o.Touch(seq, time) })
	}
}

// recordGone records that a message is no longer pending although it was not acknowledged.
func (dw *deltaWriter) recordGone(seq uint64) {
	dw.record(func(o *consumer.Ops) { o.Exceeded(seq) })
}

// record adds any other operation.
func (dw *deltaWriter) record(add func(*consumer.Ops)) { dw.recordAs(urgent, add) }

func (dw *deltaWriter) recordAs(u urgency, add func(*consumer.Ops)) {
	dw.closeRun()
	add(&dw.r.scratch.ops)
	dw.rec.urgency = max(dw.rec.urgency, u)
	dw.recorded()
}

// afterCommit runs do once everything recorded so far is committed.
func (dw *deltaWriter) afterCommit(do func(*Runner)) { dw.whenCommitted(commitAction{do: do}) }

func (dw *deltaWriter) whenCommitted(a commitAction) {
	a.ticket = dw.sent
	if !dw.rec.empty() || dw.r.keys.hasChanged() {
		a.ticket++
	}
	if a.ticket <= dw.committed {
		dw.act(&a)
		return
	}
	dw.onCommit = append(dw.onCommit, a)
}

func (dw *deltaWriter) act(a *commitAction) {
	dw.uncommitted -= a.ops
	if a.do != nil {
		a.do(dw.r)
	}
	if a.ack != nil {
		dw.r.scratch.confirmed = append(dw.r.scratch.confirmed, a.ack.Reply)
	}
	if a.gated != nil {
		dw.r.release(a.gated)
	}
	if a.end != nil {
		dw.r.pulls.publishPullEnd(a.end)
	}
}

func (dw *deltaWriter) send() {
	dw.closeRun()
	if dw.r.keys != nil {
		dw.r.keys.record(&dw.r.scratch.ops, dw.r.next-1, dw.r.state.Delivered.Stream)
	}
	dw.sent++
	d := &Delta{Consumer: dw.r.id.ID, Epoch: dw.r.id.Epoch, Ticket: dw.sent, Ops: slices.Concat(dw.rec.kept, dw.r.scratch.ops.Bytes())}
	dw.uncommitted += dw.rec.count
	dw.onCommit = append(dw.onCommit, commitAction{ticket: d.Ticket, ops: dw.rec.count})
	dw.r.scratch.ops.Reset()
	dw.rec = recorder{}
	dw.sentAt, dw.lazyAt = dw.r.elapsed, time.Time{}
	dw.r.env.Send(d)
}

// flush ends a turn: it sends the recorded operations as a delta, or keeps them for a later turn if
// they may wait.
func (dw *deltaWriter) flush(now time.Time) {
	if dw.rec.empty() && !dw.r.keys.hasChanged() {
		dw.lazyAt = time.Time{}
		return
	}
	dw.closeRun()
	if wait := dw.sendDelay(); wait > 0 {
		if at := now.Add(wait); dw.lazyAt.IsZero() || at.Before(dw.lazyAt) {
			dw.lazyAt = at
		}
		if now.Before(dw.lazyAt) {
			dw.rec.kept = append(dw.rec.kept, dw.r.scratch.ops.Bytes()...)
			dw.r.scratch.ops.Reset()
			return
		}
	}
	dw.send()
}

// sendDelay returns how long the recorded operations may be kept back. Nothing is kept back if a
// client waits for its commit, so a delay changes no promise. It only adds to the operations that
// are lost with the node: the next runner then learns of a delivery from its ack, or delivers the
// message again.
func (dw *deltaWriter) sendDelay() time.Duration {
	switch awaited := len(dw.onCommit) > 0 && dw.onCommit[len(dw.onCommit)-1].ticket > dw.sent; {
	case !dw.r.takesAcks && dw.rec.count < lazyPositionMsgs, dw.rec.empty() && !awaited:
		return lazyPositionInterval
	case !dw.r.takesAcks, dw.rec.urgency == urgent, awaited:
		return 0
	case dw.rec.urgency == shared:
		return dw.sentAt + min(shareTime, dw.r.env.Patience()) - dw.r.elapsed
	}
	return dw.r.env.Patience()
}

// commitTo records that the deltas up to ticket are committed, and runs the actions that waited for
// them.
func (dw *deltaWriter) commitTo(ticket uint64) {
	if ticket <= dw.committed {
		return
	}
	dw.committed = ticket
	due := 0
	for due < len(dw.onCommit) && dw.onCommit[due].ticket <= ticket {
		dw.act(&dw.onCommit[due])
		due++
	}
	left := copy(dw.onCommit, dw.onCommit[due:])
	clear(dw.onCommit[left:])
	dw.onCommit = dw.onCommit[:left]
}

// isFull reports whether deliveries must wait for commits. Each commit starts a turn, which
// continues to deliver.
func (dw *deltaWriter) isFull() bool {
	return dw.uncommitted >= maxUncommittedOps || dw.r.gatedBytes >= maxGatedBytes
}
