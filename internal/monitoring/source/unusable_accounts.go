package source

import (
	"maps"
	"slices"

	"weir/internal/auth/account"
	"weir/internal/monitoring/problems"
	"weir/internal/state/meta"
)

// unusableAccounts lists the accounts that have a replica on this server, and no JetStream. It asks
// the meta group, because a replica does not open without its account.
func (s *server) unusableAccounts() (list []problems.UnusableAccount) {
	here := map[string]bool{}
	s.Node.View(func(st *meta.State) {
		for _, a := range st.StreamsOn(s.Node.ID()) {
			here[a.Account] = true
		}
	})
	for _, name := range slices.Sorted(maps.Keys(here)) {
		why, unusable := s.whyUnusable(name)
		if !unusable {
			continue
		}
		x := problems.UnusableAccount{Name: name, Why: why}
		s.Node.View(func(st *meta.State) {
			for _, a := range st.Streams(name) {
				x.Streams = append(x.Streams, a.Name)
			}
		})
		if len(x.Streams) > 0 { // they may have been deleted meanwhile
			list = append(list, x)
		}
	}
	return list
}

func (s *server) whyUnusable(name string) (why problems.Unusable, unusable bool) {
	switch acc := s.Accounts.Account(name); {
	case s.Operator != nil && name != account.GlobalName && (acc == nil || acc.Pending()):
		return problems.NoToken, s.Operator.Lacks(name) // the token may be on its way
	case acc == nil:
		return problems.NotConfigured, true
	case name == account.GlobalName:
		return problems.NoLongerGlobal, acc.JetStream() == nil
	default:
		return problems.JetStreamOff, acc.JetStream() == nil
	}
}
