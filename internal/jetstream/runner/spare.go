package runner

import (
	"slices"
	"strings"

	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
)

// # Spare runs
//
// A delivery without an answer says little about its job. Another job may have killed the worker,
// the job may only have been taken ahead, or a server may have lost it. So in a declared queue such
// a delivery is the last only if the job ran alone (alone.go) and its worker's connection ended.
// Otherwise the job gets a spare run, beyond max_deliver.
//
// The next runner needs no mark to know of a spare run, because the replicated attempts say how the
// last delivery has ended. A runner of release 0.10.0 gives such a job up.

const (
	// spareRuns bounds the runs of a job whose crashes prove nothing: it makes its worker hang,
	// also kills the server, or its worker is behind a leaf node.
	spareRuns = 3
	// sharedRuns is how often a job of a declared queue runs beside others at least. Most jobs that
	// are lost once were only unlucky, and running hundreds of them alone would stall the queue.
	sharedRuns = 2
)

// hasSpareRuns reports whether the consumer is that of a declared queue.
func (r *Runner) hasSpareRuns() bool {
	return r.env.DeclaredQueue.Load() && r.id.Consumer == api.QueueConsumer && r.retries() && r.pushing == nil
}

// hasUsed reports whether a message has had max_deliver deliveries, and so many more.
func (r *Runner) hasUsed(p pendingMsg, more int) bool {
	return r.cfg.MaxDeliver > 0 && int(r.usedDeliveries(p))-more >= r.cfg.MaxDeliver
}

// isLastFailure reports whether a message is given up if its delivery ends in some way. A late nak
// takes no spare run back, because it may be that of a worker that has not begun the job.
func (r *Runner) isLastFailure(p pendingMsg, how string) bool {
	isOwnFault := strings.HasPrefix(how, endedByNak) || (how == endedByDisconnect && p.alone)
	if r.hasSpareRuns() && (!isOwnFault || p.state.awaitsRetry()) {
		return r.hasUsed(p, spareRuns)
	}
	return r.hasUsed(p, 0)
}

// hasNoRetry reports whether a message that waits for a retry must be given up instead, as after an
// update that has lowered max_deliver.
func (r *Runner) hasNoRetry(seq uint64, p pendingMsg) bool {
	if !r.hasSpareRuns() || !r.hasUsed(p, 0) {
		return r.hasUsed(p, 0)
	}
	hasFailed := false
	r.env.View(r.id.ID, func(c *consumer.Consumer) {
		hasFailed = slices.ContainsFunc(c.AttemptsOf(seq), func(a consumer.Attempt) bool {
			return a.Delivery == r.usedDeliveries(p) && strings.HasPrefix(a.Ended, endedByNak)
		})
	})
	return hasFailed || r.hasUsed(p, spareRuns)
}
