package groupstate

import (
	"slices"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
)

// Retention deletes a message when no consumer needs it any more. From JobsStayLevel on, planned
// schedules are an exception.

// Acknowledges reports whether a consumer is an application's and takes acks. A mirror, a source or
// a watcher only reads a message. A consumer that is acknowledged by flow control was created for a
// mirror or source.
func Acknowledges(c *consumer.Consumer) bool {
	return counts(c.Config) && c.Acks() && c.Config.AckPolicy != api.AckFlowControl
}

func (m *Machine) mayKeepSchedules() bool { return m.level >= JobsStayLevel && m.stream.HasPlanned() }

// keepsSchedule reports whether a message that no consumer needs has to stay, because it is a
// planned schedule. Such a message leaves only if an application has acknowledged it. A consumer
// proves that if it had the message's subject in its filter ever since the message was stored.
func (m *Machine) keepsSchedule(seq uint64) bool {
	if !m.mayKeepSchedules() || !m.stream.IsPlanned(seq) {
		return false
	}
	info, ok := m.store.Info(seq)
	return ok && !slices.ContainsFunc(m.Matching(info.Subject).Plain, func(c *consumer.Consumer) bool {
		return Acknowledges(c) && seq > max(c.Refiltered, c.GivenBefore) && seq >= c.Config.OptStartSeq
	})
}

// UnsafeForSchedules returns a subject of the stream on which retention deletes schedules because
// the log has not reached JobsStayLevel, or "". Applications keep schedules on the subjects that
// their consumers leave out.
func (m *Machine) UnsafeForSchedules() string {
	cfg := m.stream.Config()
	if m.level >= JobsStayLevel || !cfg.AllowMsgSchedules || cfg.Retention == api.LimitsRetention {
		return ""
	}
	for _, pattern := range cfg.Subjects {
		isCovered, isCopied := false, false
		m.index.Overlapping(pattern, func(filter, _ string, c *consumer.Consumer) bool {
			isCovered = Acknowledges(c) && subject.Subset(pattern, filter)
			isCopied = isCopied || !Acknowledges(c)
			return !isCovered
		})
		if !isCovered && (isCopied || cfg.Retention == api.InterestRetention) {
			return pattern
		}
	}
	return ""
}
