package runner

import (
	"strconv"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

const (
	// turnBudget is how many messages one turn may deliver or skip before another runner gets the
	// executor.
	turnBudget = 256
	// turnBytes is how many bytes one turn may deliver.
	turnBytes = 1 << 20
	// readRetry is the pause before a message that could not be read is read again.
	readRetry = time.Second
)

// outcome is the result of an attempt to find or deliver a message.
type outcome byte

const (
	moved      outcome = iota // a message was delivered or skipped, or a pull ended
	nothing                   // no message can be delivered until an event arrives
	waits                     // there is a message, but it must wait for a timer
	notForPull                // this pull gets no message now, but another one may
	ready                     // a message was read, and can be delivered now
)

// deliver sends messages for as long as clients want them. It reports whether it stopped only
// because the turn's budget was used up.
func (r *Runner) deliver(now time.Time) (more bool) {
	if r.sharing != nil {
		if found := r.readBacklog(); found != ready {
			return found == moved
		}
		r.sharing.runTimers()
	}
	if r.passAhead() {
		return true
	}
	if r.paused() {
		r.pulls.endNoWait()
		return false
	}
	if r.receiptsUntil > 0 && r.awaitsReceipts() {
		return false
	}
	if r.ackRoom() == 0 {
		r.dropGone() // messages that a limit removes wake no runner
	}
	r.sentInTurn = 0
	r.pulls.round++
	for n := 0; n < turnBudget && r.sentInTurn < turnBytes; n++ {
		if r.deltas.isFull() || r.withdrawsAll || r.pace.delays(now) {
			return false
		}
		if r.isAtRate() {
			r.pulls.endNoWait()
			return false
		}
		w, ok := r.receiver(now)
		if r.pin.isUncommitted() {
			return false // the commit of the pin starts another turn
		}
		if !ok {
			if r.congestedIn != r.turn {
				r.pulls.endNoWait()
			}
			return false
		}
		found := r.deliverOne(w, now)
		if found == nothing && r.order != nil && w != nil {
			found = r.deliverReservedKey(now)
		}
		switch found {
		case moved:
			if r.keys.endsTurn() {
				return true
			}
		case nothing:
			if s := r.sharing; s != nil && !s.isFull() && r.countFrom(r.next) > 0 {
				return true // there is room for further keys, or messages have arrived
			}
			r.pulls.endNoWait()
			return false
		case notForPull:
			n-- // the next turn would begin with the same pulls
		case waits:
			return false
		}
	}
	return true
}

func (r *Runner) paused() bool { return !r.pausedUntil.IsZero() && r.wall.Before(r.pausedUntil) }

// endPause publishes the advisory for a pause that is over.
func (r *Runner) endPause() {
	if !r.pausedUntil.IsZero() && !r.paused() {
		r.env.Advise(r.id, Event{Kind: EventResumed})
		r.pausedUntil = time.Time{}
	}
}

// receiver chooses the pull request that gets the next message. For a push consumer w is nil. ok is
// false if no client can take a message now.
func (r *Runner) receiver(now time.Time) (w *request, ok bool) {
	if r.pushing != nil {
		return nil, r.pushing.isReady() && !r.congested(nil, now)
	}
	w = r.pulls.next(now)
	return w, w != nil
}

func (r *Runner) deliverOne(w *request, now time.Time) outcome {
	m := &r.scratch.m
	was, found := r.nextMessage(w, m, now)
	if found == notForPull {
		w.skippedIn, r.retryAt = r.pulls.round, now.Add(returnPause)
	}
	if found != ready {
		return found
	}
	again := was.state != notPending
	if !again && r.mustPassBy(m) {
		r.passBy(m)
		return moved
	}
	if again && r.isSchedule(m) { // it was delivered before the consumer began to pass schedules by
		r.forget(m.Seq, was)
		r.deltas.recordAck(m.Seq)
		return moved
	}
	if (r.withheld != nil && r.withholds(m.Seq)) || r.isRefused(w, m) {
		return waits
	}
	r.adapt(m)
	reply := r.ackReply(m, uint64(r.usedDeliveries(was))+1, r.state.Delivered.Consumer+1, again)
	if r.awaitsStore {
		return waits // for the count in the ack subject
	}
	size := len(m.Subject) + len(reply) + len(m.Header) + len(m.Data)
	if w != nil {
		size += int(w.stampBytes)
	}
	if w != nil && w.limited && size > w.maxBytes {
		r.pulls.queue.remove(w)
		r.pulls.endStatus(w, 409, "Message Size Exceeds MaxBytes")
		if w.pinned && r.pin.untold {
			r.pin.set(pinState{}) // other clients would wait for a client that does not know of its pin
		}
		return moved
	}
	r.noteChoice(m.Seq, &was)
	if again && was.sending != notSent && !was.uncounted {
		r.env.Counts.Redeliveries.Add(1)
		r.totals.Redelivered++
	} else if !r.takesAcks {
		r.totals.Acked++
	}
	gated := r.mustGate(m.Seq, again)
	r.noteDelivery(m, was, w, gated)
	if w == nil && r.pushing.asksForReceipt() {
		m.Header = wire.SetHeader(m.Header, router.ReceiptHeader, r.cfg.DeliverGroup)
	}
	r.put(w, reply, m, size, gated)
	r.active = now
	r.pace.sent(r, m, size, now, again)
	r.uncheckedBytes += size
	r.sentInTurn += size
	if r.follows {
		r.tallyDelivery(w)
	}
	if w != nil {
		r.pulls.served(w, size, now)
	} else {
		r.pushing.sent(size, len(m.Subject), now)
	}
	return moved
}

// adapt makes a stored message into the one that this consumer delivers.
func (r *Runner) adapt(m *msg.Message) {
	if m.Seq <= r.env.TenantsUpTo.Load() && consumer.RoleOf(r.cfg) == consumer.MirrorOrSource {
		m.Header = stream.WithTenantID(m.Header)
	}
	if r.cfg.HeadersOnly {
		m.Header, m.Data = wire.SetHeader(m.Header, "Nats-Msg-Size", strconv.Itoa(len(m.Data))), nil
	}
}

// loadDue reads a message that is due for redelivery. If the stream has deleted the message, the
// runner stops waiting for its ack.
func (r *Runner) loadDue(seq uint64, p pendingMsg, m *msg.Message) outcome {
	if r.hasNoRetry(seq, p) { // max_deliver was lowered since the message became due
		r.exceed(seq, p)
		return moved
	}
	ok, err := r.env.Store.Load(seq, m, r.scratch.buf)
	switch {
	case err != nil:
		return r.unreadable(seq, err, r.redeliver.front(fetchOfList)...)
	case !ok:
		r.dropMissing(seq, p)
		return moved
	}
	r.scratch.fit()
	return ready
}

// unreadable logs a failed read and schedules another attempt. The store may be about to be closed
// or repaired. A refusal is no failure; see mustAwait.
func (r *Runner) unreadable(seq uint64, err error, next ...uint64) outcome {
	r.pulls.stalled = true
	if r.mustAwait(err, next...) {
		return waits
	}
	r.env.Log.Warnf("Consumer %s > %s: read message %d: %v", r.id.Stream, r.id.Consumer, seq, err)
	r.retryAt = r.now.Add(readRetry)
	return waits
}

// nextFirst reads the next message that was never delivered, if max_ack_pending and the replay
// speed allow its delivery now.
func (r *Runner) nextFirst(m *msg.Message, now time.Time) outcome {
	switch {
	case r.reserved.inherited > 0:
		return waits // for the next attempt of inheritReserved
	case r.ackRoom() == 0:
		return nothing
	case r.sharing != nil:
		return r.nextByShare(m)
	case r.order != nil:
		return r.nextInOrder(m, now)
	}
	if found := r.readNew(m); found != ready {
		return found
	}
	if r.pace.delaysMsg(r, m, now) {
		return waits
	}
	return ready
}

// readNew reads the next message that was never delivered.
func (r *Runner) readNew(m *msg.Message) outcome {
	ok, err := r.readNext(m)
	switch {
	case err != nil:
		return r.unreadable(r.next, err)
	case !ok:
		return nothing
	}
	r.scratch.fit()
	return ready
}

// noteDelivery records a delivery in the runner's own state and in the next delta. was is the state
// of the message before, and w is nil unless a known pull gets it. Every delivery gets a new
// consumer sequence.
func (r *Runner) noteDelivery(m *msg.Message, was pendingMsg, w *request, gated bool) {
	r.state.Delivered.Consumer++
	cseq, first := r.state.Delivered.Consumer, was.state == notPending
	p := pendingMsg{consumer: was.consumer, delivery: cseq, stored: m.Time, deliveries: r.usedDeliveries(was) + 1, state: atGate, alone: was.alone}
	p.wasPutOff = was.wasPutOff
	p.followsSilence = was.ending == unanswered
	if first {
		p.consumer = cseq
		r.firstInTurn++
		r.advance(m)
	}
	inDoubt := r.acksAll() && (first || was.sending != wasSent)
	if inDoubt && !gated {
		r.beginDoubt(m.Seq)
	}
	if r.takesAcks {
		p.sent, p.to = r.wall.UnixNano(), r.recipientOf(w)
		if r.acksAll() {
			r.readers.noteDelivery(&was, &p)
		}
		if !gated {
			p.state, p.deadline = inFlight, r.deadline(p.sent, uint64(p.deliveries))
		} else if inDoubt {
			p.sending = maybeSent
		}
		r.change(m.Seq, was, p)
	}
	r.deltas.recordDelivery(m.Seq, &p, inDoubt)
}

// advance takes a message that is delivered for the first time off the undelivered ones.
func (r *Runner) advance(m *msg.Message) {
	r.state.Delivered.Stream = max(r.state.Delivered.Stream, m.Seq)
	if r.order != nil {
		r.countKeyless(m)
	}
	if r.keys != nil {
		r.next = max(r.next, m.Seq+1)
		r.keys.rule.delivered(m.Seq)
		return
	}
	r.next = m.Seq + 1
	if m.Seq <= r.lastsTo {
		r.lasts.drop(0)
	}
}

// put sends m to the client, or keeps it at the gate until its delivery is committed.
func (r *Runner) put(w *request, reply []byte, m *msg.Message, size int, gated bool) {
	hdr, data := m.Header, m.Data
	var to []byte
	if w == nil {
		to = r.pushing.to
	} else {
		to = w.to
		if w.pinned && r.pin.isOn() {
			hdr = wire.SetHeader(hdr, "Nats-Pin-Id", w.id)
			r.pin.told()
		}
	}
	s := r.scratch
	s.subj = append(s.subj[:0], m.Subject...)
	rates := r.reserveRates(m.Seq)
	if !gated {
		r.payRates(rates, true)
		r.send(to, s.subj, reply, hdr, data)
		return
	}
	g := s.newGated()
	g.seq, g.delivery = m.Seq, r.state.Delivered.Consumer
	g.pull, g.size, g.to, g.rates = w, size, to, rates
	r.gate(g, hdr, data)
}

func (r *Runner) send(to, subj, reply, hdr, data []byte) {
	s := r.scratch
	needsNoAck := !r.takesAcks || r.cfg.AckPolicy == api.AckFlowControl
	s.out = router.Msg{To: to, Subject: subj, Reply: reply, Header: hdr, Payload: data, NeedsNoAck: needsNoAck && !r.countsStamps}
	r.env.Deliver(&s.batch, &s.out)
}

// heartbeat returns the header of an idle heartbeat, which names the last delivery that the client
// should have received. If no message is left to deliver, the stream sequence is the stream's last,
// whether the filter matches that message or not.
func (r *Runner) heartbeat() []byte {
	d := r.state.Delivered
	if r.pendingCount() == 0 && !r.awaitsStore {
		d.Stream = max(d.Stream, r.env.Store.State().LastSeq)
	}
	return wire.StatusBlock(100, "Idle Heartbeat",
		"Nats-Last-Consumer", strconv.FormatUint(d.Consumer, 10),
		"Nats-Last-Stream", strconv.FormatUint(d.Stream, 10))
}

// ackReply returns the subject that acknowledges this delivery of m. The result is in the
// turn's scratch memory.
func (r *Runner) ackReply(m *msg.Message, deliveries, cseq uint64, again bool) []byte {
	pending := r.pendingCount()
	if !again && pending > 0 {
		pending--
	}
	b := appendAckTokens(append(r.scratch.reply[:0], r.ackPrefix...), &Ack{Deliveries: deliveries, Stream: m.Seq, Consumer: cseq, Time: m.Time}, pending)
	r.scratch.reply = b
	return b
}
