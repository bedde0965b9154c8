package groupstate

import (
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
)

// Standing is what the log knows of a job in the stream.
type Standing struct {
	// State is empty if the message is deleted or finished. A job whose failure is not recorded is
	// running.
	State    api.JobState
	Due      int64 // of a delayed or retrying job, in Unix nanoseconds; 0 if that is not known
	Attempts int
	Failures []consumer.Attempt

	Consumer     uint64 // the ID of its consumer, or 0 if it has none
	ConsumerName string
	// LogKnows means that a ChangeJob may withdraw it, and MayRun that a worker may still have it.
	LogKnows, MayRun bool
}

// StandingOf describes the job with a sequence and a subject. In a work queue it belongs to the one
// consumer that reads its subject, and otherwise to the named one. StandingOf reads the store, so
// the caller must exclude Apply and commits.
func (m *Machine) StandingOf(name, literal string, seq uint64) (s Standing) {
	if !m.store.Has(seq) || m.isDone(seq) {
		return s
	}
	if due, planned := m.stream.DueOf(seq); planned {
		return Standing{State: api.JobDelayed, Due: due}
	}
	c := m.byName[name]
	isQueue := m.stream.Config().Retention == api.WorkQueueRetention
	if isQueue && !hasPending(c, seq) {
		c = m.ownerOf(literal)
	}
	switch {
	case c == nil && isQueue:
		return Standing{State: api.JobWaiting}
	case c == nil:
		return s
	}
	s = Standing{Consumer: c.ID, ConsumerName: c.Name, LogKnows: isQueue && c.CommitsDeliveries()}
	p, isPending := c.PendingOf(seq)
	_, awaitsLetter := c.DeadOf(seq)
	s.Attempts = int(p.Deliveries)
	s.Failures = c.AttemptsOf(seq)
	switch {
	case awaitsLetter || c.Abandoned(seq):
		s.State = api.JobGivenUp
	case isPending && p.Resting:
		s.State = api.JobRetrying
		s.MayRun = !c.IsHandedBack(seq)
		if p.Time > consumer.MaybeSent {
			s.Due = p.Time
		}
	case isPending:
		s.State = api.JobRunning
		s.MayRun = true
	case c.Filter.Match(literal) && m.needs(c, literal, seq):
		s.State = api.JobWaiting
	case isQueue: // it was skipped
		s.State = api.JobGivenUp
	}
	return s
}

func hasPending(c *consumer.Consumer, seq uint64) (is bool) {
	if c != nil {
		_, is = c.PendingOf(seq)
	}
	return is
}
