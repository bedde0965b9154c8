package runner

import (
	"fmt"

	"weir/internal/state/consumer"
)

// Disagreement compares the runner's pending messages with the consumer's replicated state, and
// describes a difference. It returns an empty string if they agree, or if events or deltas are
// still on their way between the two. The replicated state decides the fate of a message, and the
// runner must follow. Simulations check that whenever the cluster is quiet.
func (r *Runner) Disagreement(c *consumer.Consumer) (text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	told := len(r.in.events) == 0 && r.in.acks == nil && !r.in.stored && len(r.in.gone) == 0 && len(r.in.tooLate) == 0
	if r.closed || !told || r.id.Epoch != c.Epoch || r.deltas.committed != c.Ticket || r.deltas.sent != c.Ticket || !r.deltas.rec.empty() {
		return ""
	}
	c.AscendPending(0, func(p consumer.Pending) bool {
		_, dead := c.DeadOf(p.Seq)
		switch here, ok := r.pending.get(p.Seq); {
		case !ok:
			text = fmt.Sprintf("message %d is pending, the runner does not know it", p.Seq)
		case dead != (here.state == givenUp):
			text = fmt.Sprintf("message %d was given up: %t, the runner thinks otherwise", p.Seq, dead)
		}
		return text == ""
	})
	for seq := range r.pending.msgs {
		if _, ok := c.PendingOf(seq); !ok && text == "" {
			text = fmt.Sprintf("message %d is not pending, the runner thinks otherwise", seq)
		}
	}
	return text
}
