package subject

import (
	"slices"
	"sync"
	"sync/atomic"

	"weir/internal/base"
)

// Index finds the subscriptions for a published subject. It is safe for concurrent use.
//
// It is an interface because Go compiles the methods of a generic type again in every package that
// can reach one through the fields of other types.
type Index[T comparable] interface {
	// Insert adds v under pattern, which must be Valid; queue is the queue group's name, or empty.
	// Inserting the same entry again changes nothing.
	Insert(pattern, queue string, v T)
	// Remove removes an entry that Insert added, and reports whether the entry was there.
	Remove(pattern, queue string, v T) bool
	// Match returns the subscriptions that match a published subject. The result is never nil.
	Match(literal string) *Result[T]
	// MatchBytes is Match for a subject that is still in a read buffer. It does not
	// allocate when the result is cached, nor when a single pattern matches.
	MatchBytes(literal []byte) *Result[T]
	// HasInterest reports whether anything matches a published subject. It leaves the
	// cache as it is, so it suits subjects that are seen once.
	HasInterest(literal string) bool
	// Overlapping visits every subscription that some literal could match together
	// with pattern, until visit returns false. visit must not use the index.
	Overlapping(pattern string, visit func(pattern, queue string, v T) bool)
	// All visits every subscription in no particular order until visit returns
	// false. visit must not use the index.
	All(visit func(pattern, queue string, v T) bool)
	// Len is the number of subscriptions.
	Len() int
	// Tidy releases removed subscriptions. Until then the cache may keep them, and all memory that
	// they refer to, alive.
	Tidy()
}

// NewIndex returns an empty index.
func NewIndex[T comparable]() Index[T] { return newIndex[T]() }

// index keeps subscriptions in a trie of tokens under a read-write lock. In front of
// it stands a bounded cache of immutable results that is read without a lock.
// A cached result is valid as long as
//
//   - it is still in its slot: a change of a literal subscription empties
//     that of its subject, and
//   - its stamp is current: a change of a wildcard subscription advances the
//     stamp of the subjects that begin with the same token (of all subjects if
//     it begins with a wildcard).
//
// A result is cached when its subject is asked for a second time: in a stream with
// a subject for each message, most are seen once. Slots are filled while holding the
// read lock and invalidated while holding the write lock, so a result computed
// before a change never enters the cache after it.
type index[T comparable] struct {
	mu    sync.RWMutex
	root  level[T]
	count int
	cache resultCache
	size  atomic.Int64 // count, readable without the lock
	none  Result[T]    // the empty result
}

func newIndex[T comparable]() *index[T] {
	x := new(index[T])
	x.cache.find = x.matchSlow
	return x
}

// Result holds the subscriptions that match one subject. It is shared and must not be changed.
type Result[T comparable] struct {
	Plain  []T
	Queues []QueueGroup[T]
}

// QueueGroup is the members of one queue group that match one subject. Members
// of one name that subscribed with different patterns are in one group.
type QueueGroup[T comparable] struct {
	Name    string
	Members []T
}

// Add adds members of a queue group to r, or plain subscriptions if queue is empty.
func Add[T comparable](r *Result[T], queue string, members ...T) {
	if queue == "" {
		r.Plain = append(r.Plain, members...)
		return
	}
	at := slices.IndexFunc(r.Queues, func(g QueueGroup[T]) bool { return g.Name == queue })
	if at < 0 {
		at = len(r.Queues)
		r.Queues = append(r.Queues, QueueGroup[T]{Name: queue})
	}
	r.Queues[at].Members = append(r.Queues[at].Members, members...)
}

func (x *index[T]) Insert(pattern, queue string, v T) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.root.insert(pattern, queue, v) {
		x.count++
		x.size.Store(int64(x.count))
		x.cache.invalidate(pattern)
	}
}

func (x *index[T]) Remove(pattern, queue string, v T) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.root.remove(pattern, queue, v) {
		return false
	}
	x.count--
	x.size.Store(int64(x.count))
	x.cache.invalidate(pattern)
	return true
}

func (x *index[T]) Tidy() { x.cache.tidy() }

func (x *index[T]) Match(literal string) *Result[T] {
	return x.cache.match(literal).(*Result[T])
}

func (x *index[T]) MatchBytes(literal []byte) *Result[T] {
	return x.cache.match(base.View(literal)).(*Result[T])
}

// matchSlow matches a subject that is not in the cache. It does not keep a reference to literal.
func (x *index[T]) matchSlow(literal string, hash uint64) any {
	x.mu.RLock()
	r := x.matchLocked(literal)
	crowded := x.cache.put(literal, hash, r)
	x.mu.RUnlock()
	if crowded {
		x.mu.Lock()
		x.cache.grow()
		x.mu.Unlock()
	}
	return r
}

func (x *index[T]) matchLocked(literal string) *Result[T] {
	if x.count == 0 || hasEmptyToken(literal) {
		return &x.none
	}
	var only *node[T]
	several := !x.root.match(literal, func(n *node[T]) bool {
		if only != nil {
			return false
		}
		only = n
		return true
	})
	switch {
	case only == nil:
		return &x.none
	case !several:
		return only.result()
	}
	r := new(Result[T])
	x.root.match(literal, func(n *node[T]) bool {
		n.collect(r)
		return true
	})
	return r
}

func (x *index[T]) HasInterest(literal string) bool {
	if x.size.Load() == 0 {
		return false
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.root.matches(literal)
}

func (x *index[T]) Overlapping(pattern string, visit func(pattern, queue string, v T) bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	x.root.overlapping(pattern, func(n *node[T]) bool { return n.visit(visit) })
}

func (x *index[T]) All(visit func(pattern, queue string, v T) bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	x.root.all(func(n *node[T]) bool { return n.visit(visit) })
}

func (x *index[T]) Len() int { return int(x.size.Load()) }
