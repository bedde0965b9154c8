package source

import (
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// streamAlarms returns what the operator expects of a stream and its consumers.
func streamAlarms(cfg *api.StreamConfig) (a consumer.Alarms, fault string) {
	return consumer.Alarms{MaySkip: stream.HoldsValues(cfg.Name)}.With(cfg.Metadata)
}

// addAlarms adds what the operator expects of a consumer, given the alarms of its stream.
func addAlarms(c *problems.Consumer, cfg *api.ConsumerConfig, a consumer.Alarms) {
	c.Watcher = consumer.IsWatcher(cfg)
	if c.Watcher {
		a = consumer.Alarms{MaySkip: true}
	}
	a, _ = a.With(cfg.Metadata) // a request with a wrong value is refused
	c.MaySkip, c.MaxWait = a.MaySkip, a.MaxWait
}

// settleTime is longer than a delivery or an ack takes to reach the log.
const settleTime = 5 * time.Second

// consumerLosses returns the losses of a consumer, without those that its runner may yet take back.
func consumerLosses(w *replica.ConsumerWork, now time.Time) *problems.Losses {
	if w.Lost == nil {
		return nil
	}
	t := &w.Lost.Losses
	l := &problems.Losses{
		MaxDeliver: t[consumer.Exceeded].N, LastExceeded: timeOf(t[consumer.Exceeded].Time),
		Terminated: t[consumer.Terminated].N, LastTerminated: timeOf(t[consumer.Terminated].Time),
		LastDeleted: timeOf(max(t[consumer.ByLimit].Time, t[consumer.ByAge].Time, t[consumer.Unacked].Time)),
		AtStart:     w.Lost.AtStart, Deliveries: w.Lost.Deliveries,
	}
	inDoubt := 0
	if now.Sub(l.LastDeleted) < settleTime {
		l.Unsettled, inDoubt = true, w.Runner.Uncommitted
	}
	less := func(why consumer.Cause, n int) uint64 { return t[why].N - min(t[why].N, uint64(n)) }
	l.Limit, l.Expired, l.Unacked = less(consumer.ByLimit, inDoubt), less(consumer.ByAge, inDoubt), less(consumer.Unacked, inDoubt+w.Runner.Deleted)
	if w.Config.AckPolicy == api.AckAll && (l.Unsettled || w.Runner.Deleted > 0) {
		l.Unacked = 0 // an ack takes back only all of them at once
	}
	return l
}

// timeOf converts Unix nanoseconds, of which 0 means never.
func timeOf(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns)
}

// unclaimed describes the messages of a stream that no consumer reads, or returns nil.
func unclaimed(st *replica.Stream) *problems.Unclaimed {
	cfg := st.Assignment().Config
	if !groupstate.NeedsConsumers(cfg) {
		return nil
	}
	a, _ := streamAlarms(cfg)
	out := problems.Unclaimed{WorkQueue: cfg.Retention == api.WorkQueueRetention, MaySkip: a.MaySkip, MaxWait: a.MaxWait}
	state := st.Store().Reader().State()
	st.View(func(m *groupstate.Machine) {
		u := m.Unclaimed()
		out.Dropped, out.LastDropped, out.Missing, out.Inactive = u.Dropped.N, timeOf(u.Dropped.Time), u.Missing, u.Inactive
		if out.WorkQueue && m.NumConsumers() == 0 {
			out.Waiting, out.Oldest = state.Msgs, timeOf(state.FirstTime)
		}
	})
	if out.Dropped+out.Waiting == 0 {
		return nil
	}
	return new(out)
}
