package metagroup

import (
	"errors"
	"fmt"
	"slices"

	"weir/internal/base"
	"weir/internal/state/meta"
)

// Loss returns a text for operators if a stream has lost too many replicas to elect a leader. The
// text gives the cause, and the commands that give up the lost data. It is empty otherwise.
func (m *Member) Loss(a *meta.Assignment) string {
	why := a.Loss()
	if why == "" || a.Survey != nil || len(a.Replicas) == 0 {
		return why
	}
	then := "go on with what the others have"
	if len(a.Lost) == len(a.Members) {
		then = "begin anew, empty"
	}
	lost := a.Replicas[max(0, slices.IndexFunc(a.Replicas, func(r base.Replica) bool { return slices.Contains(a.Lost, r.ID) }))]
	return fmt.Sprintf(`%s. To delete it: nats stream rm %s; to have it %s: nats req '$JS.API.STREAM.PEER.REMOVE.%s' '{"peer":"%s"}'`,
		why, a.Name, then, a.Name, m.NodeName(lost.Node))
}

// FailedReplicas returns an error for operators if so many replicas of a stream have failed, on
// servers that are online, that the rest is no majority. The error wraps the failures.
func (m *Member) FailedReplicas(a *meta.Assignment) error {
	var all error
	failed := 0
	for _, r := range a.Members {
		why := m.cfg.Peers.FailureOf(a.Group, r)
		if why == nil {
			continue
		}
		why = fmt.Errorf("on %s: %w", m.NodeName(r.Node), why)
		if all != nil {
			why = fmt.Errorf("%w; %w", all, why)
		}
		all, failed = why, failed+1
	}
	of := len(a.Members)
	if failed == 0 || of-failed > of/2 {
		return nil
	}
	return fmt.Errorf("%d of %d replicas failed, %w", failed, of, all)
}

// WhyLeaderless returns the reason why a stream cannot elect a leader although its servers are
// online: see Loss and FailedReplicas. It returns nil if no such reason is known.
func (m *Member) WhyLeaderless(a *meta.Assignment) error {
	if why := m.Loss(a); why != "" {
		return errors.New(why)
	}
	return m.FailedReplicas(a)
}
