package configured

import (
	"slices"

	"weir/internal/jetstream/mirrors"
	"weir/internal/protocol/api"
	"weir/internal/state/stream"
)

// mustAwait returns the settings of a new stream that would cost a missing reader its messages.
//
// An interest stream keeps all messages meanwhile, so that a refused reader stops no publisher. It
// gives up a copy that cannot be created when it is half full, because it would soon have to refuse
// messages. A copy only has to exist, because the change to interest retention creates its
// consumer.
func (p *planner) mustAwait(e *streamEntry) (w api.Awaiting) {
	// A work queue deletes a copied message unless it has a worker for that message.
	isCopiedQueue := e.file.Retention == api.WorkQueueRetention && len(e.copies) > 0
	lacks := slices.ContainsFunc(e.copies, func(c *streamEntry) bool { return c.isDue() && !(c.Missing != "" && e.Size.fillsHalf(e.have)) })
	for _, c := range e.consumers {
		if c.isDue() {
			lacks = true
			w.Messages = w.Messages || isCopiedQueue || slices.Contains(skipsBacklog, c.file.DeliverPolicy)
		}
	}
	w.Interest = lacks && e.file.Retention == api.InterestRetention
	w.Messages = w.Messages || slices.ContainsFunc(origins(&e.file), func(origin string) bool { return p.robs(e, origin, true) })
	w.Messages = w.Messages || (p.ofServer && p.mayRobExternal(e))
	return w
}

// skipsBacklog lists the policies with which a consumer's start depends on when it is created.
var skipsBacklog = []api.DeliverPolicy{api.DeliverNew, api.DeliverLast, api.DeliverLastPerSubject}

func hasLimit(c *api.StreamConfig) bool { return c.MaxMsgs > 0 || c.MaxBytes > 0 }

// fillsHalf reports whether a stream is known to hold half of what a configuration allows.
func (s *Size) fillsHalf(c *api.StreamConfig) bool {
	return s != nil && (reaches(2*s.Messages, c.MaxMsgs) || reaches(2*s.Bytes, c.MaxBytes))
}

func reaches(n uint64, limit int64) bool { return limit > 0 && n >= uint64(limit) }

// isDue reports whether the entry has yet to be created for the first time.
func (e *entry) isDue() bool { return e.Creates && e.Missing != Deleted }

// robs reports whether e would take messages of a work queue that another copy in the file wants,
// which does not read the queue yet. With workers, the same goes for missing consumers.
func (p *planner) robs(e *streamEntry, queue string, workers bool) bool {
	o, has := p.byName[queue], p.Streams[queue]
	if has == nil && o != nil {
		has = &Existing{Config: &o.file}
	}
	if has == nil || has.Config.Retention != api.WorkQueueRetention {
		return false
	}
	shares := func(c api.ConsumerConfig) bool {
		return slices.ContainsFunc(e.readers(&e.file, queue), func(own api.ConsumerConfig) bool { return filtersOverlap(&own, &c) })
	}
	isLate := func(other *streamEntry) bool {
		if other.Creates || !p.ofServer {
			return other.Missing != Deleted && other.changesCopyOf(queue) && slices.ContainsFunc(other.readers(&other.file, queue), shares)
		}
		return slices.ContainsFunc(other.readers(other.have, queue), func(c api.ConsumerConfig) bool { return has.Consumers[c.Name] == nil && shares(c) })
	}
	return slices.ContainsFunc(p.entries, func(other *streamEntry) bool { return other != e && isLate(other) }) ||
		workers && o != nil && (o.unknown != nil || slices.ContainsFunc(o.consumers, func(c *consumerEntry) bool { return c.isDue() && shares(c.file) }))
}

// changesCopyOf reports whether a stream is to copy other messages of an origin than it does.
func (e *streamEntry) changesCopyOf(origin string) bool {
	return e.Creates || !slices.EqualFunc(e.readers(e.have, origin), e.readers(&e.next, origin), func(a, b api.ConsumerConfig) bool { return a.Name == b.Name })
}

// readers returns the consumers that a copy creates on an origin in its account.
func (n Name) readers(cfg *api.StreamConfig, origin string) (list []api.ConsumerConfig) {
	if slices.Contains(origins(cfg), origin) && !slices.Contains(cfg.Sources, nil) { // the API refuses nil
		for _, from := range mirrors.WithOwnConsumer(n.Account, "", cfg) {
			if from.Config.External == nil && from.Config.Name == origin {
				list = append(list, from.Consumer())
			}
		}
	}
	return list
}

// origins returns the streams of their own account that some streams copy.
func origins(copies ...*api.StreamConfig) (names []string) {
	for _, cfg := range copies {
		for _, from := range stream.Origins(cfg) {
			if from != nil && from.External == nil && !slices.Contains(names, from.Name) {
				names = append(names, from.Name)
			}
		}
	}
	return names
}
