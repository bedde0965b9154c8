package runner

import (
	"slices"
	"time"

	"weir/internal/protocol/api"
)

func (r *Runner) group() string {
	if len(r.cfg.PriorityGroups) == 0 {
		return ""
	}
	return r.cfg.PriorityGroups[0]
}

// refusal is the reason why a pull is refused as a bad request, in the words of nats-server.
type refusal string

func (r refusal) Error() string { return string(r) }

// The reasons to turn a pull down as a bad request.
const (
	errGroupMissing refusal = "Priority Group missing"
	errGroupUnknown refusal = "Invalid Priority Group"
	errNotOverflow  refusal = "Not a Overflow Priority consumer"
	errNotPinned    refusal = "Not a Pinned Client Priority consumer"
	errPriority     refusal = "Priority must be between 0 and 9"
)

// lowestPriority is the largest priority number that a request may have. Larger numbers are served
// later.
const lowestPriority = 9

// checkPriority checks a request's fields for priority groups. Only a JSON request has these
// fields. Under the policy prioritized, a request that is a plain number is served when no other
// request waits.
func (r *Runner) checkPriority(n *api.ConsumerNextRequest, hasFields bool) error {
	groups := len(r.cfg.PriorityGroups) > 0
	switch {
	case !hasFields:
		n.Priority = lowestPriority + 1
	case groups && n.Group == "":
		return errGroupMissing
	case groups && !slices.Contains(r.cfg.PriorityGroups, n.Group):
		return errGroupUnknown
	case (n.MinPending > 0 || n.MinAckPending > 0) && r.cfg.PriorityPolicy != api.PriorityOverflow:
		return errNotOverflow
	case n.ID != "" && !r.pin.isOn():
		return errNotPinned
	case n.Priority < 0 || n.Priority > lowestPriority:
		return errPriority
	}
	if r.cfg.PriorityPolicy != api.PriorityPrioritized {
		n.Priority = 0
	}
	return nil
}

// eligible reports whether a waiting request may get the next message.
func (r *Runner) eligible(w *request, now time.Time) bool {
	switch r.cfg.PriorityPolicy {
	case api.PriorityOverflow:
		return r.overflows(w)
	case api.PriorityPinned:
		return r.pin.belongsTo(w, now)
	}
	return true
}

// overflows reports whether the consumer's backlog has reached the request's min_pending or
// min_ack_pending. Messages that are due for redelivery count for min_pending, too.
func (r *Runner) overflows(w *request) bool {
	if w.minPending <= 0 && w.minAckPending <= 0 {
		return true
	}
	return w.minPending > 0 && uint64(r.numDue())+r.pendingCount() >= uint64(w.minPending) ||
		w.minAckPending > 0 && int64(r.numAckPending()) >= w.minAckPending
}
