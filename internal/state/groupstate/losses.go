package groupstate

import (
	"weir/internal/base"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// eviction is a message that a limit or its age removes.
type eviction struct {
	why        consumer.Cause
	message    consumer.Tally
	isSchedule bool
	// isAbandoned means that no consumer of a work queue was going to deliver the message, and none
	// has counted it as given up.
	isAbandoned bool
}

// noteLeaving is called before the stream itself removes a message. Most of the counting follows in
// countEviction, which learns the message's subject at no cost.
func (m *Machine) noteLeaving(seq uint64, now int64, why string) {
	if m.level < LossesLevel || why == stream.Superseded {
		return
	}
	e := &m.evicting
	e.why, e.message = consumer.ByLimit, consumer.Tally{N: 1, Seq: seq, Time: max(now, m.time)}
	if why == stream.Expired {
		e.why = consumer.ByAge
	}
	e.isSchedule = m.level >= FineLossesLevel && m.stream.IsPlanned(seq)
	e.isAbandoned = false
	if len(m.byID) == 0 {
		return
	}
	if m.guardsJobs() && m.countsUnclaimed() {
		info, ok := m.store.Info(seq)
		e.isAbandoned = ok && !m.needed(info.Subject, seq, nil) && !maySkip(m.ownerOf(info.Subject))
	}
	m.openLedger()
	if !m.ledger.HasKeys() {
		return
	}
	if info, ok := m.store.Info(seq); ok {
		m.ledger.Deleting(info.Subject, e.why, e.message, func(c *consumer.Consumer) consumer.Key { return m.keyOf(c, info.Subject, seq) })
	}
}

// countEviction counts the message of noteLeaving for the consumers that have not come to it.
func (m *Machine) countEviction(info msg.Info) {
	if m.ledger != nil {
		m.ledger.Deleted(info.Subject, m.evicting.why, m.evicting.message)
	}
	e, u, maxAge := &m.evicting, &m.unclaimed, m.stream.Config().MaxAge
	byOwnTTL := e.why == consumer.ByAge && (maxAge <= 0 || base.After(info.Time, maxAge) > e.message.Time)
	switch {
	case e.isSchedule && byOwnTTL:
	case e.isSchedule:
		u.Schedules.Add(e.message)
		u.dirty = true
	case e.isAbandoned, u.Ended.IsAwaited(e.message.Time) && info.Seq >= u.Ended.Unprocessed && u.Filter.Match(info.Subject):
		m.countDropped(e.message)
	default:
		m.countUnclaimed(info.Subject, e.message)
	}
}

func (m *Machine) openLedger() {
	if m.ledger == nil {
		m.ledger = consumer.NewLedger(m.Consumers(), m.flushLater)
	}
}

// maySkip reports whether a consumer, which may be nil, has the alarm weir.may_skip.
func maySkip(c *consumer.Consumer) bool {
	if c == nil {
		return false
	}
	alarms, _ := consumer.Alarms{}.With(consumer.DeclaredOf(c.Config))
	return alarms.MaySkip
}
