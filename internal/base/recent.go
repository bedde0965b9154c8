package base

import (
	"maps"
	"slices"
	"time"
)

// Recent is a map whose entries expire between Keep and twice Keep after they were last set. It has
// two generations. The younger replaces the older after Keep, or when it has Max entries. In the
// zero value, entries expire at once.
type Recent[K comparable, V any] struct {
	Keep time.Duration
	Max  int // maximum entries per generation

	young, old map[K]V
	turned     time.Time
}

// Set adds or replaces an entry.
func (r *Recent[K, V]) Set(key K, value V, now time.Time) {
	r.age(now)
	if r.young == nil || len(r.young) >= r.Max {
		r.old, r.young, r.turned = r.young, make(map[K]V), now
	}
	r.young[key] = value
}

// Get returns the entry of a key.
func (r *Recent[K, V]) Get(key K, now time.Time) (V, bool) {
	r.age(now)
	value, ok := r.young[key]
	if !ok {
		value, ok = r.old[key]
	}
	return value, ok
}

// Keys returns the keys of both generations, so that some may be expired or come twice.
func (r *Recent[K, V]) Keys() []K {
	return slices.AppendSeq(slices.Collect(maps.Keys(r.old)), maps.Keys(r.young))
}

// Delete forgets an entry.
func (r *Recent[K, V]) Delete(key K) {
	delete(r.young, key)
	delete(r.old, key)
}

// Empty reports whether there is no entry.
func (r *Recent[K, V]) Empty(now time.Time) bool {
	r.age(now)
	return len(r.young)+len(r.old) == 0
}

func (r *Recent[K, V]) age(now time.Time) {
	switch age := now.Sub(r.turned); {
	case age >= 2*r.Keep:
		r.young, r.old = nil, nil
	case age >= r.Keep:
		r.old, r.young, r.turned = r.young, nil, now
	}
}
