package msgstore

import (
	"errors"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"weir/internal/protocol/subject"
)

// matchesAll reports whether the filter matches every message of the store. Most consumers have a
// filter that names all subjects of their stream, for example the watchers of a key-value bucket.
// Without this check they would search and count subject by subject.
func (v view) matchesAll(f subject.Filter) bool {
	common := v.s.common.Load()
	return f.All() || common != nil && f.AllUnder(*common)
}

// updatePrefix shortens the common prefix so that subj shares it. The caller holds mu.
func (s *Store) updatePrefix(subj string) {
	common := s.common.Load()
	if common != nil && strings.HasPrefix(subj, *common) {
		return
	}
	if common != nil {
		subj = subj[:sharedLength(subj, *common)]
	}
	s.common.Store(&subj)
}

// sharedLength returns the length of the common prefix of two subjects.
func sharedLength(a, b string) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// loadPrefix computes the common prefix when a store is opened. For the index, the alphabetically
// first and last subjects are enough. It also reports whether the index has any.
func (s *Store) loadPrefix(area *openArea) (hasTotals bool, err error) {
	for subj := range area.subjects {
		s.updatePrefix(subj)
	}
	prefix := appendPrefix(nil, s.number, kindTotal)
	it, err := newIter(s.db.p, &pebble.IterOptions{LowerBound: prefix, UpperBound: upperBound(prefix)})
	if err != nil {
		return false, indexError("read subjects", err)
	}
	for _, find := range []func() bool{it.First, it.Last} {
		if find() {
			hasTotals = true
			s.updatePrefix(string(it.Key()[len(prefix):]))
		}
	}
	if err := errors.Join(it.Error(), it.Close()); err != nil {
		return false, indexError("read subjects", err)
	}
	return hasTotals, nil
}
