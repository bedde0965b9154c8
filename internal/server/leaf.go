package server

import (
	"runtime"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/auth/account"
	"weir/internal/clients/conn"
	"weir/internal/config"
	"weir/internal/config/ocsp"
	"weir/internal/config/tlsconf"
	"weir/internal/host/hostfs"
	"weir/internal/jetstream/runner"
	"weir/internal/links/leaf"
	"weir/internal/monitoring/source"
	"weir/internal/protocol/api"
)

// buildLeaves creates the server for leaf node links. Without a leafnodes block that server is idle
// until a reload adds remotes.
func (s *Server) buildLeaves() {
	s.leaves = leaf.New(leaf.Config{
		ServerID: s.id, ServerName: s.name, Go: runtime.Version(), Cluster: s.clusterName(),
		Domain: s.cfg.JetStream.Domain, JetStream: func() bool { return s.Node() != nil }, APILevel: api.Level,
		Settings: func() *config.LeafNodes { return &s.conf().LeafNodes },
		Limits:   func() *config.Limits { return &s.conf().Limits },
		TLS:      s.revocations.newPeerTLS(s.cfg.LeafNodes.TLS, ocsp.Client),
		NewTLS:   func(block *config.TLS) *tlsconf.Endpoint { return s.revocations.newPeerTLS(block, ocsp.Hub) },
		Accounts: s.accounts, Router: s.router, Network: gatedNetwork{s.network, s.opened}, Clock: s.clock, Log: s.log,
		NextID: s.clients.NextID, Seed: randomSeed(), ReadFile: func(name string) ([]byte, error) { return hostfs.ReadFile(vfs.Default, name) }, URLs: s.addresses.forLeaves, Answers: runner.AnswerPatterns,
		FollowOnly: func(on bool) {
			if node := s.Node(); node != nil {
				node.FollowOnly(on)
			}
		},
		Connected: func(l *leaf.Info) {
			s.leafCounts.Changed(l.Account)
			s.system.Connected(source.LeafConnection(l))
		},
		Disconnected: s.leafGone,
	})
	s.addresses.leaves = s.leaves
}

func (s *Server) leafGone(l *leaf.Info, reason string) {
	s.leafCounts.Changed(l.Account)
	c, now := source.LeafConnection(l), s.clock.Now().UTC()
	c.Reason, c.Stop = conn.Reason(reason), &now
	s.system.Disconnected(c)
}

// recheckAccount disconnects the clients and leaf nodes that are no longer allowed after the claims
// of an account have changed.
func (s *Server) recheckAccount(a *account.Account) {
	s.clients.RecheckAccount(a)
	if s.leaves != nil { // else the server is being built
		s.leaves.Recheck()
	}
}
