package msgstore

import (
	"slices"
	"sync"

	"weir/internal/base"
	"weir/internal/protocol/subject"
)

// areaScan shows a reader the entries that a filter matches as of one Commit, for as long as its
// scan takes. An area is too large to be copied while publishes wait. So the reader copies an entry
// when it gets there, and each Commit in between first saves the entries that it is about to change
// (openArea.preserve).
//
// An entry that no Commit has changed says the same whenever it is copied. If it is evicted
// meanwhile, the reader's snapshot of Pebble says the same, too. That snapshot also has all
// subjects whose entries are younger than the scan.
type areaScan struct {
	area   *openArea
	lock   sync.Locker // the store's lock for reading
	names  areaNames
	filter subject.Filter
	born   uint64            // of the youngest entry that the scan sees
	last   uint64            // the last sequence of its Commit
	saved  map[string]*entry // guarded by the store's lock
	copied entry
}

// beginScan needs lock held. The caller must call end, without it.
func (a *openArea) beginScan(lock sync.Locker, f subject.Filter, last uint64) *areaScan {
	c := &areaScan{area: a, lock: lock, names: a.names(), filter: f, born: a.born, last: last}
	a.scansMu.Lock()
	defer a.scansMu.Unlock()
	a.scans = append(a.scans, c)
	return c
}

func (c *areaScan) end() {
	c.lock.Lock()
	defer c.lock.Unlock()
	a := c.area
	a.scansMu.Lock()
	defer a.scansMu.Unlock()
	a.scans = slices.DeleteFunc(a.scans, func(other *areaScan) bool { return other == c })
}

// preserve must be called before a Commit changes an entry.
func (a *openArea) preserve(e *entry) {
	for _, c := range a.scans {
		isSeen := e.born <= c.born && c.filter.Match(e.subject)
		if isSeen && c.saved[e.subject] == nil {
			base.Put(&c.saved, e.subject, newEntry(e.subject, e.posted(), upTo(e.listed, c.last)))
		}
	}
}

// entry returns the messages of a subject, or nil if Pebble has them all. The result is valid until
// the next call.
func (c *areaScan) entry(subj string) *entry {
	c.lock.Lock()
	defer c.lock.Unlock()
	if e := c.saved[subj]; e != nil {
		return e
	}
	e := c.area.subjects[subj]
	if e == nil || e.born > c.born {
		return nil
	}
	c.copied.setPosted(e.posted())
	c.copied.listed = append(c.copied.listed[:0], upTo(e.listed, c.last)...)
	return &c.copied
}
