package runner

import (
	"slices"

	"weir/internal/protocol/api"
)

// throttledBy returns what keeps a consumer with options for jobs from delivering its next message,
// or "" if only a pull is missing or nothing is left to do. It is called at the end of a turn.
func (r *Runner) throttledBy() api.HeldBack {
	s, pulls := r.sharing, r.pulls.queue.list
	switch {
	case !r.state.Options.HasJobs() || r.paused():
		return ""
	case r.awaitsStore || s != nil && !s.caughtUp:
		return api.HeldByReading
	case r.numDue() == 0 && r.pendingCount() == 0:
		if r.retries() && r.pending.numRetries() > 0 {
			return api.HeldByRetries
		}
		return ""
	case r.ackRoom() == 0 && r.retries() && r.hasRoomForRetry():
		return api.HeldByTooManyRetries
	case r.ackRoom() == 0:
		return api.HeldByMaxAckPending
	case r.isAtRate():
		return api.HeldByRate
	case s != nil && s.isFull():
		return api.HeldByTooManyTenants
	case s != nil && len(s.fresh) == 0 && len(s.again) == 0:
		if r.jobs.TenantInFlight == 0 || s.runTimers() != forever && s.timers.Min().Value.hasWork() {
			return api.HeldByTenantRate
		}
		return api.HeldByTenantInFlight
	case len(pulls) > 0 && !slices.ContainsFunc(pulls, func(w *request) bool { return r.pulls.takesMore(w) }):
		return api.HeldByWorkerInFlight
	}
	return ""
}

func (t *tenant) hasWork() bool {
	return slices.ContainsFunc(t.queues, func(q *keyQueue) bool { return q.share.since != 0 })
}
