package runner

import (
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
)

// RateRest is how long a drained runner with a rate needs until its buckets are full. A successor
// begins with full buckets, so one that begins earlier exceeds the rate.
const RateRest = savedUp

// listenerPoll is how long the node of a push consumer's subscribers is taken for unchanged.
const listenerPoll = 250 * time.Millisecond

// mayFollow reports whether the consumer could move to its workers without their noticing. A new
// runner knows nothing of slow rates and of a replay's pace, and repeats the pending messages of an
// MQTT session. It would serve a standby whose pull is passed on before that of the preferred
// worker. Mirrors and sources have no workers.
func (r *Runner) mayFollow() bool {
	switch {
	case r.cfg.Durable == "" || !consumer.IsUsers(r.cfg) || r.cfg.PriorityPolicy == api.PriorityPrioritized:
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
	case r.fetches.areRapid(w, r.now, r.elapsed):
	case w.conn != nil && w.from != nil: // else it came over a link, or cannot be passed on
		to = w.client.Node
	}
	if r.tally.Count(to, r.elapsed) {
		r.isDrawn = true
	}
}

// rapidFetch is the longest time between two fetches of a rapid loop.
const rapidFetch = 100 * time.Millisecond

// fetchWatch looks at one client at a time for a rapid loop of fetches that are served at once.
// Such a loop draws no consumer. When its server is killed, the others can end only a fetch that
// has waited for some milliseconds (package pulls), as it does for a consumer in another zone.
type fetchWatch struct {
	client            Client
	inbox             string
	until, rapidUntil time.Duration // elapsed times
}

// areRapid notes a delivery to w, and reports whether such a loop is at work.
func (f *fetchWatch) areRapid(w *request, now time.Time, elapsed time.Duration) bool {
	switch {
	case w.served || now.Sub(w.came) > time.Millisecond:
	case elapsed >= f.until:
		f.client, f.inbox, f.until = w.client, w.inbox, elapsed+rapidFetch
	case w.client == f.client && w.inbox != f.inbox: // each fetch has a new inbox
		f.inbox, f.until, f.rapidUntil = w.inbox, elapsed+rapidFetch, elapsed+rapidFetch
	}
	return elapsed < f.rapidUntil
}

func (s *pushState) listenerNode() base.NodeID {
	if r := s.r; r.elapsed >= s.nodeUntil {
		s.node, s.nodeUntil = r.env.ListenerNode(r.cfg.DeliverSubject, r.cfg.DeliverGroup), r.elapsed+listenerPoll
	}
	return s.node
}
