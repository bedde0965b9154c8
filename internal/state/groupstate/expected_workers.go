package groupstate

import (
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
)

// A job of a work queue may have no worker when a mirror or source has copied it. If the copy is an
// archive, the job must wait for a worker. If the queue exists only to be copied, as at an edge,
// the job must leave. From SafeChangeLevel on, the job waits in these cases:
//
//   - The copy says that it is an archive; see api.ArchiveMetadata.
//   - The copy shares subjects with a worker, or with a filter that a worker has given up.
//
// With the alarm weir.may_skip on the queue, no job waits.

const (
	// workerReturnTime is how long a worker is expected back below SafeChangeLevel.
	workerReturnTime = 24 * time.Hour
	// maxLeftFilters limits queueCopies.left. Beyond it, workers are expected for all subjects.
	maxLeftFilters = 64
)

// noteWorkerLeaves is called before a consumer is deleted or gets other filters, at now (Unix
// nanoseconds).
func (m *Machine) noteWorkerLeaves(c *consumer.Consumer, now int64) {
	if !m.guardsJobs() || !Acknowledges(c) {
		return
	}
	q, left := &m.copies, filterPatterns(c)
	if m.level >= SafeChangeLevel {
		left = slices.Compact(slices.Sorted(slices.Values(slices.Concat(left, q.left))))
		if len(left) > maxLeftFilters {
			left = everything
		}
	}
	q.left, q.leftAt, q.dirty = left, now, true
}

// forgetLongGoneWorker is called when the log reaches SafeChangeLevel. A queue that a copy has
// emptied until then must not begin to fill.
func (m *Machine) forgetLongGoneWorker() {
	now := max(m.time, m.store.State().LastTime)
	if q := &m.copies; q.left != nil && now >= base.After(q.leftAt, workerReturnTime) {
		q.left, q.dirty = nil, true
	}
}

// expectsWorkersBack reports whether the filters that workers have given up still count.
func (m *Machine) expectsWorkersBack() bool {
	return m.level >= SafeChangeLevel || m.time < base.After(m.copies.leftAt, workerReturnTime)
}

// sharesWithWorkers reports whether the consumer of a mirror or source reads subjects of a worker,
// or of one that is expected back.
func (m *Machine) sharesWithWorkers(c *consumer.Consumer) (shares bool) {
	if m.counted == 0 && m.copies.left == nil {
		return false
	}
	for _, pattern := range filterPatterns(c) {
		m.index.Overlapping(pattern, func(_, _ string, other *consumer.Consumer) bool {
			shares = Acknowledges(other)
			return !shares
		})
		overlaps := func(left string) bool { return subject.Overlap(left, pattern) }
		if shares || (m.expectsWorkersBack() && slices.ContainsFunc(m.copies.left, overlaps)) {
			return true
		}
	}
	return false
}

// keepsForWorker reports whether a job without a worker stays after it was copied.
func (m *Machine) keepsForWorker(literal string) bool {
	isArchive := func(c *consumer.Consumer) bool {
		return c.Config.Metadata[api.ArchiveMetadata] != "" || m.sharesWithWorkers(c)
	}
	return m.level >= SafeChangeLevel && slices.ContainsFunc(m.Matching(literal).Plain, isArchive) && !m.maySkipWorkers()
}

// maySkipWorkers reports whether the owner of a work queue lets copies take all jobs without a
// worker.
func (m *Machine) maySkipWorkers() bool {
	if m.level < SafeChangeLevel || !m.guardsJobs() {
		return false
	}
	alarms, _ := consumer.Alarms{}.With(consumer.DeclaredOfStream(m.stream.Config()))
	return alarms.MaySkip
}

// isGivenToCopy reports whether a job that no consumer needs has no worker, need not wait for one,
// and has been copied. A consumer proves no copy of the jobs before its start or its filter.
func (m *Machine) isGivenToCopy(literal string, seq uint64) bool {
	hasCopied := func(c *consumer.Consumer) bool {
		return seq > c.Refiltered && seq >= c.Config.OptStartSeq && c.Config.OptStartTime == nil
	}
	return m.ownerOf(literal) == nil && slices.ContainsFunc(m.Matching(literal).Plain, hasCopied) && m.maySkipWorkers()
}
