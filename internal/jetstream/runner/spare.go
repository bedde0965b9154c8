package runner

import (
	"strings"

	"weir/internal/protocol/api"
)

// # Spare runs
//
// A delivery without an answer says little about its job. Another job may have killed the worker,
// the job may only have been taken ahead, or a server may have lost it. So in a declared queue such
// a delivery is the last only if the job ran alone (alone.go) and its worker's connection ended.
// Otherwise the job gets a spare run, beyond max_deliver.
//
// Only fail decides that. So a message that waits for a retry has been granted its next delivery,
// and the next runner needs no mark to know it. A runner of release 0.10.0 gives such a job up.

const (
	// spareRuns bounds the runs of a job whose crashes prove nothing: it makes its worker hang, also
	// kills the server, or its worker is behind a leaf node.
	spareRuns = 3
	// sharedRuns is how often a job of a declared queue runs beside others at least. Most jobs that
	// are lost once were only unlucky, and running hundreds of them alone would stall the queue.
	sharedRuns = 2
)

// hasSpareRuns reports whether the consumer is that of a declared queue.
func (r *Runner) hasSpareRuns() bool {
	return r.env.DeclaredQueue.Load() && r.id.Consumer == api.QueueConsumer && r.retries() && r.pushing == nil
}

// isLastDelivery reports whether a message gets no further delivery, however the last one ends.
func (r *Runner) isLastDelivery(p pendingMsg) bool {
	beyond := int(r.usedDeliveries(p)) - r.cfg.MaxDeliver
	return r.cfg.MaxDeliver > 0 && beyond >= 0 && (beyond >= spareRuns || !r.hasSpareRuns())
}

// isLastFailure reports whether a message is given up if its delivery ends in some way.
func (r *Runner) isLastFailure(p pendingMsg, how string) bool {
	isAtLimit := r.cfg.MaxDeliver > 0 && int(r.usedDeliveries(p)) >= r.cfg.MaxDeliver
	isOwnFault := strings.HasPrefix(how, endedByNak) || (how == endedByDisconnect && p.alone)
	return r.isLastDelivery(p) || (isAtLimit && isOwnFault && !p.state.awaitsRetry())
}
