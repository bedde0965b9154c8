package msgstore

import (
	"slices"
	"strings"
	"sync"

	"weir/internal/protocol/subject"
	"weir/internal/store/selection"
)

// areaCopy is the part of an open area that a filter matches, as of one Commit. An area may be too
// large to be copied while publishes wait. So a reader copies it in pieces, and each Commit in
// between first copies the entries that it is about to change (openArea.preserve).
//
// An entry that no Commit has changed says the same whenever it is copied. If it is evicted
// meanwhile, the reader's snapshot of Pebble says the same, too.
type areaCopy struct {
	from   *openArea
	to     *openArea // changed only with the store's lock: by its reader, or by a Commit
	names  areaNames
	filter subject.Filter
	prefix string // of all subjects that the filter matches
	last   uint64 // the last sequence of that Commit
}

// The costs of a copy, in the unit of a search.
const (
	namesPerCost = 8 // subjects that are compared with a prefix
	copyCost     = 1 // a subject with that prefix
)

// copyPiece is how many entries and sequences are copied with the lock held.
const copyPiece = 2048

// beginCopy needs the store's lock for reading. The caller must call finish.
func (a *openArea) beginCopy(f subject.Filter, last uint64) *areaCopy {
	c := &areaCopy{from: a, to: newOpenArea(a.base), names: a.names(), filter: f, prefix: sharedPrefix(f), last: last}
	c.to.sealed = a.sealed
	a.copiesMu.Lock()
	defer a.copiesMu.Unlock()
	a.copies = append(a.copies, c)
	return c
}

// preserve must be called before a Commit changes an entry.
func (a *openArea) preserve(e *entry) {
	for _, c := range a.copies {
		if strings.HasPrefix(e.subject, c.prefix) && c.filter.Match(e.subject) {
			c.take(e)
		}
	}
}

// take copies an entry unless the copy has its subject.
func (c *areaCopy) take(e *entry) {
	if c.to.subjects[e.subject] == nil {
		c.to.subjects[e.subject] = newEntry(e.subject, e.posted, upTo(e.listed, c.last))
	}
}

// finish returns the copy. It takes lock, the store's lock for reading, for a piece at a time.
// search bears the cost, and may be nil.
func (c *areaCopy) finish(lock sync.Locker, search *selection.Search) (*openArea, error) {
	defer c.end(lock)
	if err := search.Spend(uint64(len(c.names.rest) / namesPerCost)); err != nil {
		return nil, err
	}
	names := c.names.withPrefix(c.prefix, "")
	if err := search.Spend(uint64(copyCost * len(names))); err != nil {
		return nil, err
	}
	var matching []string
	for _, name := range names {
		if c.filter.Match(name) {
			matching = append(matching, name)
		}
	}
	for rest := matching; len(rest) > 0; {
		lock.Lock()
		rest = c.takePiece(rest)
		lock.Unlock()
	}
	c.to.sorted.Store(&sortedNames{names: matching})
	return c.to, nil
}

// takePiece copies the entries of the first names, and returns the other names.
func (c *areaCopy) takePiece(names []string) []string {
	for work := 0; work < copyPiece && len(names) > 0; names = names[1:] {
		work++
		if e := c.from.subjects[names[0]]; e != nil {
			c.take(e)
			work += len(e.listed) / 16
		}
	}
	return names
}

func (c *areaCopy) end(lock sync.Locker) {
	lock.Lock()
	defer lock.Unlock()
	a := c.from
	a.copiesMu.Lock()
	defer a.copiesMu.Unlock()
	a.copies = slices.DeleteFunc(a.copies, func(other *areaCopy) bool { return other == c })
}

// sharedPrefix returns bytes with which all subjects that a filter matches begin.
func sharedPrefix(f subject.Filter) string {
	if f.All() {
		return ""
	}
	prefix := literalPrefix(f.Subjects()[0])
	for _, pattern := range f.Subjects()[1:] {
		for other := literalPrefix(pattern); !strings.HasPrefix(other, prefix); {
			prefix = prefix[:len(prefix)-1]
		}
	}
	return prefix
}
