package runner

import (
	"time"

	"weir/internal/state/msg"
)

// refusedDelivery is the reason why the server has not let a delivery through.
type refusedDelivery struct {
	reason string
	at     time.Time
}

const (
	// refusalRetry is the pause before a refused delivery is tried again.
	refusalRetry = time.Second
	// refusalTime is how long a refusal is reported.
	refusalTime = 10 * time.Second
)

func (f *refusedDelivery) current(now time.Time) string {
	if f == nil || now.Sub(f.at) >= refusalTime {
		return ""
	}
	return f.reason
}

// isRefused reports whether the server would drop m on its way to the pull w, or to the deliver
// subject if w is nil. The message then stays undelivered. A pull is dropped, so that others get
// the message; its status would go into the same stream.
func (r *Runner) isRefused(w *request, m *msg.Message) bool {
	to := r.cfg.DeliverSubject
	if w != nil {
		to = w.reply
	}
	reason := r.env.Refuses(to, m.Subject)
	if reason == "" {
		return false
	}
	if r.refusal.current(r.now) == "" {
		r.env.Log.Errorf("Consumer %s > %s cannot deliver message %d: %s", r.id.Stream, r.id.Consumer, m.Seq, reason)
	}
	r.refusal, r.retryAt = &refusedDelivery{reason, r.now}, r.now.Add(refusalRetry)
	if w != nil {
		r.pulls.queue.remove(w)
		r.retryAt = r.now
	}
	return true
}
