package peers

import (
	"maps"
	"slices"
	"time"

	"weir/internal/base"
)

// A server is far for a stream if a commit would take much longer with it as the leader than with
// another of the stream's servers. To know that, each server puts its distances to the others of
// its cluster into its status. All servers judge by these figures, so they agree, and do not pass a
// leadership back and forth. A figure changes only if the distance has changed noticeably.

const (
	// smallChange and a quarter of a distance are changes that a status leaves out.
	smallChange = 3 * time.Millisecond
	// distancesKept is how long a status keeps the distance of an offline server. Its neighbour
	// should continue to lead meanwhile, because the clients are probably still there.
	distancesKept = 24 * time.Hour
	// firstMeasures is how long after a link its distance may still show the load of a start.
	firstMeasures = time.Minute
)

// HasFar reports whether some servers of this cluster are much farther apart than others.
func (t *Table) HasFar() bool { return t.distances.hasFar.Load() }

// Compare tells the other nodes the distances that Measure has found. It reports whether work
// should be spread again because a line has become far, or a new link is being measured. That is
// never so while all servers are equally near. Nor is it when a far server becomes near: if load
// had made the server seem far, the work would move back and forth.
func (t *Table) Compare() (spread bool) {
	t.tellDistances()
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.distances.isNews {
		return false
	}
	t.distances.isNews = false
	all := t.clusterDistancesLocked()
	slices.Sort(all)
	farBefore := t.distances.far
	t.distances.far = 0
	for _, d := range all {
		if base.IsMuchFarther(d, all[0]) {
			t.distances.far++
		}
	}
	t.distances.hasFar.Store(t.distances.far > 0)
	isNewLink := t.cfg.Clock.Elapsed()-t.distances.linkedAt < firstMeasures
	return t.distances.far > farBefore || isNewLink && t.distances.far+farBefore > 0
}

func (t *Table) tellDistances() {
	own := t.Status(t.cfg.Self)
	next := maps.Clone(own.Distances)
	maps.DeleteFunc(next, func(node base.NodeID, _ time.Duration) bool { return t.Away(node) > distancesKept })
	for _, node := range t.Near() {
		told, isTold := next[node]
		if d, isKnown := (*t.distances.byNode.Load())[node]; isKnown && (!isTold || (d-told).Abs() > max(smallChange, told/4)) {
			base.Put(&next, node, d)
		}
		if isTold {
			t.Confirm(node, own.Version) // a node that has missed a change would disagree
		}
	}
	if !maps.Equal(next, own.Distances) {
		t.Change(func(own *Status) { own.Distances = next })
		t.mu.Lock()
		t.distances.isNews = true
		t.mu.Unlock()
	}
}

// clusterDistancesLocked returns the known distances between the servers of this cluster.
func (t *Table) clusterDistancesLocked() (all []time.Duration) {
	add := func(a base.NodeID) {
		for b := range t.toldByLocked(a) {
			d, _ := t.betweenLocked(a, b)
			all = append(all, d)
		}
	}
	add(t.cfg.Self)
	for node, p := range t.linked {
		if p.Cluster == "" {
			add(node)
		}
	}
	return all
}

// toldByLocked returns the distances in a node's status.
func (t *Table) toldByLocked(node base.NodeID) map[base.NodeID]time.Duration {
	if node == t.cfg.Self {
		return t.own.Distances
	}
	if s := t.statuses[node]; s != nil {
		return s.Distances
	}
	return nil
}

// betweenLocked returns the distance of two nodes: the shorter one, if both have told it.
func (t *Table) betweenLocked(a, b base.NodeID) (d time.Duration, isKnown bool) {
	there, isThere := t.toldByLocked(a)[b]
	back, isBack := t.toldByLocked(b)[a]
	if isThere && isBack {
		return min(there, back), true
	}
	return max(there, back), isThere || isBack
}

// FarAmong returns those of a stream's servers that are far. It returns none unless all distances
// are known and all linked servers have told theirs, so that none gives the work back.
func (t *Table) FarAmong(nodes []base.NodeID) (far []base.NodeID) {
	if len(nodes) < 3 {
		return nil
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	commits := make([]time.Duration, len(nodes))
	for i, a := range nodes {
		if _, isLinked := t.linked[a]; isLinked && t.toldByLocked(a) == nil {
			return nil
		}
		var others []time.Duration
		for _, b := range nodes {
			if d, isKnown := t.betweenLocked(a, b); isKnown {
				others = append(others, d)
			}
		}
		if len(others) < len(nodes)-1 {
			return nil
		}
		commits[i] = majorityDistance(others, len(nodes))
	}
	for i, node := range nodes {
		if base.IsMuchFarther(commits[i], slices.Min(commits)) {
			far = append(far, node)
		}
	}
	return far
}
