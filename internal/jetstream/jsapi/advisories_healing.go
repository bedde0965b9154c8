package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

// ReplicaMove publishes the advisory about an automatic move in the system account.
func (s *Service) ReplicaMove(a *meta.Assignment, move api.ReplicaMove) {
	s.later(func() {
		move.JSAdvisory = s.newAdvisory("io.weir.jetstream.advisory.v1.replica_move", a.Name, "")
		move.Account = a.Account
		s.advise(s.cfg.Accounts.System(), "STREAM.REPLICA_MOVE."+a.Name, &move)
	})
}

// ServerRemoved publishes the advisory for a server that the cluster has removed by itself.
func (s *Service) ServerRemoved(n *meta.Node) { s.later(func() { s.adviseRemoved(n) }) }
