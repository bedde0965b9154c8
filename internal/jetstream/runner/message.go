package runner

import "cmp"

// msgState is the state of a message that was delivered. DESIGN.md has the transitions.
type msgState byte

const (
	notPending msgState = iota // it was never delivered, or is finished
	atGate                     // its delivery waits for its commit
	inFlight                   // a client has it, until its deadline
	onHold                     // a publish that acknowledges it waits for its outcome
	resting                    // its delivery has failed, and it is due at its deadline
	due                        // it waits for a client
	dueAlone                   // it waits for a worker that has no other job
	givenUp                    // it waits until its dead letter is stored
	numStates
)

// isWithClient reports whether a client has the message, or is about to get it.
func (s msgState) isWithClient() bool { return s == atGate || s == inFlight || s == onHold }

// awaitsRetry reports whether the message is to be delivered again, now or later.
func (s msgState) awaitsRetry() bool { return s == resting || s.isDue() }

func (s msgState) isDue() bool { return s == due || s == dueAlone }

// forKey reduces the states to those that a keyRule tells apart: notPending, inFlight, due, and
// resting for a message that no client has and that the rule must not offer.
func (s msgState) forKey() msgState {
	switch {
	case s.isWithClient():
		return inFlight
	case s == notPending || s == due:
		return s
	}
	return resting
}

// pendingMsg is what a runner knows of a delivered message. The zero value is not pending.
type pendingMsg struct {
	// consumer and delivery are the consumer sequences of its first delivery and of its last.
	consumer, delivery uint64
	deadline           int64      // the end of its ack wait or of its rest, unix ns; 0 if it has none
	sent               int64      // the time of the last delivery, unix ns; 0 if that is not known
	stored             int64      // the message's timestamp, unix ns; 0 if that is not known
	to                 *recipient // of the last delivery; nil if nothing is known of it
	deliveries         uint32
	stamp              uint32 // identifies its current entry in a dueQueue
	state              msgState
	sending            sending
	alone              bool   // its last attempt runs alone
	ending             ending // of the last delivery, while the message awaits its retry
	// uncounted means that the last delivery was put off, and wasPutOff that any was.
	uncounted, wasPutOff bool
	// followsSilence means that the delivery before the last one got no answer.
	followsSilence bool
	// postdated means that the deadline follows from a delivery in the future that was adopted.
	postdated bool
	// adopted means that the deadline follows from a time that an earlier runner has stored; see
	// turnClock.begin. fixed means that it was adopted while the clock was behind the one that had
	// stored it. No jump of the time moves it, because the jump corrects that clock.
	adopted, fixed bool
}

// recipient is the client of a delivery. The messages of a pull share one, so it is never changed.
type recipient struct {
	client Client
	worker *worker // nil without Runner.workers, or if the worker is not known
	buffer *buffer // nil without Runner.buffers
	// subscription is nil for a push consumer, and if it is not known.
	subscription *subscription
	// since is the consumer sequence with which the message came from another reader to this one,
	// or 0. Only the ack policy all sets it.
	since uint64
}

// recipient returns the last client of the message. Its worker and its buffer count only while
// the message is with that client.
func (p *pendingMsg) recipient() recipient {
	switch {
	case p.to == nil:
		return recipient{}
	case !p.state.isWithClient():
		return recipient{client: p.to.client}
	}
	return *p.to
}

// worker returns the worker that has the message, or nil.
func (p *pendingMsg) worker() *worker {
	if p.to == nil || !p.state.isWithClient() {
		return nil
	}
	return p.to.worker
}

// isDelayed reports whether the message waits for the end of a delay. With an order or options for
// jobs, a postdated message is in flight; see adoptPostdated.
func (p *pendingMsg) isDelayed() bool { return p.state == resting || p.postdated }

// in returns the message in another state. deadline is 0 if that state has none.
func (p pendingMsg) in(state msgState, deadline int64) pendingMsg {
	if state.isWithClient() && !p.state.isWithClient() && p.to != nil {
		p.to = new(p.recipient()) // a late answer has revived a delivery that its worker had lost
	}
	if deadline != p.deadline {
		p.postdated, p.adopted, p.fixed = false, false, false
	}
	p.state, p.deadline = state, deadline
	return p
}

// asDue returns the message as one that waits for a client.
func (p pendingMsg) asDue() pendingMsg {
	if p.alone {
		return p.in(dueAlone, 0)
	}
	return p.in(due, 0)
}

// recipientOf returns the recipient of a delivery for the pull w, or for the deliver subject if w
// is nil.
func (r *Runner) recipientOf(w *request) *recipient {
	if w == nil {
		if r.hasSubscribersAsWorker() {
			return r.pushing.subscribers
		}
		return r.buffers.unknownRecipient()
	}
	if last := w.recipient; last != nil && r.buffers == nil && last.worker == w.worker {
		return last
	}
	to := recipient{client: w.client, worker: r.workers.of(w), buffer: r.buffers.of(w)}
	if w.recipient != nil {
		to.subscription = w.recipient.subscription
	} else if to.worker != nil {
		to.subscription = to.worker.subscriptionOf(w, r.state.Delivered.Consumer)
	}
	if w.recipient == nil || *w.recipient != to {
		w.recipient = new(to)
	}
	return w.recipient
}

// change replaces was, which must be the present state of a message, by p. No other function
// changes the state or the client of a message, and so none has to tell the parts that follow
// these. The caller records the change in a delta. A message that becomes pending must have joined
// its key, by keyRule.delivered or keyRule.adopt.
func (r *Runner) change(seq uint64, was, p pendingMsg) {
	hasKey := false
	if r.keys != nil && p.state.forKey() != cmp.Or(was.state.forKey(), inFlight) { // it joins in flight
		hasKey = r.keys.rule.change(seq, p.state.forKey())
	}
	switch {
	case p.state == was.state:
	case p.state == due && !hasKey:
		p.stamp = r.redeliver.push(seq, &r.pending)
	case p.state == dueAlone:
		p.stamp = r.alone.push(seq, &r.pending)
	}
	if r.keepsPlace(p) {
		r.withdrawn = append(r.withdrawn, seq)
	}
	r.pending.replace(seq, &was, &p)
	if r.buffers != nil {
		r.buffers.move(was.recipient().buffer, p.recipient().buffer)
	}
	from, to := was.worker(), p.worker()
	if from != to {
		r.workers.move(seq, from, to)
		if was.state != notPending && to != nil {
			r.readers.changes++
		}
	}
	if was.alone && from != nil {
		from.alone--
	}
	if p.alone && to != nil {
		to.alone++
	}
	if was.state == onHold && p.state != onHold {
		r.endHold(seq)
	}
	if p.state == notPending && r.hasLetters {
		r.ended.Set(seq, struct{}{}, r.now)
	}
}

// forget ends a pending message.
func (r *Runner) forget(seq uint64, p pendingMsg) { r.change(seq, p, pendingMsg{}) }
