package consumer

import (
	"slices"

	"weir/internal/protocol/subject"
)

// FormerFilter is a filter that a consumer had until its stream was at the sequence UpTo.
type FormerFilter struct {
	UpTo     uint64   `json:"up_to"`
	Subjects []string `json:"subjects"`
}

// maxFormerFilters bounds Consumer.Former.
const maxFormerFilters = 8

// NoteFormerFilter records the filter that was replaced at Refiltered. first is the stream's first
// sequence.
func (c *Consumer) NoteFormerFilter(f subject.Filter, first uint64) {
	if !f.All() {
		c.Former = append(c.Former, FormerFilter{c.Refiltered, f.Subjects()})
	}
	c.Former = slices.DeleteFunc(c.Former, func(x FormerFilter) bool { return x.UpTo < first })
	c.Former = c.Former[max(len(c.Former)-maxFormerFilters, 0):]
}

// MayHaveSkipped reports whether the consumer has had a filter that does not match a message since
// that message was stored.
func (c *Consumer) MayHaveSkipped(literal string, seq uint64) bool {
	return slices.ContainsFunc(c.Former, func(f FormerFilter) bool {
		return seq <= f.UpTo && !slices.ContainsFunc(f.Subjects, func(pattern string) bool { return subject.Match(literal, pattern) })
	})
}
