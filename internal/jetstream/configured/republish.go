package configured

import (
	"regexp"
	"slices"

	"weir/internal/protocol/api"
)

// These match the functions in a destination. Some give one token, and others any number.
var (
	oneToken  = regexp.MustCompile(`(?i)\$\d+|\{\{\s*(wildcard|partition)[^}]*}}`)
	anyTokens = regexp.MustCompile(`\{\{.*`)
)

// destination returns a filter for the subjects to which a stream republishes, or nothing.
func destination(cfg *api.StreamConfig) []string {
	if cfg.RePublish == nil {
		return nil
	}
	return []string{anyTokens.ReplaceAllString(oneToken.ReplaceAllString(cfg.RePublish.Destination, "*"), ">")}
}

// newDestination is destination for a stream that is to republish other messages than it does.
func (e *streamEntry) newDestination() []string {
	brings := func(d Difference) bool {
		return !d.Unnamed && slices.Contains([]string{"republish", "subjects", "subject_transform", "sources"}, d.setting)
	}
	if !slices.ContainsFunc(e.Differences, brings) {
		return nil
	}
	return destination(&e.next)
}

// takesFirst reports whether a stream gets a subject in its first update, because it would miss
// republished messages otherwise. It must keep them until its own readers exist.
func (p *planner) takesFirst(e *streamEntry, subject string) bool {
	one := []string{subject}
	hasIt := func(o *streamEntry) bool { return o != e && o.have != nil && overlap(o.have.Subjects, one) }
	return overlap(one, p.republished) && !e.took(subject) && !slices.ContainsFunc(p.entries, hasIt) &&
		!e.wouldDrop() && len(p.awaitedCopies(e, openSubjects, "")) == 0
}
