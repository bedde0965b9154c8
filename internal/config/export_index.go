package config

import (
	"slices"

	"weir/internal/protocol/subject"
)

// ExportFinder finds the exports that allow imports. It indexes the exports of each account once,
// so they must not change while it is in use.
type ExportFinder map[*Account]subject.Index[int]

// Export returns the export of from that lets an account import a subject, or nil. Of the exports
// that cover the subject, the narrowest decide, so that a wider export does not open a subject that
// only some accounts may have.
func (x ExportFinder) Export(from *Account, service bool, account, subj string) *Export {
	covering := x.covering(from, service, subj)
	var subjects []string
	granted := map[string]bool{}
	for _, e := range covering {
		if _, known := granted[e.Subject]; !known {
			subjects = append(subjects, e.Subject)
		}
		granted[e.Subject] = granted[e.Subject] || e.isPrivate() && e.allows(account, subj)
	}
	var found *Export
	for _, e := range covering {
		isNarrower := func(other string) bool { return other != e.Subject && subject.Subset(other, e.Subject) }
		switch {
		case slices.ContainsFunc(subjects, isNarrower):
		case e.isPrivate() && !granted[e.Subject]:
			return nil
		case found == nil || !found.TokenRequired && e.isPrivate() && e.allows(account, subj):
			found = e
		}
	}
	return found
}

// covering returns the exports of one kind that cover a subject, in their order.
func (x ExportFinder) covering(from *Account, service bool, subj string) (list []*Export) {
	if x[from] == nil {
		x[from] = subject.NewIndex[int]()
		for i, e := range from.Exports {
			pattern := e.Subject
			if !subject.Valid(pattern) { // a token may have such a subject, and an index may not
				pattern = ">"
			}
			x[from].Insert(pattern, "", i)
		}
	}
	for _, i := range overlapping(x[from], subj) {
		if e := &from.Exports[i]; e.Service == service && subject.Subset(subj, e.Subject) {
			list = append(list, e)
		}
	}
	return list
}

// overlapping returns the positions whose subjects overlap a pattern, in ascending order.
func overlapping(index subject.Index[int], pattern string) (positions []int) {
	index.Overlapping(pattern, func(_, _ string, i int) bool {
		positions = append(positions, i)
		return true
	})
	slices.Sort(positions)
	return positions
}
