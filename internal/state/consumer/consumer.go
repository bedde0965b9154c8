// Package consumer is the state machine of a consumer: how far it has delivered, which messages
// wait for an ack, and which replica runs it. The state is determined by the consumer's stored keys
// and by the operations that its runner has replicated. See DESIGN.md.
package consumer

import (
	"math"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
)

// Pair is a position: a consumer sequence and the stream sequence that belongs to it.
type Pair struct{ Consumer, Stream uint64 }

// Consumer is one consumer's replicated state.
//
// Every delivery, including a redelivery, gets the next consumer sequence. Delivered holds the last
// consumer sequence and the last stream sequence. A message is pending from its first delivery
// until its ack, its term or its last permitted delivery. AckFloor is the position up to which no
// message is pending.
//
// The runner is the replica that serves the consumer. Each appointment of a runner starts a new
// epoch, in which the runner numbers its deltas from 1. A delta is applied only if it belongs to
// the current epoch and has the next number. So a runner can resend a delta whose outcome it does
// not know, and no delta is applied twice, out of order, or after its runner was replaced.
type Consumer struct {
	ID      uint64 // never reused within its stream
	Name    string
	Created time.Time
	Config  *api.ConsumerConfig // with defaults filled in; never modified, only replaced
	Options *Options            // nil if there are none; never modified, only replaced
	Filter  subject.Filter

	// LastPerSubject is set for the deliver policy last_per_subject. It is the stream's last
	// sequence when the consumer was created. Up to that sequence, only the last message of each
	// subject is delivered.
	LastPerSubject uint64
	// GivenBefore is the stream's last sequence when the consumer was created or last reset.
	// Clients may have received messages up to that sequence earlier, perhaps from another consumer
	// of the same name, and may still acknowledge those deliveries. It also moves when the consumer
	// stops passing schedules by, so that it vouches for no earlier schedule.
	GivenBefore uint64
	// Refiltered is the stream's last sequence when the filters were last changed, or 0 if they
	// never were. Messages up to that sequence may wait for an ack although no filter matches them.
	Refiltered uint64

	state
	pending     pendingSet
	redelivered int // number of pending messages with more than one delivery
	resting     int // number of pending messages with Resting
	// abandoned holds the messages that have reached max_deliver and that the stream keeps in case
	// an ack still comes. It is nil if there are none.
	abandoned   *pendingSet
	order       *order // nil unless the consumer has keys
	holds       holds
	dead        dead
	attempts    marks
	lost        *losses // nil until the consumer has lost a message, or stands in a Ledger
	headerDirty bool
	// CountsLosses means that all replicas count lost messages (groupstate.LossesLevel).
	CountsLosses bool
	// CountsLateAcks is the same for groupstate.FineLossesLevel.
	CountsLateAcks bool
	// CountsJobs is the same for Totals, and groupstate.SafeChangeLevel.
	CountsJobs bool

	stream Stream // set during Apply
	now    int64
}

// Stream is the consumer's view of its stream while a delta is applied.
type Stream interface {
	// Released is called when the consumer has finished with a message: it was acknowledged or
	// terminated, or it was delivered and needs no ack.
	Released(seq uint64)
	// Keeps reports whether the stream keeps a message that the consumer has given up.
	Keeps(seq uint64) bool
	// Has reports whether the stream has a message.
	Has(seq uint64) bool
	// TooLate is called when an ack had no effect because the message's dead letter is being
	// stored.
	TooLate(seq uint64)
	// Lost is called when the runner has reported on a message that has left the stream: it can
	// have no dead letter, and no retry. The consumer has finished with the message.
	Lost(seq uint64)
}

// state is the part of a consumer that changes as it delivers messages.
type state struct {
	Delivered Pair
	AckFloor  Pair
	// Skipped is a stream sequence above Delivered.Stream up to which there is nothing to deliver.
	Skipped uint64
	// Reserved is the stream sequence up to which a runner may send first deliveries before they
	// are committed, or 0. The next runner counts the messages between Delivered.Stream and
	// Reserved as delivered once.
	Reserved uint64
	// LastDelivered and LastAcked are the times of the last activity in Unix nanoseconds, or 0 if
	// there was none.
	LastDelivered int64
	LastAcked     int64
	Runner        base.ReplicaID // 0 if the consumer has no runner
	Epoch         uint64
	Ticket        uint64 // number of the last delta applied in Epoch
	Pin           *Pin   // nil if no client is pinned
	Totals        Totals
}

// Pin says which client of a priority group gets the messages (ADR-42).
type Pin struct {
	Group, ID string
	Since     int64 // Unix nanoseconds
}

// New returns a consumer that starts at the stream sequence start. cfg must have passed Check.
// spans is shared by all consumers of the stream.
func New(id uint64, cfg api.ConsumerConfig, created int64, start uint64, spans *Spans) *Consumer {
	base.Assert(cfg.Name != "" && start > 0, "consumer %q starts at %d", cfg.Name, start)
	c := &Consumer{ID: id, Created: time.Unix(0, created).UTC(), pending: pendingSet{shared: spans}}
	c.setConfig(cfg)
	c.Delivered.Stream = start - 1
	c.AckFloor.Stream = start - 1
	c.headerDirty = true
	return c
}

// Resume sets a new consumer to the position that a backup recorded. The consumer has no runner
// yet.
func (c *Consumer) Resume(delivered, floor Pair) {
	c.Delivered, c.AckFloor = delivered, floor
	if !c.Acks() {
		c.AckFloor = delivered
	}
}

// ResumePending adds a message that was waiting for its ack when the backup was made. If
// p.Deliveries is 0, the message was abandoned instead. A message that cannot have been pending is
// ignored.
func (c *Consumer) ResumePending(p Pending) {
	if !c.Acks() || p.Seq == 0 || p.Seq > c.Delivered.Stream || c.pending.get(p.Seq) != nil {
		return
	}
	if p.Deliveries == 0 {
		(*opApplier)(c).abandon(p)
		return
	}
	p.ConsumerSeq = max(p.ConsumerSeq, 1) // the ack floor may be set to ConsumerSeq-1
	c.pending.put(p)
	if p.Deliveries > 1 {
		c.redelivered++
	}
}

func (c *Consumer) setConfig(cfg api.ConsumerConfig) {
	c.Name, c.Config = cfg.Name, &cfg
	c.Filter = subject.NewFilter(cfg.Filters()...)
}

// SetOptions replaces the options. Unless the consumer is new, they must have passed FollowOptions.
func (c *Consumer) SetOptions(o *Options) {
	before := c.Options
	c.Options = o
	switch {
	case c.order == nil && o.HasKeys():
		c.order = new(order)
	case c.order != nil && before.HasJobs():
		c.order.splitOff(len(before.Classes)+1, len(o.Classes))
		(*opApplier)(c).raiseFloorByKey(true)
	}
}

// Update replaces the configuration. newEpoch is the result of NeedsNewEpoch. Skipped is cleared,
// because new filters may match skipped messages, unless the runner keeps its queues of keys.
func (c *Consumer) Update(cfg api.ConsumerConfig, newEpoch bool) {
	c.setConfig(cfg)
	if c.Pin != nil && !cfg.Pins(c.Pin.Group) {
		c.Pin = nil
	}
	c.headerDirty = true
	switch {
	case c.order == nil:
		c.Skipped = 0
	case newEpoch:
		c.Skipped = 0
		c.order.cutAt(0, c.Position())
		c.order.forgetLasts()
	}
}

// Position returns the stream sequence up to which there is nothing new to deliver.
func (c *Consumer) Position() uint64 {
	if c.order == nil && c.Skipped <= c.Refiltered { // the skip may be for the earlier filters
		return c.Delivered.Stream
	}
	return max(c.Delivered.Stream, c.Skipped)
}

// Acks reports whether deliveries wait for an ack.
func (c *Consumer) Acks() bool { return c.Config.AckPolicy != api.AckNone }

// Paused reports whether delivery is suspended at now.
func (c *Consumer) Paused(now time.Time) bool {
	return c.Config.PauseUntil != nil && now.Before(*c.Config.PauseUntil)
}

// NumPending returns the number of pending messages.
func (c *Consumer) NumPending() int { return c.pending.n }

// NumAckPending returns the number of pending messages that count for max_ack_pending.
func (c *Consumer) NumAckPending() int {
	if !c.Options.Retries() {
		return c.pending.n
	}
	return c.pending.n - min(c.NumRetries()+c.NumDead(), MaxRetries)
}

// NumRedelivered returns how many pending messages were delivered more than once.
func (c *Consumer) NumRedelivered() int { return c.redelivered }

// Floor returns the ack floor that clients see, whose consumer sequence is just below the pending
// deliveries. The field AckFloor, which only follows acks, can differ. It is lower if a purge was
// applied before the deliveries. It is higher if a redelivered message was acknowledged under the
// ack policy all.
func (c *Consumer) Floor() Pair {
	floor, first := c.AckFloor, c.pending.first()
	switch {
	case first == nil || c.order != nil:
	case c.Config.AckPolicy != api.AckAll:
		floor.Consumer = max(floor.Consumer, first.ConsumerSeq-1)
	case first.ConsumerSeq <= floor.Consumer:
		c.pending.ascend(0, func(p Pending) bool {
			floor.Consumer = min(floor.Consumer, p.ConsumerSeq-1)
			return true
		})
	}
	return floor
}

// FirstUnprocessed returns a stream sequence below which no message waits for its delivery or for
// its ack.
func (c *Consumer) FirstUnprocessed() uint64 {
	first := c.Position() + 1
	if p := c.pending.first(); p != nil {
		first = min(first, p.Seq)
	}
	if c.order != nil && c.order.len() > 0 {
		first = min(first, c.AckFloor.Stream+1)
	}
	return first
}

// PendingOf returns the pending delivery of a message.
func (c *Consumer) PendingOf(seq uint64) (Pending, bool) {
	if p := c.pending.get(seq); p != nil {
		return *p, true
	}
	return Pending{}, false
}

// AscendPending visits the pending messages from a stream sequence on, in order, until visit
// returns false.
func (c *Consumer) AscendPending(from uint64, visit func(Pending) bool) {
	c.pending.ascend(from, visit)
}

// Needs reports whether a message that the filter matches is still to be delivered or acknowledged.
func (c *Consumer) Needs(seq uint64) bool {
	return seq > c.Delivered.Stream || c.pending.get(seq) != nil || c.Abandoned(seq)
}

// SetRunner appoints a runner and begins an epoch.
func (c *Consumer) SetRunner(r base.ReplicaID) {
	c.Runner, c.Ticket = r, 0
	c.Epoch++
	c.headerDirty = true
}

// Pause suspends delivery until a time, or resumes it if until is nil. It reports whether the time
// has changed.
func (c *Consumer) Pause(until *time.Time) (changed bool) {
	cfg := *c.Config
	changed = !sameTime(cfg.PauseUntil, until)
	cfg.PauseUntil = until
	cfg.Metadata = storedMetadata(cfg.Metadata, requiredLevel(&cfg))
	c.Config = &cfg
	return changed
}

// Verdict is the outcome of applying a delta.
type Verdict byte

// These are the verdicts. Only Applied means that the state has changed.
const (
	Applied   Verdict = iota
	Repeated          // a delta with this number was already applied
	Premature         // a delta with a lower number is missing
	Stale             // the delta's epoch is over
)

// Apply applies the operations of a delta that reached the log at now (Unix nanoseconds). ops must
// have passed CheckOps. stream is told of each message that is finished.
func (c *Consumer) Apply(now int64, epoch, ticket uint64, ops []byte, stream Stream) (Verdict, error) {
	switch {
	case epoch != c.Epoch:
		return Stale, nil
	case ticket <= c.Ticket:
		return Repeated, nil
	case ticket > c.Ticket+1:
		return Premature, nil
	}
	c.Ticket, c.now, c.stream = ticket, now, stream
	c.headerDirty = true
	if c.lost != nil {
		c.lost.settle()
	}
	err := decodeOps(ops, (*opApplier)(c))
	(*opApplier)(c).raiseFloorByKey(c.isFloorDue())
	return Applied, err
}

// opApplier is a Consumer in its role as the opVisitor that applies operations.
type opApplier Consumer

func (a *opApplier) deliver(time int64, consumerSeq, seq uint64) {
	a.LastDelivered = time
	a.Delivered.Consumer = max(a.Delivered.Consumer, consumerSeq)
	if seq <= a.Delivered.Stream {
		return
	}
	a.Delivered.Stream = seq
	a.noteDelivered(seq)
	if a.Config.AckPolicy == api.AckNone {
		a.AckFloor = a.Delivered
		a.stream.Released(seq)
		return
	}
	a.pending.put(Pending{Seq: seq, ConsumerSeq: consumerSeq, Time: time, Deliveries: 1})
}

func (a *opApplier) redeliver(time int64, consumerSeq, seq uint64, deliveries uint32) {
	a.LastDelivered = time
	a.Delivered.Consumer = max(a.Delivered.Consumer, consumerSeq)
	p := a.pending.touch(seq)
	if p == nil {
		return
	}
	if p.Deliveries == 1 && deliveries > 1 {
		a.redelivered++
	}
	a.endRest(p)
	p.Deliveries, p.Time = max(p.Deliveries, deliveries), time
	if p.Latest != 0 {
		p.Latest, p.Uncounted = max(p.Latest, consumerSeq), false
	}
	if a.Config.AckPolicy == api.AckAll {
		p.ConsumerSeq = consumerSeq
	}
}

func (a *opApplier) ack(seq uint64) { a.finish(seq, &a.Totals.Done) }

// finish ends a message for good, and adds it to a total.
func (a *opApplier) finish(seq uint64, total *uint64) {
	d, dead := (*Consumer)(a).DeadOf(seq)
	_, held := (*Consumer)(a).HolderOf(seq)
	switch {
	case dead && (held || !d.Left):
		a.stream.TooLate(seq)
	case a.end(seq):
		wasCancelled := (*Consumer)(a).InOrder() && !a.stream.Has(seq) // see blocksKey
		if !wasCancelled {
			a.addTo(total)
		}
		a.LastAcked = a.now
		a.stream.Released(seq)
	case a.forgetAbandoned(seq):
		a.stream.Released(seq)
	default:
		a.noteLateAck(seq)
	}
}

// term ends a message as an ack does, and counts it as lost.
func (a *opApplier) term(seq uint64) {
	if a.CountsLateAcks && a.pending.get(seq) == nil && !a.stream.Has(seq) {
		return // the message was deleted, and stays lost
	}
	before := a.pending.n
	a.finish(seq, &a.Totals.Dead)
	if a.pending.n < before {
		(*Consumer)(a).count(Terminated, Tally{1, seq, a.now})
	}
}

// end removes a message from the pending set and raises the ack floor if possible. It returns false
// if the message was not pending.
func (a *opApplier) end(seq uint64) bool {
	first := a.pending.first()
	if first == nil {
		return false
	}
	lowest := first.Seq == seq
	if !a.drop(seq) {
		return false
	}
	if lowest {
		a.raiseFloor()
	}
	return true
}

func (a *opApplier) ackAll(seq uint64) {
	target := a.pending.get(seq)
	if seq > a.Delivered.Stream {
		return
	}
	a.endAbandoned(seq+1, a.stream.Released)
	a.noteAckAll(seq)
	if seq <= a.AckFloor.Stream {
		return
	}
	floor := Pair{Stream: seq}
	if target != nil {
		floor.Consumer = target.ConsumerSeq
	}
	a.LastAcked = a.now
	a.pending.removeBelow(seq+1, func(p Pending) {
		a.forget(p)
		floor.Consumer = max(floor.Consumer, p.ConsumerSeq)
		a.stream.Released(p.Seq)
	})
	a.AckFloor = Pair{max(a.AckFloor.Consumer, floor.Consumer), floor.Stream}
	if a.pending.n == 0 {
		a.AckFloor = a.Delivered
	}
}

func (a *opApplier) touch(seq uint64, time int64) {
	if p := a.pending.touch(seq); p != nil {
		a.endRest(p)
		p.Time = time
	}
}

func (a *opApplier) skip(seq uint64) { a.Skipped = max(a.Skipped, seq) }

func (a *opApplier) reserve(seq uint64) { a.Reserved = seq }

func (a *opApplier) exceeded(seq uint64) {
	if _, dead := (*Consumer)(a).DeadOf(seq); dead {
		return
	}
	p, ok := (*Consumer)(a).PendingOf(seq)
	if !ok {
		return
	}
	a.end(seq)
	if !a.stream.Has(seq) {
		(*Consumer)(a).EndedUnacked(seq)
		return
	}
	(*Consumer)(a).count(Exceeded, Tally{1, seq, a.now})
	a.addTo(&a.Totals.Dead)
	if a.stream.Keeps(seq) {
		a.abandon(p)
	}
}

func (a *opApplier) pin(time int64, group, id string) {
	a.Pin = nil
	if id != "" && a.Config.Pins(group) {
		a.Pin = &Pin{group, id, time}
	}
}

// drop removes a message from the pending set without moving the ack floor.
func (a *opApplier) drop(seq uint64) bool {
	p, ok := a.pending.remove(seq)
	if ok {
		a.forget(p)
	}
	return ok
}

func (a *opApplier) forget(p Pending) {
	a.holds.end(p.Seq)
	a.dead.end(p.Seq)
	a.attempts.end(p.Seq)
	a.endRest(&p)
	if p.Deliveries > 1 {
		a.redelivered--
	}
	if a.order != nil && p.ConsumerSeq == a.AckFloor.Consumer+1 {
		a.order.finished = true
	}
}

// raiseFloor moves the floor to just below the lowest pending message.
func (a *opApplier) raiseFloor() {
	if a.order != nil {
		return // the caller runs raiseFloorByKey afterwards
	}
	p := a.pending.first()
	if p == nil {
		a.AckFloor = a.Delivered
		return
	}
	a.AckFloor = Pair{max(a.AckFloor.Consumer, p.ConsumerSeq-1), max(a.AckFloor.Stream, min(p.Seq-1, a.Delivered.Stream))}
}

// Purged updates the consumer after a purge of all messages below first. It reports whether the
// consumer has changed.
func (c *Consumer) Purged(first uint64) bool {
	a := (*opApplier)(c)
	changed := a.endAbandoned(first, func(uint64) {})
	if c.AckFloor.Stream+1 >= first {
		return changed
	}
	c.headerDirty = true
	if c.order != nil {
		a.purgedByKey(first)
		return true
	}
	var copied []Pending
	a.pending.removeBelow(first, func(p Pending) {
		if c.HasCopy(p.Seq) {
			copied = append(copied, p)
		} else {
			a.forget(p)
		}
	})
	for _, p := range copied {
		a.pending.put(p)
	}
	c.Delivered.Stream = max(c.Delivered.Stream, first-1)
	if a.pending.n == 0 {
		c.AckFloor = c.Delivered
	} else {
		a.raiseFloor()
	}
	return true
}

// Removed updates the consumer after one message was removed from the stream, and reports whether
// the consumer was waiting for that message. The message no longer needs an ack, unless it still
// blocks its key.
func (c *Consumer) Removed(seq uint64) bool {
	a := (*opApplier)(c)
	if c.HasCopy(seq) {
		return false
	}
	if p := c.pending.get(seq); p == nil || c.blocksKey(p) {
		return a.forgetAbandoned(seq)
	}
	a.end(seq)
	a.raiseFloorByKey(!c.Options.HasJobs() && c.isFloorDue())
	c.headerDirty = true
	return true
}

// Reset restarts the consumer at the stream sequence start, as if it had never delivered anything.
// last is the stream's last sequence.
func (c *Consumer) Reset(start, last uint64) {
	c.GivenBefore = last
	a := (*opApplier)(c)
	a.pending.removeBelow(^uint64(0), a.forget)
	a.endAbandoned(^uint64(0), func(uint64) {})
	if c.order != nil {
		c.order.cutAt(math.MaxUint64, 0)
		c.order.finished = false
	}
	c.Delivered, c.Skipped, c.Reserved = Pair{Stream: start - 1}, 0, 0
	c.AckFloor = Pair{Stream: start - 1}
	c.LastDelivered, c.LastAcked = 0, 0
	c.headerDirty = true
}
