package configured

import (
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
)

// destination returns a filter for the subjects to which a stream republishes, or nothing.
func destination(cfg *api.StreamConfig) []string {
	if cfg == nil || cfg.RePublish == nil {
		return nil
	}
	return []string{subject.DestinationFilter(cfg.RePublish.Destination)}
}

// findTargets finds the streams that get their subjects before new streams are created, because a
// new or changed stream republishes to one of them. One that waits for a copy cannot go ahead. If
// one gives up a present destination, the stream that republishes there goes with it.
func (p *planner) findTargets() {
	var sends, dropped []string
	for _, e := range p.entries {
		if e.changes() {
			sends = append(sends, destination(&e.next)...)
		}
	}
	for _, e := range p.entries {
		if e.gains(sends) && len(p.awaitedCopies(e, openSubjects, "")) == 0 {
			base.Put(&p.targets, e, true)
			dropped = append(dropped, uncovered(e.have.Subjects, e.next.Subjects)...)
		}
	}
	for _, e := range p.entries {
		if overlap(destination(e.have), dropped) && len(p.awaitedCopies(e, openSubjects, "")) == 0 {
			base.Put(&p.targets, e, true)
		}
	}
}

// gains reports whether an existing stream begins to take any of some subjects.
func (e *streamEntry) gains(subjects []string) bool {
	return e.have != nil && overlap(subjects, e.next.Subjects) && overlap(subjects, uncovered(e.next.Subjects, e.have.Subjects))
}

// awaitedByTargets returns the copies that must start before a stream's destination is taken.
func (p *planner) awaitedByTargets(e *streamEntry) (names []string) {
	to := destination(&e.next)
	for _, target := range p.entries {
		if target.gains(to) {
			names = append(names, p.awaitedCopies(target, openSubjects, "")...)
		}
	}
	return names
}
