package balance

import (
	"cmp"
	"slices"

	"weir/internal/base"
	"weir/internal/state/groupstate"
)

// survey describes how consumers and leaderships are spread over the nodes with which this node
// shares streams. There may be very many streams, so each is checked once, and the status of its
// replicas is read only if a move is worthwhile. The survey counts its own moves. Moves that other
// nodes make at the same time show only in the next survey, so each node removes no more than its
// share of a difference.
type survey struct {
	self        base.NodeID
	withLeaders bool // see Balancer.withLeaders

	led []Stream // streams that this node leads and has not checked yet
	// runs counts the consumers of all streams by the node that runs them. singles is how many
	// consumers may be moved only to even out these sums, although their own streams are balanced
	// already.
	runs    map[base.NodeID]int
	singles int
	// leads is how many streams each other node leads, and excess how many more this node leads.
	// Unless hasTotals is true, a stream counts only if both nodes have a replica of it. Either way
	// both nodes agree on which leads more, and do not transfer leaderships back and forth.
	leads, excess map[base.NodeID]int
	yields        map[base.NodeID]int // how many leaderships each node may get
	hasTotals     bool
	// isUneven means that the totals of some nodes differ enough for a move.
	isUneven bool
	// waits means that more may have to move later, when a replica has caught up or a change of
	// members has ended.
	waits bool
}

// shift lists the moves for one stream.
type shift struct {
	s       Stream
	runners groupstate.Runners
	heir    base.ReplicaID // the next leader; 0 if the leader stays
}

func (b *Balancer) survey() *survey {
	sums := func() map[base.NodeID]int { return make(map[base.NodeID]int) }
	v := &survey{runs: sums(), leads: sums(), excess: sums(), yields: sums()}
	shared := 0
	var elsewhere []Stream
	for _, s := range b.cfg.Streams() {
		if s.IsAlone() { // other nodes do not count it
			continue
		}
		shared++
		voters := s.Voters()
		for _, r := range voters {
			v.runs[r.Node] += 0 // list the node even if it runs no consumer
		}
		s.AddRuns(v.runs)
		if leader := s.LeaderNode(); leader != b.cfg.Node {
			v.leads[leader]++
			continue
		}
		for _, r := range voters {
			v.excess[r.Node]++
		}
		switch {
		case !s.Leads():
		case !s.IsSettled():
			v.waits = true
		case s.Runs(s.Replica()) > 0:
			v.led = append(v.led, s)
		default:
			elsewhere = append(elsewhere, s)
		}
	}
	if shared > 0 {
		v.singles = (missing(v.runs)*(len(v.led)+len(elsewhere)) + shared - 1) / shared
	}
	v.led = append(v.led, elsewhere...) // last, because consumers that run here move without a call to another node
	v.self, v.withLeaders = b.cfg.Node, b.withLeaders()
	if shared > 0 && v.withLeaders {
		v.compareLeaders(b.cfg.Leaderships())
	}
	return v
}

// compareLeaders decides how many leaderships each node may get. So far, excess has the number of
// streams that this node leads and shares with each node. totals may be nil.
func (v *survey) compareLeaders(totals map[base.NodeID]int) {
	own := v.excess[v.self]
	most, least := own, own
	for node, total := range totals {
		if _, shares := v.runs[node]; shares {
			v.leads[node], v.excess[node] = total, own
			most, least = max(most, total), min(least, total)
		}
	}
	v.hasTotals, v.isUneven = totals != nil, isWorth(most, least)
	for node := range v.excess {
		v.excess[node] -= v.leads[node]
		v.yields[node] = max(1, v.excess[node]/len(v.excess))
	}
}

// missing returns how many consumers must move until all nodes have the same number.
func missing(by map[base.NodeID]int) (n int) {
	sum := 0
	for _, has := range by {
		sum += has
	}
	for _, has := range by {
		n += max(0, sum/len(by)-has)
	}
	return n
}

// next returns the moves of the next step, and their number.
func (v *survey) next() (step []shift, size int) {
	for len(v.led) > 0 && size < stepSize {
		s := v.led[0]
		v.led = v.led[1:]
		if !s.Leads() {
			continue
		}
		far := s.Far()
		m := shift{s: s, runners: v.moveRunners(s, far)}
		// A stream that may have more consumers to move keeps its leader until they have moved.
		if len(m.runners) <= 1 {
			m.heir = v.moveLeader(s, far)
		}
		if len(m.runners) > 0 || m.heir != 0 {
			step = append(step, m)
			size += max(1, len(m.runners))
		}
	}
	return step, size
}

// candidates returns the fit replicas of a stream that are not far, and records whether others have
// yet to catch up.
func (v *survey) candidates(s Stream, far []base.NodeID) []base.Replica {
	fit, waits := s.Candidates()
	v.waits = v.waits || waits
	return withoutFar(fit, far)
}

// moveRunners chooses consumers of a stream to move from the replica that runs the most to the
// replica that runs the fewest. The sums over all streams break ties.
func (v *survey) moveRunners(s Stream, far []base.NodeID) groupstate.Runners {
	if list := v.runnersFromFar(s, far); len(list) > 0 {
		return list
	}
	if _, _, n := v.unevenRunners(s, withoutFar(s.Voters(), far)); n == 0 {
		return nil
	}
	most, least, n := v.unevenRunners(s, v.candidates(s, far))
	list := s.Choose(most.ID, least.ID, n)
	if len(list) == 0 {
		return nil
	}
	if s.Runs(most.ID)-s.Runs(least.ID) == 1 {
		v.singles--
	}
	v.runs[most.Node] -= len(list)
	v.runs[least.Node] += len(list)
	return list
}

// Up to runnersTogether consumers of a stream move at once, or 1/runnersPart of the busiest
// replica's consumers if that is more.
const (
	runnersTogether = 64
	runnersPart     = 64
)

// byRuns orders the replicas of a stream by its consumers that they run, and then by all consumers
// of their nodes.
func (v *survey) byRuns(s Stream) func(a, b base.Replica) int {
	return func(a, b base.Replica) int { return cmp.Or(s.Runs(a.ID)-s.Runs(b.ID), v.runs[a.Node]-v.runs[b.Node]) }
}

// unevenRunners returns the replicas that run most and fewest consumers of a stream, and how many
// are worth moving from one to the other. A replica whose consumers are all bound gives none.
func (v *survey) unevenRunners(s Stream, among []base.Replica) (most, least base.Replica, n int) {
	givers := slices.DeleteFunc(slices.Clone(among), func(r base.Replica) bool { return s.Runs(r.ID) <= s.Bound(r.ID) })
	if len(among) < 2 || len(givers) == 0 {
		return most, least, 0
	}
	load := func(r base.Replica) int { return s.Runs(r.ID) }
	most, least = slices.MaxFunc(givers, v.byRuns(s)), slices.MinFunc(among, v.byRuns(s))
	switch difference := load(most) - load(least); {
	case isWorth(load(most), load(least)):
		n = min(difference/2, max(runnersTogether, load(most)/runnersPart))
	case difference == 1 && v.singles > 0 && isWorth(v.runs[most.Node], v.runs[least.Node]):
		n = 1
	}
	return most, least, n
}

// moveLeader chooses the replica that should lead a stream instead of this one. It returns 0 if no
// transfer is worthwhile.
func (v *survey) moveLeader(s Stream, far []base.NodeID) base.ReplicaID {
	if v.withLeaders && slices.Contains(far, v.self) {
		return v.heirOfFar(s, far)
	}
	worth := func(r base.Replica) bool {
		return v.yields[r.Node] > 0 && r.ID != s.Replica() && isWorth(v.leads[r.Node]+v.excess[r.Node], v.leads[r.Node])
	}
	if !slices.ContainsFunc(withoutFar(s.Voters(), far), worth) {
		return 0
	}
	fit := slices.DeleteFunc(v.candidates(s, far), func(r base.Replica) bool { return !worth(r) })
	if len(fit) == 0 {
		return 0
	}
	heir := slices.MaxFunc(fit, func(a, b base.Replica) int { return v.excess[a.Node] - v.excess[b.Node] })
	v.countTransfer(s, heir)
	return heir.ID
}

// countTransfer notes that heir will lead a stream instead of this node.
func (v *survey) countTransfer(s Stream, heir base.Replica) {
	voters := s.Voters()
	for node := range v.excess {
		if v.hasTotals || slices.ContainsFunc(voters, func(r base.Replica) bool { return r.Node == node }) {
			v.excess[node]--
		}
	}
	v.excess[heir.Node]--
	v.leads[heir.Node]++
	v.yields[heir.Node]--
}
