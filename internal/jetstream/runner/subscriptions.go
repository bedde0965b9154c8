package runner

import (
	"slices"
	"time"
)

// A client keeps the messages that it has pulled in the buffer of a subscription. One connection
// may have several, which advance at different speeds. And a client drops the buffer of one that
// it stops, while the connection goes on.

// subscription stands for the pulls of a worker that have the same lastingInbox.
type subscription struct {
	inbox string
	reply string // of its latest pull; empty if an earlier runner has served that
	first uint64 // the consumer sequence of its first delivery
	// isBatch means that it looks like one call of Fetch, which hands all its messages to the
	// application: it has had one pull, which did not fetch ahead, and has answered no message.
	isBatch bool
	progress
}

// progress is how far a worker or a subscription has come with its messages.
type progress struct {
	// reached is the highest consumer sequence that it has answered, and answeredAt the elapsed
	// time of its last answer.
	reached    uint64
	answeredAt time.Duration
	front      answerLog // the answers that were for the delivery reached
	covered    coverage
}

// maxSubscriptions bounds the subscriptions that a worker remembers. Each Fetch may have a new one.
const maxSubscriptions = 32

// fetchesAhead reports whether a pull looks like the first one of Consume or Messages. Stock
// clients ask for two heartbeats in the time of such a pull.
func (w *request) fetchesAhead() bool {
	return w.batch > 1 && w.heartbeat > 0 && 2*w.heartbeat >= w.expires.Sub(w.came)
}

// subscriptionOf returns the subscription of a pull that gets its first message as a delivery.
func (x *worker) subscriptionOf(w *request, delivery uint64) *subscription {
	s, isNew := x.subscription(lastingInbox(w.reply, w.inbox), delivery)
	s.reply, s.isBatch = w.reply, isNew && !w.fetchesAhead()
	return s
}

// subscription finds or creates the subscription that has a delivery.
func (x *worker) subscription(inbox string, delivery uint64) (s *subscription, isNew bool) {
	list := x.subscriptions
	i := slices.IndexFunc(list, func(s *subscription) bool { return s.inbox == inbox })
	if i >= 0 {
		s = list[i]
		list = slices.Delete(list, i, i+1)
	} else {
		s = &subscription{inbox: inbox, first: delivery}
	}
	if len(list) == maxSubscriptions {
		list = slices.Delete(list, 0, 1)
	}
	s.first, x.subscriptions = min(s.first, delivery), append(list, s)
	return s, i < 0
}

// isOneSubscription reports whether two subscriptions are the same, or one is not known.
func isOneSubscription(a, b *subscription) bool {
	return a == b || a == nil || b == nil || a.inbox == b.inbox
}

// hasEnded reports whether a subscription is known to be gone.
func (r *Runner) hasEnded(s *subscription) bool {
	return s != nil && s.reply != "" && !r.env.HasInterest(s.reply)
}

// noteProgress records an answer to a delivery.
func (r *Runner) noteProgress(of *progress, delivery uint64) {
	of.answeredAt = r.elapsed
	if delivery < of.reached {
		return
	}
	of.reached = delivery
	// A note of this turn already covers later deliveries, and a busy worker has many acks in one.
	if len(of.front) == 0 || of.front[len(of.front)-1].last != r.elapsed {
		of.front.note(delivery, r.cfg, r.elapsed)
	}
}

// progressBefore returns the progress that leads up to a delivery, and the delivery to compare it
// with. A subscription without an answer may wait until its worker has finished an earlier one.
func (to recipient) progressBefore(delivery uint64) (*progress, uint64) {
	switch s := to.subscription; {
	case s == nil:
		return &to.worker.progress, delivery
	case s.reached == 0:
		return &to.worker.progress, s.first
	default:
		return &s.progress, delivery
	}
}
