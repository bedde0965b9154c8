package runner

import (
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
)

// gaveUp is what a runner remembers of the messages that it has given up, so that their counts are
// right.
type gaveUp struct {
	// exceeded has the latest messages that reached max_deliver without a dead letter. A slow
	// worker may still finish them.
	exceeded base.Recent[uint64, struct{}]
	// reason is how most of the latest last attempts have ended, if most ended alike. lead is its
	// lead over all other reasons.
	reason string
	lead   int
}

func (r *Runner) rememberGivingUp() *gaveUp {
	if r.gaveUp == nil {
		r.gaveUp = &gaveUp{exceeded: base.Recent[uint64, struct{}]{Keep: time.Hour, Max: 1 << 12}}
	}
	return r.gaveUp
}

func (g *gaveUp) noteReason(reason string) {
	const mostLead = 100 // so that a new reason can take over
	switch reason = api.ReasonGroup(api.WorkersReason(reason)); {
	case g.lead == 0, reason == g.reason:
		g.reason, g.lead = reason, min(g.lead+1, mostLead)
	default:
		g.lead--
	}
}

// noteFinishedLate takes back the loss of a message that is acknowledged after max_deliver.
func (r *Runner) noteFinishedLate(seq uint64) {
	if r.gaveUp == nil {
		return
	}
	if _, counted := r.gaveUp.exceeded.Get(seq, r.now); !counted {
		return
	}
	r.gaveUp.exceeded.Delete(seq)
	r.totals.GivenUp--
	r.totals.Acked++
	understood := false
	r.env.View(r.id.ID, func(c *consumer.Consumer) { understood = c.CountsLateAcks })
	if understood {
		r.deltas.recordAs(shared, func(o *consumer.Ops) { o.FinishedLate(seq) })
	}
}
