package configured

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"weir/internal/protocol/api"
)

// Some files have no order of steps that keeps all messages, or none that the phases give. This
// file finds those for which two runs of weir apply keep them, and says which two.

// findTwoRuns returns a text for each loss that two runs would avoid. The steps must be sorted.
func (p *planner) findTwoRuns() (advice []string) {
	for _, e := range p.entries {
		if text := p.lossOfRepublish(e); text != "" {
			advice = append(advice, text)
		}
	}
	for i := range p.Steps {
		advice = append(advice, p.lossesOfMoves(&p.Steps[i])...)
	}
	return advice
}

// lossOfRepublish describes the loss if a stream begins to republish before its target takes the
// destination, or if the old target gives up the old destination too early. Else it returns "".
func (p *planner) lossOfRepublish(e *streamEntry) string {
	isFinal := func(cfg *api.StreamConfig) bool { return reflect.DeepEqual(cfg.RePublish, e.next.RePublish) }
	if e.next.RePublish == nil || (!e.Creates && isFinal(e.have)) {
		return ""
	}
	begins, from, to := p.firstStep(e, isFinal), destination(e.have), destination(&e.next)
	if begins < 0 || len(p.taking(to)) == 0 { // only subscribers read the messages
		return ""
	}
	loses, oldTargets := false, []string(nil)
	for _, target := range p.entries {
		had := subjectsOf(target.have)
		if gained := onlyIn(target.next.Subjects, had, to); len(gained) > 0 {
			opens := p.firstStep(target, func(cfg *api.StreamConfig) bool { return covers(cfg.Subjects, gained) })
			loses = loses || opens > begins
		}
		if dropped := onlyIn(had, target.next.Subjects, from); len(dropped) > 0 && !slices.Equal(from, to) {
			closes := p.firstStep(target, func(cfg *api.StreamConfig) bool { return !covers(cfg.Subjects, dropped) })
			loses, oldTargets = loses || (closes >= 0 && closes < begins), append(oldTargets, target.Title)
		}
	}
	if !loses {
		return ""
	}
	first := "without the new republish of " + e.Title
	switch {
	case len(oldTargets) > 0:
		first = "with the old subjects of " + strings.Join(oldTargets, " and ") + " beside the new ones"
		if len(p.taking(from)) > 0 {
			first += ", and in no other stream"
		}
	case e.Creates:
		first = "without " + e.Title
	}
	return twoRuns(e.Title+" would republish messages while no stream takes them", first)
}

// lossesOfMoves describes the losses if a step takes subjects of other streams, and waits for a new
// mirror or source. The others have given the subjects up by then, also if the wait fails.
func (p *planner) lossesOfMoves(s *Step) (advice []string) {
	if s.phase != openSubjects || len(s.After) == 0 {
		return nil
	}
	for _, from := range p.entries {
		if from.Stream != s.Stream && overlap(subjectsOf(from.have), s.result.Subjects) {
			loss := fmt.Sprintf("no stream would take the subjects that move from %s to %s until %s has started", from.Title, s.Title, strings.Join(s.After, " and "))
			advice = append(advice, twoRuns(loss, "with the present subjects of these two streams"))
		}
	}
	return advice
}

// LossOfEarlyLimits describes the loss if the limits that LowerEarly has given to a stream come
// before a narrower filter. They would delete wanted messages in place of those that the filter
// releases. It returns "" if no such filter is among the steps.
func LossOfEarlyLimits(steps []Step, title string) string {
	stream := steps[slices.IndexFunc(steps, func(s Step) bool { return s.Title == title })].Stream
	for _, s := range steps {
		if s.Stream == stream && s.phase == narrowConsumers && s.DeletesMessages() {
			loss := fmt.Sprintf("the lower limits of %s would delete messages before the change of %s has made room", title, s.Title)
			return twoRuns(loss, "with only the changes of that consumer")
		}
	}
	return ""
}

func twoRuns(loss, firstFile string) string {
	return "In one run, " + loss + ". First apply the file " + firstFile + ". Then apply it as it is."
}

// firstStep returns the index of the first step after which a stream's configuration meets a
// condition, or -1.
func (p *planner) firstStep(e *streamEntry, meets func(*api.StreamConfig) bool) int {
	return slices.IndexFunc(p.Steps, func(s Step) bool { return s.Name == e.Name && meets(s.result) })
}

// onlyIn returns those of some subjects that take messages of a destination, unless the other
// subjects take these, too.
func onlyIn(subjects, others, destination []string) []string {
	if covers(others, destination) {
		return nil
	}
	return slices.DeleteFunc(uncovered(subjects, others), func(s string) bool { return !overlap([]string{s}, destination) })
}

func covers(subjects, patterns []string) bool { return len(uncovered(patterns, subjects)) == 0 }

// subjectsOf returns nil for a stream that is missing.
func subjectsOf(cfg *api.StreamConfig) []string {
	if cfg == nil {
		return nil
	}
	return cfg.Subjects
}
