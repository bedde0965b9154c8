package metagroup

import (
	"fmt"

	"weir/internal/state/meta"
)

// Servers that are set back to before their cluster grew may be a majority of the voters that they
// remember, as a former standalone server is. They then elect a leader that has never heard of the
// later members. Such a member must not simply join again, because it would delete its streams.

// voterNames returns the names of the meta group's voters, as far as this node knows them.
func (m *Member) voterNames() (names []string) {
	if g := m.MetaReplica(); g != nil {
		for _, r := range g.Group().Status().Voters {
			if x := m.NodeByID(r.Node); x != nil {
				names = append(names, x.Name)
			}
		}
	}
	return names
}

// checkForgotten reports whether a request is from a member that this leader has never heard of. It
// returns an error if the members that the leader has forgotten are a majority. They then elect a
// leader of their own, to which this one gives way.
func (m *Member) checkForgotten(req JoinRequest) (isForgotten bool, err error) {
	unknown := 0
	m.View(func(s *meta.State) {
		isForgotten = req.Member && s.NodeByID(req.Node) == nil && s.Node(req.Name) == nil
		for _, name := range req.Voters {
			if s.Node(name) == nil {
				unknown++
			}
		}
	})
	if !isForgotten || unknown <= len(req.Voters)/2 {
		return isForgotten, nil
	}
	err = fmt.Errorf("this server was set back to a disk from before %s joined the cluster: start all other servers", req.Name)
	if !m.warnedForgotten.Swap(true) {
		m.cfg.Logger.Errorf("JetStream: %v", err)
	}
	return true, err
}

// wasForgotten reports whether the group that gives this node a new replica lacks changes that the
// node has seen. The leader says so only in its first answer, which may be lost. But such a group
// usually also gives out an id that is not higher than those in the node's log.
func (m *Member) wasForgotten(a JoinAnswer) bool {
	used := m.cfg.Stores.FileLog.HighestReplica()
	return a.Forgotten || (a.Replica <= used && meta.EraOf(a.Replica) == meta.EraOf(used))
}
