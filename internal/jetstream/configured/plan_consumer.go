package configured

import (
	"slices"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/stream"
)

// planConsumer gives an existing consumer new filters beside its old ones at first, so that it
// wants every message while the subjects of its stream change.
func (p *planner) planConsumer(e *consumerEntry, of *streamEntry) {
	if !p.ofServer {
		p.checkConsumer(e, of)
	}
	if e.isListed() {
		p.Changes = append(p.Changes, &e.Change)
	}
	_, when := p.phasesOf(of)
	if e.Creates && e.Remedy != (Request{}) {
		p.add(&e.Change, when, e.Remedy, nil)
	}
	if e.Creates || !e.changes() {
		return
	}
	dropped := uncovered(filtersOf(e.have), filtersOf(&e.next))
	added := uncovered(filtersOf(&e.next), filtersOf(e.have))
	isQueue := of.next.Retention == api.WorkQueueRetention
	yields := isQueue && slices.ContainsFunc(of.consumers, func(c *consumerEntry) bool { return c != e && filtersOverlap(e.have, &c.next) })
	early, widens := e.asked, len(added) > 0
	for i := range e.Differences {
		d := &e.Differences[i]
		switch isFilter := d.setting == "filter_subject" || d.setting == "filter_subjects"; {
		case d.Unnamed:
		case d.setting == "inactive_threshold" && lowers(e.have.InactiveThreshold, e.next.InactiveThreshold):
			d.phase, d.Deletes, early.InactiveThreshold = narrowConsumers, deletesConsumer, e.have.InactiveThreshold
			if of.next.Retention == api.InterestRetention {
				d.Deletes = deletesMessages
			}
		case isFilter:
			e.judgeFilters(d, of, added, dropped)
			if len(dropped) > 0 && !yields {
				d.phase = narrowConsumers
				early.FilterSubject, early.FilterSubjects = "", slices.Concat(uncovered(filtersOf(e.have), added), added)
			}
		}
	}
	if yields {
		when = freeFilters
	}
	first, last := e.differencesOf(0), e.differencesOf(narrowConsumers)
	if widens && len(dropped) > 0 && !yields {
		first = append(first, Difference{Key: "wider filters"})
	}
	if len(first) > 0 {
		p.add(&e.Change, when, e.update(early), first)
	}
	if len(last) > 0 {
		p.add(&e.Change, narrowConsumers, e.Remedy, last)
	}
}

// judgeFilters says what other filters do to the messages that a stream has.
func (e *consumerEntry) judgeFilters(d *Difference, of *streamEntry, added, dropped []string) {
	isQueue := of.next.Retention == api.WorkQueueRetention
	if len(dropped) > 0 && (of.next.Retention == api.InterestRetention || isQueue && len(of.copies) > 0) {
		d.Deletes = deletesMessages
	} else if len(dropped) > 0 && isQueue {
		d.Deletes = strandsMessages
	}
	stored := of.have.Subjects
	if len(stream.Origins(of.have)) > 0 || of.have.SubjectTransform != nil {
		stored = []string{">"}
	}
	if !isQueue && overlap(uncovered(stored, filtersOf(e.have)), added) { // a queue's worker goes back
		d.Note = strandsMessages
	}
}

func filtersOf(c *api.ConsumerConfig) []string {
	if len(c.Filters()) == 0 {
		return []string{">"}
	}
	return c.Filters()
}

// uncovered returns the patterns that are not within one of the others.
func uncovered(patterns, others []string) []string {
	return slices.DeleteFunc(slices.Clone(patterns), func(s string) bool {
		return slices.ContainsFunc(others, func(other string) bool { return subject.Subset(s, other) })
	})
}

func filtersOverlap(a, b *api.ConsumerConfig) bool { return overlap(filtersOf(a), filtersOf(b)) }

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(own string) bool {
		return slices.ContainsFunc(b, func(theirs string) bool { return subject.Overlap(own, theirs) })
	})
}
