package balance

import (
	"cmp"
	"slices"

	"weir/internal/base"
	"weir/internal/state/groupstate"
)

// A far replica gets no work from the balancer, and loses its work to near replicas that are fit.

// withoutFar returns the replicas that are not on the far nodes. It does not change the list.
func withoutFar(list []base.Replica, far []base.NodeID) []base.Replica {
	if len(far) == 0 {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), func(r base.Replica) bool { return slices.Contains(far, r.Node) })
}

// runnersFromFar chooses consumers to move from a far replica to the near one that runs the fewest.
func (v *survey) runnersFromFar(s Stream, far []base.NodeID) groupstate.Runners {
	voters := s.Voters()
	i := slices.IndexFunc(voters, func(r base.Replica) bool { return slices.Contains(far, r.Node) && s.Runs(r.ID) > 0 })
	if i < 0 {
		return nil
	}
	near := v.candidates(s, far)
	if len(near) == 0 {
		return nil
	}
	from, to := voters[i], slices.MinFunc(near, v.byRuns(s))
	share := (s.Runs(from.ID) + len(near) - 1) / len(near)
	list := s.Choose(from.ID, to.ID, min(share, max(runnersTogether, s.Runs(from.ID)/runnersPart)))
	v.runs[from.Node] -= len(list)
	v.runs[to.Node] += len(list)
	return list
}

// heirOfFar chooses the near replica that should lead instead of this far one, or returns 0.
func (v *survey) heirOfFar(s Stream, far []base.NodeID) base.ReplicaID {
	near := v.candidates(s, far)
	if len(near) == 0 {
		return 0
	}
	heir := slices.MinFunc(near, func(a, b base.Replica) int { return cmp.Compare(v.leads[a.Node], v.leads[b.Node]) })
	v.countTransfer(s, heir)
	return heir.ID
}
