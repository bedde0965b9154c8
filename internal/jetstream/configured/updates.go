package configured

import (
	"errors"
	"reflect"
	"slices"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
)

var errTwoRuns = errors.New("its subjects cannot change in one run with the rest. Apply a file that only adds or only removes subjects first")

// changes reports whether a request creates or updates the entry.
func (e *entry) changes() bool { return !e.seen || e.finding != nil && e.finding.Remedy != Request{} }

// planUpdates adds the steps of an existing stream. It goes backwards from the result, and takes
// back the settings that have to wait for other steps.
func (p *planner) planUpdates(e *streamEntry) error {
	have, cfg := p.have[e.name.Stream], *p.next[e.name.Stream]
	var steps []Step
	valid := true
	add := func(when phase) {
		_, refused := stream.CheckUpdate(have, cfg, stream.Limits{}, false)
		valid = valid && refused == nil && len(cfg.Subjects)+len(stream.Origins(&cfg)) > 0 // else its name becomes its subject
		steps = append(steps, Step{e.title(), streamRequest("UPDATE", cfg), when})
	}
	add(beginInterest)
	if cfg.Retention == api.InterestRetention {
		cfg.Retention = have.Retention
	}
	add(finishStreams)
	if !reflect.DeepEqual(cfg.Sources, have.Sources) {
		add(addSources)
	}
	if slices.ContainsFunc(e.consumers, func(c *consumerEntry) bool { return c.seen && !consumer.Within(c.have, &cfg.ConsumerLimits) }) {
		cfg.ConsumerLimits.MaxAckPending = looser(cfg.ConsumerLimits.MaxAckPending, have.ConsumerLimits.MaxAckPending)
		cfg.ConsumerLimits.InactiveThreshold = looser(cfg.ConsumerLimits.InactiveThreshold, have.ConsumerLimits.InactiveThreshold)
	}
	keepInput := func() {
		cfg.Subjects, cfg.SubjectTransform, cfg.RePublish = p.keptSubjects(e), have.SubjectTransform, have.RePublish
		cfg.Sources, cfg.Mirror, cfg.MirrorDirect = have.Sources, have.Mirror, have.MirrorDirect
	}
	if p.awaitsReaders(e) {
		keepInput()
	}
	add(updateStreams)
	if e.meetsOthers(have.Subjects, p.next) {
		if e.meetsOthers(cfg.Subjects, p.have) {
			keepInput()
		}
		add(freeSubjects)
	}
	if !valid {
		return errTwoRuns
	}
	slices.Reverse(steps)
	p.steps = append(p.steps, slices.CompactFunc(steps, func(a, b Step) bool { return a.Request == b.Request })...)
	return nil
}

func looser[T ~int | ~int64](a, b T) T {
	if a <= 0 || b <= 0 {
		return 0
	}
	return max(a, b)
}

// awaitsReaders reports whether an existing stream could drop messages of new subjects or sources
// that a consumer or copy is about to want.
func (p *planner) awaitsReaders(e *streamEntry) bool {
	retention := p.next[e.name.Stream].Retention
	drops := retention == api.InterestRetention || retention == api.WorkQueueRetention && len(e.copies) > 0
	return drops && e.seen && p.have[e.name.Stream].Retention == retention &&
		(slices.ContainsFunc(e.consumers, (*consumerEntry).changes) || slices.ContainsFunc(e.copies, (*streamEntry).changes))
}

// meetsOthers reports whether subjects overlap with those of another stream.
func (e *streamEntry) meetsOthers(subjects []string, streams map[string]*api.StreamConfig) bool {
	for name, other := range streams {
		if name != e.name.Stream && overlap(subjects, other.Subjects) {
			return true
		}
	}
	return false
}

// keptSubjects returns the present subjects of a stream without those that go to other streams.
func (p *planner) keptSubjects(e *streamEntry) (kept []string) {
	for _, old := range p.have[e.name.Stream].Subjects {
		if !e.meetsOthers([]string{old}, p.next) {
			kept = append(kept, old)
			continue
		}
		for _, s := range p.next[e.name.Stream].Subjects {
			if subject.Subset(s, old) {
				kept = append(kept, s)
			}
		}
	}
	return kept
}
