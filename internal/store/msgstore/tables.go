package msgstore

import (
	"slices"
	"sync"
	"sync/atomic"
)

// tableBudget bounds the memory that the tables of all stores take. The table of a segment with
// uncommitted changes is never dropped.
type tableBudget struct {
	max  int64
	used atomic.Int64

	mu     sync.Mutex
	loaded []loadedTable // oldest first
	// These count the calls of noteOutdated since its last pass, and their bytes.
	outdated      int
	outdatedBytes int64
}

type loadedTable struct {
	s     *Store
	g     *segment
	bytes int64
}

func (t loadedTable) isOutdated() bool { return t.s.closed.Load() || t.g.dropped.Load() }

func (b *tableBudget) add(s *Store, g *segment, t *table) {
	if s.staged {
		return // a staged store drops its tables itself
	}
	n := t.bytes()
	b.mu.Lock()
	b.loaded = append(b.loaded, loadedTable{s, g, n})
	b.mu.Unlock()
	b.used.Add(n)
}

// drop marks a segment that has left its store.
func (b *tableBudget) drop(g *segment) {
	g.dropped.Store(true)
	b.noteOutdated(tableBytes(g))
}

// tableBytes returns the size of those tables of the segments that are in memory.
func tableBytes(segments ...*segment) (bytes int64) {
	for _, g := range segments {
		if t := g.tab.Load(); t != nil {
			bytes += t.bytes()
		}
	}
	return bytes
}

// outdatedParts bounds the outdated tables to one such part of the budget.
const outdatedParts = 16

// noteOutdated is called when a store was closed or a segment dropped, with the bytes of its
// tables. Those would stay in memory until the budget is used up, and so would the whole
// store. Finding them takes a pass over all tables, so that waits until they are many or large.
func (b *tableBudget) noteOutdated(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.outdated++
	b.outdatedBytes += bytes
	areFew := 4*b.outdated < len(b.loaded)
	areSmall := b.outdatedBytes < b.max/outdatedParts
	if areFew && areSmall {
		return
	}
	b.outdated = 0
	b.outdatedBytes = 0
	b.loaded = slices.DeleteFunc(b.loaded, func(t loadedTable) bool {
		isOutdated := t.isOutdated()
		if isOutdated {
			b.used.Add(-t.bytes)
		}
		return isOutdated
	})
}

// hasRoom reports whether another table can be loaded without dropping one.
func (b *tableBudget) hasRoom() bool { return b.used.Load() < b.max-b.max/8 }

// trim drops the oldest tables until the budget is met. It skips stores that are locked. The caller
// must not hold any store's mu.
func (b *tableBudget) trim() {
	for tries := 0; b.used.Load() > b.max && tries < 8; tries++ {
		b.mu.Lock()
		if len(b.loaded) == 0 {
			b.mu.Unlock()
			return
		}
		oldest := b.loaded[0]
		b.loaded[0] = loadedTable{} // or the array would keep the segment in memory
		b.loaded = b.loaded[1:]
		b.mu.Unlock()
		if !oldest.isOutdated() && !oldest.s.dropTable(oldest.g) {
			b.mu.Lock()
			b.loaded = append(b.loaded, oldest)
			b.mu.Unlock()
			continue
		}
		b.used.Add(-oldest.bytes)
	}
}

// dropTable forgets the table of a segment; false if it is needed, or the store is in use.
func (s *Store) dropTable(g *segment) bool {
	if !s.mu.TryLock() {
		return false
	}
	defer s.mu.Unlock()
	if g.dirty {
		return false
	}
	if len(g.deferred.marks) > 0 && s.writeDeferredLocked() != nil { // the next batch reports that
		return false
	}
	g.tab.Store(nil)
	return true
}
