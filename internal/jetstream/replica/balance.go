package replica

import (
	"context"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/balance"
	"weir/internal/jetstream/members"
	"weir/internal/links/rpc"
	"weir/internal/state/groupstate"
)

func (set *Set) newBalancer(after time.Duration) *balance.Balancer {
	return balance.New(balance.Config{
		Node: set.env.Self, Clock: set.env.Clock, After: after, Spawn: set.env.Spawn, Done: set.env.Context.Done(),
		IsDraining:  func() bool { return set.env.Peers.IsDraining(set.env.Self) },
		Leaderships: set.askLeaderships, FindBound: set.findBound,
		Streams: func() []balance.Stream {
			all := set.AllStreams()
			list := make([]balance.Stream, len(all))
			for i, s := range all {
				list[i] = balanced{s}
			}
			return list
		},
	})
}

// methodLed asks how many streams of several replicas a node leads.
var methodLed = rpc.Method[rpc.None, int]{Number: 53, Limit: CallTimeout}

func (set *Set) handleLed(context.Context, base.NodeID, rpc.None) (int, error) {
	return set.env.Balancer.CountLed(), nil
}

func (set *Set) askLeaderships() map[base.NodeID]int {
	totals, complete := map[base.NodeID]int{}, true
	methodLed.CallAll(set.env.Context, set.env.Calls, rpc.None{}, func(from base.NodeID, n int, err error) {
		totals[from], complete = n, complete && err == nil
	})
	if !complete {
		return nil
	}
	return totals
}

// balanced adapts a Stream to the interface balance.Stream.
type balanced struct{ *Stream }

func (s balanced) IsAlone() bool { return len(s.Voters()) <= 1 && len(s.Assignment().Replicas) <= 1 }

func (s balanced) IsSettled() bool { return members.AreSame(s.Voters(), s.Assignment().Replicas) }

func (s balanced) Candidates() (fit []base.Replica, waits bool) {
	for _, c := range s.runnerCandidates() {
		if c.IsFit() {
			fit = append(fit, c.Replica)
		}
		waits = waits || c.Behind && !c.Leaving
	}
	return fit, waits
}

func (s balanced) Runs(r base.ReplicaID) int { return s.runners.load.Movable(r) }

func (s balanced) Bound(r base.ReplicaID) int { return s.runners.load.Bound(r) }

func (s balanced) AddRuns(sum map[base.NodeID]int) { s.runners.load.AddMovable(sum, s.NodeOf) }

func (s balanced) Choose(from, to base.ReplicaID, n int) (list groupstate.Runners) {
	s.View(func(m *groupstate.Machine) {
		for c := range m.Consumers() {
			if len(list) >= min(n, maxAppointments) {
				return
			}
			if c.Runner == from && balance.IsMovable(c) && !s.runners.load.IsBound(c) {
				list = append(list, groupstate.Appointment{Consumer: c.ID, Epoch: c.Epoch, Runner: to})
			}
		}
	})
	return list
}

// Move appoints the runners and then transfers leadership to heir, unless that is 0. It waits until
// the appointments are applied, because the next leader would not know that they are under way.
func (s balanced) Move(runners groupstate.Runners, heir base.ReplicaID) {
	if len(runners) > 0 {
		if err := s.moveRunners(runners, MoveBalance); err != nil {
			s.debug("spread its consumers", err)
			return
		}
	}
	if heir == 0 {
		return
	}
	s.debug("transfer it to spread leaders", s.group.TransferLeader(heir))
}

// moveRunners makes a planned move on the group's leader, and waits until it is applied.
func (s *Stream) moveRunners(list groupstate.Runners, why MoveReason) error {
	ctx, cancel := context.WithTimeout(s.env.Context, ProposalTimeout)
	defer cancel()
	s.retireRunners(list)
	if _, err := s.Propose(ctx, list); err != nil {
		return err
	}
	s.env.Counters.Moves[why].Add(int64(len(list)))
	return nil
}
