package balance

import (
	"cmp"
	"slices"

	"weir/internal/base"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// Candidate is a replica that is online and could run consumers, as the stream's leader sees it.
type Candidate struct {
	base.Replica
	Leads bool
	// Leaving is set if the replica's server drains, or if the replica is about to be removed.
	Leaving bool
	// Behind is set if the replica has not caught up, so that its consumers would deliver late.
	Behind bool
	// Far is set if the replica's server is far away from those of the other replicas.
	Far bool
	// Runs counts the consumers that the replica runs.
	Runs int
}

// IsFit reports whether nothing speaks against giving consumers to the replica.
func (c Candidate) IsFit() bool { return !c.Leaving && !c.Behind }

// Choose returns the index of the candidate that is to run a consumer; there is at least one
// candidate. near is the server of the consumer's only client, or 0. Each rule decides among the
// candidates that the rules before it have left:
//
//  1. A replica that stays, because the consumer would have to move again.
//  2. A replica that has caught up.
//  3. The replica on the client's server, so that no message passes through another server.
//  4. A replica that is not far away.
//  5. The replica that runs the fewest consumers.
//  6. The leader, because acks and new messages arrive there first.
func Choose(candidates []Candidate, near base.NodeID) int {
	best := slices.MinFunc(candidates, func(a, b Candidate) int {
		return cmp.Or(
			prefer(!a.Leaving, !b.Leaving),
			prefer(!a.Behind, !b.Behind),
			prefer(a.Node == near, b.Node == near),
			prefer(!a.Far, !b.Far),
			cmp.Compare(a.Runs, b.Runs),
			prefer(a.Leads, b.Leads),
		)
	})
	return slices.Index(candidates, best)
}

// prefer compares two candidates so that the candidate with a property comes first.
func prefer(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// Spread chooses a new runner for each consumer, and counts the consumer in that candidate's Runs.
func Spread(list []*consumer.Consumer, candidates []Candidate) (to groupstate.Runners) {
	for _, c := range list {
		chosen := &candidates[Choose(candidates, 0)]
		chosen.Runs++
		to = append(to, groupstate.Appointment{Consumer: c.ID, Epoch: c.Epoch, Runner: chosen.ID})
	}
	return to
}
