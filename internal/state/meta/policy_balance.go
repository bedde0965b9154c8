package meta

import (
	"cmp"
	"slices"
	"time"

	"weir/internal/base"
)

// Balancing moves one replica after the other from the heaviest server to the lightest that may
// take it. It comes to rest for three reasons:
//
//   - It begins at a difference of a tenth from the mean, and continues to a much smaller one.
//   - Each move brings its two servers clearly nearer, by the streams' current sizes and by their
//     peaks. The peaks of streams that grow and shrink are steady.
//   - A replica that was moved stays until the servers' weights change for another reason.

const (
	// Balancing begins when a server differs from the mean by 1/unevenPart of it, and from another
	// server by leastDifference. It ends when servers differ from each other by 1/evenPart.
	unevenPart, evenPart = 10, 20
	leastDifference      = 8 << 20
)

// balance is what the Policy remembers about the balance of one cluster.
type balance struct {
	// due is the elapsed time from which replicas move, or 0 while the cluster is even.
	due time.Duration
	// isMoving means that moves have begun, and that the cluster is not even yet.
	isMoving bool
	// arrived has the replicas that were moved, and weights the servers' peak weights afterwards.
	arrived map[seat]bool
	weights map[base.NodeID]int64
}

// scales compares the servers of one cluster during a round.
type scales struct {
	*round
	memory         *balance
	among          []*server
	mean, peakMean int64
}

func (r *round) rebalanceIn() (soonest time.Duration) {
	for _, b := range r.clusters {
		if in := b.due - r.Elapsed; in > 0 && (soonest == 0 || in < soonest) {
			soonest = in
		}
	}
	return soonest
}

// balance evens out a cluster that has been uneven for long enough.
func (r *round) balance(cluster string) {
	if r.clusters[cluster] == nil {
		base.Put(&r.clusters, cluster, new(balance))
	}
	b := r.clusters[cluster]
	v := &scales{round: r, memory: b, among: r.balanced(cluster)}
	if len(v.among) < 2 {
		b.due, b.isMoving = 0, false
		return
	}
	if slices.ContainsFunc(v.among, func(s *server) bool { return !r.Sizes.Has(s.Node) }) {
		return
	}
	for _, s := range v.among {
		v.mean += s.weight / int64(len(v.among))
		v.peakMean += s.peakWeight / int64(len(v.among))
	}
	hasChanged := func(s *server) bool {
		before, known := b.weights[s.Node]
		return !known || max(s.peakWeight-before, before-s.peakWeight) > v.peakMean/evenPart
	}
	if !b.isMoving && slices.ContainsFunc(v.among, hasChanged) {
		b.arrived, b.weights = nil, nil
	}
	if v.sweep(v.keepsToMean) || v.hasMoves() || v.sweep(func(*stream, *server, *server) bool { return true }) {
		return
	}
	b.due, b.isMoving = 0, false
}

// balanced returns the servers among which a cluster is balanced. It returns none while a server is
// offline or held, or more urgent moves run. A server that was replaced does not count.
func (r *round) balanced(cluster string) (list []*server) {
	for _, s := range r.servers {
		switch {
		case s.Cluster != cluster, s.node.Absent && r.State.loads[s.Node].HAStreams == 0:
		case !s.Online || s.held || s.isUrgent:
			return nil
		case !s.evacuated && !isExcluded(s.node):
			list = append(list, s)
		}
	}
	return list
}

// hasMoves reports whether moves are running. Their streams may offer better moves afterwards.
func (v *scales) hasMoves() bool {
	return slices.ContainsFunc(v.among, func(s *server) bool { return s.copies > 0 })
}

// sweep considers each replica once, always one of the server that is heaviest by then. It reports
// whether it has found a move that helps and that is wanted.
func (v *scales) sweep(wanted func(a *stream, from, to *server) bool) (found bool) {
	byWeight := func(a, b *server) int { return cmp.Compare(a.weight, b.weight) }
	sources, untried := slices.Clone(v.among), map[*server][]*stream{}
	for len(sources) > 0 {
		from := slices.MaxFunc(sources, byWeight)
		if !v.differ(from.weight, slices.MinFunc(v.among, byWeight).weight, v.mean) {
			break
		}
		if _, ok := untried[from]; !ok {
			untried[from] = v.inOrder(from.streams)
		}
		var to *server
		i := slices.IndexFunc(untried[from], func(a *stream) bool {
			to = v.helpfulTarget(a, from)
			return to != nil && wanted(a, from, to)
		})
		if i < 0 {
			sources = slices.DeleteFunc(sources, func(s *server) bool { return s == from })
			continue
		}
		found = true
		if !v.move(untried[from][i], from, to) {
			break
		}
		untried[from] = untried[from][i+1:]
	}
	return found
}

// inOrder sorts streams for a sweep. The large ones come first, while small ones can still make up
// for them. The others are shuffled, so that servers get equal numbers as well as equal bytes.
func (v *scales) inOrder(list []*stream) []*stream {
	v.Rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	small := v.mean / unevenPart
	slices.SortStableFunc(list, func(a, b *stream) int { return cmp.Compare(max(b.bytes, small), max(a.bytes, small)) })
	return list
}

// helpfulTarget returns the server to which a replica should move, or nil.
func (v *scales) helpfulTarget(a *stream, from *server) *server {
	if !a.mayMove() || v.memory.arrived[seat{a.Group, from.Node}] {
		return nil
	}
	helps := func(bytes, heavy, light, mean int64) bool {
		return v.differ(heavy, light, mean) && bytes+replicaWeight <= (heavy-light)/4*3
	}
	to := v.target(a, from, ClusterUneven)
	if to != nil && helps(a.bytes, from.weight, to.weight, v.mean) && helps(a.peak, from.peakWeight, to.peakWeight, v.peakMean) && v.canSpare(a, from) {
		return to
	}
	return nil
}

// differ reports whether two weights are a reason to move.
func (v *scales) differ(heavy, light, mean int64) bool {
	if v.memory.isMoving {
		return heavy-light > mean/evenPart
	}
	tolerance := mean / unevenPart
	return heavy-light > max(tolerance, leastDifference) && (heavy > mean+tolerance || light < mean-tolerance)
}

// keepsToMean reports whether a move takes neither server much beyond the mean. Such moves come
// first, because no later move has to make up for them.
func (v *scales) keepsToMean(a *stream, from, to *server) bool {
	return a.bytes+replicaWeight <= min(from.weight-v.mean, v.mean-to.weight)+v.mean/evenPart
}

// move begins a move, and reports false if it has to wait.
func (v *scales) move(a *stream, from, to *server) bool {
	b := v.memory
	if b.due == 0 {
		b.due = v.Elapsed + v.RebalanceAfter
	}
	if v.Elapsed < b.due || to.isBusyFor(a) {
		return false
	}
	v.begin(a, from, to, ClusterUneven)
	b.isMoving = true
	base.Put(&b.arrived, seat{a.Group, to.Node}, true)
	for _, s := range v.among {
		base.Put(&b.weights, s.Node, s.peakWeight)
	}
	return true
}
