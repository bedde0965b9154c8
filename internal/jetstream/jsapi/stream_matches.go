package jsapi

import (
	"slices"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/store/msgstore"
)

// mostMatchSubjects bounds the filters of one selection.
const mostMatchSubjects = 1024

func isSelection(s *api.MessageSelection) bool {
	hasBadSubject := slices.ContainsFunc(s.Subjects, func(filter string) bool { return !subject.Valid(filter) })
	hasRange := s.From > 0 || s.Before > 0 || s.OlderThan > 0
	isMixed := hasRange && s.BeyondPerSubject > 0
	return !hasBadSubject && !isMixed && s.OlderThan >= 0 && len(s.Subjects) <= mostMatchSubjects
}

// countMatches counts the messages of a selection, so that a user can see what a purge, a reset or
// a lower limit would take. It is no snapshot. It counts the later messages first, so those that
// arrive meanwhile can only raise the result.
func countMatches(store msgstore.Reader, s *api.MessageSelection, now time.Time) (n uint64, err error) {
	filter := subject.NewFilter(s.Subjects...)
	if len(s.Subjects) == 0 {
		filter = subject.NewFilter(">")
	}
	if s.BeyondPerSubject > 0 {
		err = store.Subjects(filter, func(_ string, count uint64) bool {
			n += count - min(count, s.BeyondPerSubject)
			return true
		})
		return n, err
	}
	before := s.Before
	if s.OlderThan > 0 {
		young, err := store.SeqAtTime(now.Add(-s.OlderThan).UnixNano())
		if err != nil {
			return 0, err
		}
		if before == 0 || young < before {
			before = young
		}
	}
	var later uint64
	if before > 0 {
		later, err = store.NumPending(before, filter)
	}
	if err == nil {
		n, err = store.NumPending(s.From, filter)
	}
	return n - min(n, later), err
}
