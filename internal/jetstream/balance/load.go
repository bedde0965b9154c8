package balance

import (
	"maps"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// IsMovable reports whether the balancer counts and moves a consumer. A consumer that is not
// durable has a single client and begins on that client's server, so the balancer leaves it there.
func IsMovable(c *consumer.Consumer) bool { return c.Config.Durable != "" }

// Load counts how many consumers each replica runs.
type Load struct {
	mu    sync.Mutex
	at    map[uint64]place // by consumer ID
	count map[place]int
	// bound has the movable consumers of each replica that the balancer counts but leaves there,
	// each with the elapsed time before which Bind does not release it.
	bound map[base.ReplicaID]map[uint64]time.Duration
}

// place is the runner of a consumer, and whether the balancer may change it.
type place struct {
	runner  base.ReplicaID
	movable bool
}

// Count resets the counts to the consumers of m.
func (l *Load) Count(m *groupstate.Machine) {
	l.mu.Lock()
	l.at, l.count, l.bound = make(map[uint64]place), make(map[place]int), nil
	l.mu.Unlock()
	for c := range m.Consumers() {
		l.Note(c, false)
	}
}

// Note updates the counts after a change of a consumer.
func (l *Load) Note(c *consumer.Consumer, deleted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if before, ok := l.at[c.ID]; ok {
		l.count[before]--
		if deleted || before.runner != c.Runner {
			delete(l.bound[before.runner], c.ID)
		}
	}
	if deleted {
		delete(l.at, c.ID)
		return
	}
	now := place{c.Runner, IsMovable(c)}
	l.at[c.ID] = now
	l.count[now]++
}

// Bind sets the consumers that the balancer leaves on a replica.
func (l *Load) Bind(r base.ReplicaID, consumers []uint64, now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.bound[r], func(_ uint64, until time.Duration) bool { return now >= until })
	for _, id := range consumers {
		l.bindLocked(id, r, now)
	}
}

// Followed binds consumers that have just moved to their workers, until their new runners know
// where these are.
func (l *Load) Followed(list groupstate.Runners, now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range list {
		l.bindLocked(a.Consumer, a.Runner, now+2*longPeriod)
	}
}

func (l *Load) bindLocked(id uint64, r base.ReplicaID, until time.Duration) {
	if l.at[id] != (place{r, true}) {
		return
	}
	if l.bound[r] == nil {
		base.Put(&l.bound, r, map[uint64]time.Duration{})
	}
	l.bound[r][id] = until
}

// IsBound reports whether the balancer leaves a movable consumer where it is.
func (l *Load) IsBound(c *consumer.Consumer) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, is := l.bound[c.Runner][c.ID]
	return is
}

// Bound is how many movable consumers the balancer leaves on a replica.
func (l *Load) Bound(r base.ReplicaID) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.bound[r])
}

// Of is how many consumers a replica runs.
func (l *Load) Of(r base.ReplicaID) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count[place{r, true}] + l.count[place{r, false}]
}

// Movable is how many consumers of a replica the balancer may move.
func (l *Load) Movable(r base.ReplicaID) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count[place{r, true}]
}

// AddMovable adds the movable consumers of each replica to the sum of its node.
func (l *Load) AddMovable(sum map[base.NodeID]int, node func(base.ReplicaID) base.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for p, n := range l.count {
		if p.movable {
			sum[node(p.runner)] += n
		}
	}
}
