package runner

import (
	"strings"
	"time"
)

// A push consumer does not know which connection gets a delivery, unless it asks for receipts. So
// the subscribers of its deliver subject count as one worker. With the ack policy all, another
// worker takes their place whenever the router says that a subscription has begun or ended.

// The values of workerKey.subscribers count up from these.
const (
	earlierSubscribers = 1 // those of earlier runners
	firstSubscribers   = 2
)

// subscribersRecipient returns a new worker for the subscribers of the deliver subject.
func (r *Runner) subscribersRecipient(number uint32) *recipient {
	if r.workers == nil {
		return nil
	}
	key := workerKey{subscribers: number}
	return &recipient{worker: &worker{key: key, reader: key}}
}

// hasSubscribersAsWorker reports whether this is a push consumer whose subscribers count as one
// worker. An order by key has a buffer for them, and receipts tell them apart.
func (r *Runner) hasSubscribersAsWorker() bool {
	return r.pushing != nil && r.workers != nil && r.buffers == nil && !r.jobs.WatchesClients
}

// changeSubscribers begins a new reader. haveLeft means that the subscribers have left by
// themselves. Those that a stopping server sends away come back, and answer their messages.
func (s *pushState) changeSubscribers(haveLeft bool) {
	r, x := s.r, s.subscribers.worker
	if haveLeft {
		if s.earlier != nil {
			r.repeatMessagesOf(s.earlier)
		}
		r.repeatMessagesOf(x)
	}
	s.subscribers = r.subscribersRecipient(x.key.subscribers + 1)
}

func (r *Runner) pushesToGroup() bool { return r.pushing != nil && r.cfg.DeliverGroup != "" }

// isWholeGroup reports whether a worker stands for any members of a deliver group. An answer of one
// says nothing of the messages of the others.
func (r *Runner) isWholeGroup(x *worker) bool {
	return x != nil && x.key.subscribers != 0 && r.cfg.DeliverGroup != ""
}

// noteAnswerOfSubscriber credits an answer to its sender, also if the recipient of the delivery is
// not known: an earlier runner may have made it, or the client may have reconnected since.
func (r *Runner) noteAnswerOfSubscriber(a *Ack) {
	if a.Consumer > r.state.Delivered.Consumer {
		return // it is from before a reset
	}
	if !r.pushesToGroup() { // all subscribers get all deliveries
		r.noteAnswerOf(r.pushing.subscribers, a.Consumer)
		return
	}
	x := r.workers.byKey[workerKey{Client: a.Sender}]
	if x == nil {
		x = r.workers.byKey[workerKey{Client: a.Sender, unwatched: true}]
	}
	if x != nil {
		r.noteProgress(&x.progress, a.Consumer)
	}
}

// hasFreeMember reports whether a member has answered all its messages within the last two ack
// waits. One that has been idle for longer may have unsubscribed.
func (r *Runner) hasFreeMember(wait time.Duration) bool {
	for _, x := range r.workers.byKey {
		hasJustAnswered := x.reached > 0 && r.elapsed-x.answeredAt < 2*wait
		if x.messages == 0 && hasJustAnswered {
			return true
		}
	}
	return false
}

// receiptWindow is the time in which a deliver group asks for maxPlainReceipts receipts, if it
// needs them only for its ack waits. A faster group empties its buffers in time.
const receiptWindow = 5 * time.Second

// asksForReceipt is called for each delivery. It reports whether the server of the receiver is to
// say which connection that is.
func (s *pushState) asksForReceipt() bool {
	switch r := s.r; {
	case r.jobs.WatchesClients:
		return true
	case r.cfg.DeliverGroup == "" || r.workers == nil:
		return false
	case r.acksAll():
		return true
	case r.elapsed >= s.receiptsUntil && r.buffers == nil && !strings.HasPrefix(r.cfg.DeliverSubject, mqttSubjects):
		s.receiptsLeft, s.receiptsUntil = maxPlainReceipts, r.elapsed+receiptWindow
	case s.receiptsLeft == 0:
		return false
	}
	s.receiptsLeft--
	return true
}

// isFormerSubscribers reports whether a worker stands for earlier subscribers of a deliver subject.
func (r *Runner) isFormerSubscribers(x *worker) bool {
	return x.key.subscribers != 0 && (r.pushing == nil || !isOneReader(x, r.pushing.subscribers.worker))
}

// hasOtherSubscribers reports whether the subscribers may have changed since a message's delivery.
func (s *pushState) hasOtherSubscribers(p *pendingMsg) bool {
	x, _ := p.lastWorker()
	return s.r.resubscribed.Load() || !isOneReader(x, s.subscribers.worker)
}

// hasSameSubscribers returns Handover.SameSubscribers.
func (r *Runner) hasSameSubscribers() bool {
	if !r.acksAll() || r.pushing == nil {
		return false
	}
	for _, p := range r.pending.all() {
		if r.pushing.hasOtherSubscribers(&p) {
			return false
		}
	}
	return true
}

// joinEarlierSubscribers makes the subscribers of the previous runner and the first ones of this
// runner one reader.
func (r *Runner) joinEarlierSubscribers() {
	if r.pushing != nil && r.pushing.earlier != nil {
		r.pushing.earlier.reader = workerKey{subscribers: firstSubscribers}
		r.readers.changes++
	}
}
