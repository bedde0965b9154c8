package runner

import (
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// A worker passes schedules by, as it does letters for other consumers (returned.go). The group
// keeps a planned schedule in spite of the ack that this records.
//
// The check before each delivery keeps that promise. All other checks only pass a schedule by
// early, so that it does not look like a waiting job.

func (r *Runner) passesSchedules() bool {
	return r.env.HasSchedules.Load() && r.env.PassesSchedules(consumer.RoleOf(r.cfg), r.state.Options)
}

// PassesSchedules is consumer.PassesSchedules under the stream's present rules.
func (env *Env) PassesSchedules(role consumer.Role, o *consumer.Options) bool {
	return env.SafeQueue.Load() && consumer.PassesSchedules(role, o, env.HidesSchedules.Load())
}

// isSchedule reports whether a message is a schedule that the consumer must not deliver.
func (r *Runner) isSchedule(m *msg.Message) bool {
	return len(m.Header) > 0 && r.passesSchedules() && stream.IsSchedule(m.Header)
}

// schedulesUpTo returns the last sequence at which the consumer expects a schedule, or 0.
func (r *Runner) schedulesUpTo() uint64 {
	if !r.passesSchedules() {
		return 0
	}
	return r.env.SchedulesUpTo.Load()
}

// passUnqueued passes by the schedule at the read position of a sharing, before it joins the
// backlog of a tenant.
func (r *Runner) passUnqueued(m *msg.Message) {
	r.next, r.state.Delivered.Stream = m.Seq+1, max(r.state.Delivered.Stream, m.Seq)
	r.recordPassed(m.Seq, r.keys.options.KeyOf(m.Subject, m.Header))
}
