package configured

import (
	"regexp"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// These match the functions in a destination. Some give one token, and others any number.
var (
	oneToken  = regexp.MustCompile(`(?i)\$\d+|\{\{\s*(wildcard|partition)[^}]*}}`)
	anyTokens = regexp.MustCompile(`\{\{.*`)
)

// destination returns a filter for the subjects to which a stream republishes, or nothing.
func destination(cfg *api.StreamConfig) []string {
	if cfg == nil || cfg.RePublish == nil {
		return nil
	}
	return []string{anyTokens.ReplaceAllString(oneToken.ReplaceAllString(cfg.RePublish.Destination, "*"), ">")}
}

// findTargets finds the streams that get their subjects before new streams are created, because a
// new or changed stream republishes to one of them. A stream cannot go ahead if it must wait for a
// copy, or if it gives up a present destination.
func (p *planner) findTargets() {
	var sent, sends []string
	for _, e := range p.entries {
		if e.changes() {
			sent, sends = append(sent, destination(e.have)...), append(sends, destination(&e.next)...)
		}
	}
	for _, e := range p.entries {
		if e.have != nil && overlap(uncovered(e.next.Subjects, e.have.Subjects), sends) &&
			!overlap(uncovered(e.have.Subjects, e.next.Subjects), sent) && len(p.awaitedCopies(e, openSubjects, "")) == 0 {
			base.Put(&p.targets, e, true)
		}
	}
}
