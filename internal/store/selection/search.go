package selection

import (
	"errors"
	"math"
	"slices"
)

// Found is the result of a search from some sequence on. If Seqs has only some of the matches, the
// result must be exact as of Set.Begin. Otherwise it may lack messages that were removed since.
type Found struct {
	Seqs  []uint64 // the first matching sequences, ascending
	Total uint64   // all matching messages, including those in Seqs
	Cost  uint64   // the work of the search, in the store's unit
}

// First appends the first sequences to dst, as far as it has room.
func (f Found) First(dst []uint64) []uint64 {
	return append(dst, f.Seqs[:min(len(f.Seqs), cap(dst)-len(dst))]...)
}

// Search gathers the result of a search that meets the matching messages subject by subject.
type Search struct {
	found     Found
	length    int    // how many sequences are wanted
	upTo      uint64 // no higher sequence is among the first length
	costLimit uint64
}

// NewSearch returns a search for the first length sequences that may cost costLimit.
func NewSearch(length int, costLimit uint64) *Search {
	return &Search{length: length, upTo: math.MaxUint64, costLimit: costLimit}
}

// ErrTooCostly ends a search that has reached its cost limit.
var ErrTooCostly = errors.New("search has reached its cost limit")

// Spend adds to the cost, and returns ErrTooCostly once that is above the limit. s may be nil.
func (s *Search) Spend(cost uint64) error {
	if s == nil {
		return nil
	}
	s.found.Cost += cost
	if s.found.Cost > s.costLimit {
		return ErrTooCostly
	}
	return nil
}

// Count adds n matching messages to the total.
func (s *Search) Count(n uint64) { s.found.Total += n }

// Wants reports whether a sequence may be among the first.
func (s *Search) Wants(seq uint64) bool { return seq <= s.upTo }

// Offer takes a matching sequence. It returns false if no higher sequence is wanted.
func (s *Search) Offer(seq uint64) bool {
	if s.Wants(seq) {
		s.found.Seqs = append(s.found.Seqs, seq)
		if len(s.found.Seqs) == 2*s.length {
			s.cut()
		}
	}
	return s.Wants(seq)
}

// cut sorts the sequences, and drops all but the first length.
func (s *Search) cut() {
	seqs := s.found.Seqs
	slices.Sort(seqs)
	if len(seqs) >= s.length {
		s.found.Seqs, s.upTo = seqs[:s.length], seqs[s.length-1]
	}
}

// Found returns the result so far.
func (s *Search) Found() Found {
	s.cut()
	return s.found
}
