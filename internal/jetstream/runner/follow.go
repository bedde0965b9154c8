package runner

import (
	"strings"
	"time"

	"weir/internal/base"
)

// RateRest is how long a drained runner with a rate needs until its buckets are full. A successor
// begins with full buckets, so one that begins earlier exceeds the rate.
const RateRest = savedUp

// listenerPoll is how long the node of a push consumer's subscribers is taken for unchanged.
const listenerPoll = 250 * time.Millisecond

// mayFollow reports whether the consumer could move to its workers without their noticing. A new
// runner knows nothing of slow rates and of a replay's pace, and repeats the pending messages of an
// MQTT session. Mirrors and sources have no workers.
func (r *Runner) mayFollow() bool {
	switch {
	case r.cfg.Durable == "" || r.cfg.Sourcing || r.cfg.Direct:
		return false
	case r.pace != nil || max(r.jobs.Rate.Interval, r.jobs.TenantRate.Interval) > RateRest:
		return false
	}
	return !strings.HasPrefix(r.cfg.DeliverSubject, mqttSubjects)
}

// tallyDelivery counts a delivery to the pull w, or to the deliver subject if w is nil.
func (r *Runner) tallyDelivery(w *request) {
	var to base.NodeID
	switch {
	case w == nil:
		to = r.pushing.listenerNode()
	case w.conn != nil && w.from != nil: // else it came over a link, or cannot be passed on
		to = w.client.Node
	}
	if r.tally.Count(to, r.elapsed) {
		r.isDrawn = true
	}
}

func (s *pushState) listenerNode() base.NodeID {
	if r := s.r; r.elapsed >= s.nodeUntil {
		s.node, s.nodeUntil = r.env.ListenerNode(r.cfg.DeliverSubject, r.cfg.DeliverGroup), r.elapsed+listenerPoll
	}
	return s.node
}
