package problems

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// A mirror or source that lags loses the messages that the limits of its origin delete first. Only
// the origin can tell those from the messages that the mirror's filter leaves out or that clients
// have deleted, so the origin reports the loss, from the counts of the mirror's consumer.

// Mirror describes the mirror or source that reads through a consumer.
type Mirror struct {
	// Stream is the name of the stream that copies, and Domain its domain if that is another one.
	// Stream is empty if the consumer does not name it.
	Stream, Domain string
	IsSource       bool
	// IsLocal means that the stream is in the origin's account and domain.
	IsLocal bool
	// Series is set if the consumer is a direct one. No list shows such a consumer, and each
	// reconnect replaces it. Series is one name for all these consumers.
	Series string
	// IsExcused is asked while the series has no consumer. It reports whether this server no longer
	// leads the origin, or the losses have been declared harmless.
	IsExcused func() bool
}

// IsHidden reports whether a consumer is only surveyed for its losses, and must not be listed.
func (c *Consumer) IsHidden() bool { return c.Mirror != nil && c.Mirror.Series != "" }

// seriesLosses sums up the losses of the direct consumers of one mirror or source, until LostTime
// after the last loss.
type seriesLosses struct {
	Losses
	since  time.Time
	latest Consumer // the consumer of the series that a survey has seen last
	survey uint64   // that survey
}

// judgeHidden is Judge for the direct consumer of a mirror or source.
func (cs *Consumers) judgeHidden(c *Consumer, name Subject) {
	h := cs.histories[name]
	if h == nil {
		h = new(history)
		cs.histories[name] = h
	}
	h.noteLosses(c, cs.now)
	h.survey, h.marks[0].at = cs.survey, cs.now

	name.Consumer = c.Mirror.Series
	sum := cs.series[name]
	if c.isLosing(cs.now) {
		if sum == nil {
			sum = &seriesLosses{since: c.losingSince}
			cs.series[name] = sum
		}
		summed := &h.losses.summed
		sum.Limit += c.Lost.Limit - summed.Limit
		sum.Expired += c.Lost.Expired - summed.Expired
		sum.LastDeleted, *summed = later(sum.LastDeleted, c.Lost.LastDeleted), *c.Lost
	}
	if sum != nil {
		sum.latest, sum.survey = *c, cs.survey
	}
}

// reportSeries reports the losses of mirrors and sources, also of those that are offline now.
func (cs *Consumers) reportSeries() {
	for _, name := range slices.SortedFunc(maps.Keys(cs.series), compareNames) {
		sum := cs.series[name]
		all, isSeen := sum.latest, sum.survey == cs.survey
		if sum.deleted() == 0 || (isSeen && all.MaySkip) || (!isSeen && all.Mirror.IsExcused()) {
			continue
		}
		all.Name, all.Lost, all.losingSince, all.lostBefore = name.Consumer, &sum.Losses, sum.since, 0
		cs.found.add(cs.listed, MessagesLost, all.Account, func() Problem { return all.lossProblem(cs.now) })
	}
}

func compareNames(a, b Subject) int {
	return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Consumer, b.Consumer))
}

// mirrorLossProblem is lossProblem for the consumer of a mirror or source.
func (c *Consumer) mirrorLossProblem(cause string) Problem {
	m := c.Mirror
	who := "A mirror or source"
	switch {
	case m.Stream == "":
	case m.IsSource:
		who = "Stream " + m.Stream
	default:
		who = "Mirror " + m.Stream
	}
	if m.Domain != "" {
		who += " in domain " + m.Domain
	}
	p := c.problem(MessagesLost, Critical, c.losingSince, "", "It has fallen behind its origin. "+cause,
		"Raise the limits of "+c.Stream+" so that it holds a whole burst, or give "+cmp.Or(m.Stream, "the mirror or source")+" a faster link or disk.")
	p.Title = who + " has missed " + counted(c.Lost.deleted(), "message", "messages") + " of " + c.Stream
	p = p.unlessMaySkip()
	if c.IsHidden() { // alarms would end with the consumer
		alarmed := Subject{Stream: c.Stream}
		if m.IsLocal {
			alarmed.Stream = m.Stream
		}
		p.Command = Problem{Subject: alarmed}.unlessMaySkip().Command
	}
	return p
}
