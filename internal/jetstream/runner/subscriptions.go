package runner

import (
	"slices"
	"time"
)

// A client keeps the messages that it has pulled in the buffer of a subscription. One connection
// may have several, which advance at different speeds.

// subscription stands for the pulls of a worker that have the same lastingInbox.
type subscription struct {
	inbox string
	first uint64 // the consumer sequence of its first delivery
	progress
}

// progress is how far a worker or a subscription has come with its messages.
type progress struct {
	// reached is the highest consumer sequence that it has answered, and answeredAt the elapsed
	// time of its last answer.
	reached    uint64
	answeredAt time.Duration
	front      answerLog // the answers that were for the delivery reached
}

// maxSubscriptions bounds the subscriptions that a worker remembers. Each Fetch may have a new one.
const maxSubscriptions = 32

// subscriptionOf returns the subscription of a pull that gets its first message as a delivery.
func (x *worker) subscriptionOf(w *request, delivery uint64) *subscription {
	return x.subscription(lastingInbox(w.reply, w.inbox), delivery)
}

// subscription finds or creates the subscription that has a delivery.
func (x *worker) subscription(inbox string, delivery uint64) (s *subscription) {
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
	return s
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
