package groupstate

import (
	"slices"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
)

// Retention deletes a message when no consumer needs it any more. This file has the exceptions,
// which hold from JobsStayLevel on.

// acknowledges reports whether a consumer is an application's and takes acks. A mirror, a source or
// a watcher only reads a message. A consumer that is acknowledged by flow control was created for a
// mirror or source.
func acknowledges(c *consumer.Consumer) bool {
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
		return acknowledges(c) && seq > max(c.Refiltered, c.GivenBefore) && seq >= c.Config.OptStartSeq
	})
}

func (m *Machine) guardsJobs() bool {
	return m.level >= JobsStayLevel && m.stream.Config().Retention == api.WorkQueueRetention
}

// leavesToCopy reports whether a message that the consumer c of a mirror or source has finished may
// leave a work queue, in which no consumer needs it. A job that its worker has skipped stays.
//
// A message without a worker leaves, because a queue may exist only to be copied. If c shares other
// messages with workers, the copy is probably an archive, and the message a job that never runs. It
// is then counted.
func (m *Machine) leavesToCopy(c *consumer.Consumer, seq uint64) bool {
	if !m.guardsJobs() || m.counted == 0 && !m.unclaimed.missesWorker(m.time) {
		return true
	}
	info, ok := m.store.Info(seq)
	if !ok {
		return true
	}
	if worker := m.workerOf(info.Subject); worker != nil {
		return !worker.MayHaveSkipped(info.Subject, seq)
	}
	if slices.ContainsFunc(filterPatterns(c), m.isForWorkers) {
		m.unclaimed.OnlyCopied.Add(consumer.Tally{N: 1, Seq: seq, Time: m.time})
		m.unclaimed.dirty = true
	}
	return true
}

// isForWorkers reports whether a pattern overlaps the filter of an application's consumer, or of
// one that was deleted lately.
func (m *Machine) isForWorkers(pattern string) (is bool) {
	m.index.Overlapping(pattern, func(_, _ string, c *consumer.Consumer) bool {
		is = acknowledges(c)
		return !is
	})
	u, overlaps := &m.unclaimed, func(filter string) bool { return subject.Overlap(filter, pattern) }
	return is || u.missesWorker(m.time) && (u.Filter.All() || slices.ContainsFunc(u.Filter.Subjects(), overlaps))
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
			isCovered = acknowledges(c) && subject.Subset(pattern, filter)
			isCopied = isCopied || !acknowledges(c)
			return !isCovered
		})
		if !isCovered && (isCopied || cfg.Retention == api.InterestRetention) {
			return pattern
		}
	}
	return ""
}
