package stream

import (
	"reflect"
	"slices"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
)

// A message is accepted on a subject first, and transformed when its entry is applied. An update in
// between may replace both the subject and its transform. With Stream.SafeChanges such a message is
// refused, because it would be stored under a subject that no consumer expects.

// noteGivenUp keeps Stream.givenUp after an update from old.
func (s *Stream) noteGivenUp(old *api.StreamConfig) {
	if !s.SafeChanges || reflect.DeepEqual(old.SubjectTransform, s.cfg.SubjectTransform) {
		return
	}
	kept := slices.Sorted(slices.Values(s.cfg.Subjects))
	s.givenUp = slices.DeleteFunc(slices.Clone(old.Subjects), func(pattern string) bool {
		_, isKept := slices.BinarySearch(kept, pattern)
		return isKept
	})
}

// checkTaken refuses a message whose subject the stream has given up together with a transform.
func (s *Stream) checkTaken(published string) *apierr.Error {
	matches := func(pattern string) bool { return subject.Match(published, pattern) }
	if !slices.ContainsFunc(s.givenUp, matches) || slices.ContainsFunc(s.cfg.Subjects, matches) {
		return nil
	}
	e := *apierr.JSStreamNotMatchErr
	e.Description = "the stream no longer takes this subject"
	return &e
}
