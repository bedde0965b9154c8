package server

import (
	"net"
	"runtime"
	"slices"

	"weir/internal/auth/account"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/links/cluster"
	"weir/internal/links/gateway"
	"weir/internal/router"
)

// buildGateways creates the gateways, which connect to other clusters only if the configuration has
// a gateway block. The router is set up for gateways in either case, because replies may also reach
// other clusters through a hub.
func (s *Server) buildGateways() {
	newTLS := func(block *config.TLS) *tlsconf.Endpoint { return s.revocations.newServerTLS(block, kindGateway) }
	s.gateways = gateway.New(gateway.Config{
		Settings: s.cfg.Gateway, ServerID: s.id, ServerName: s.name, Go: runtime.Version(),
		Limits: func() *config.Limits { return &s.conf().Limits }, TLS: newTLS(s.cfg.Gateway.TLS), NewTLS: newTLS,
		Router: s.router, Network: s.gatewayNetwork(), Clock: s.clock, Log: s.log, Seed: randomSeed(), NextID: s.clients.NextID,
		Nodes: s.mesh.Peers, Own: s.describeNode, Link: s.mesh.Link, Advertised: s.gatewayURL, Changed: s.mesh.Announce, Accounts: s.accountNames,
		Authorize: func(conn net.Conn, user, password string) error {
			return s.admitServer(account.EntranceGateway, s.conf(), conn, user, password)
		},
		NodesChanged: s.farNodesChanged, Handover: s.takeFarLink, SharesStreams: s.sharesStreams,
	})
	env := router.GatewayEnv{Clock: s.clock, Gateway: s.gateways.Gateway, Node: s.gateways.Node}
	if s.cfg.Gateway.Enabled() {
		env.Cluster = router.GatewayHash(s.cfg.Gateway.Name)
	}
	s.router.ServeGateways(env)
}

// withRenewedGateways returns a copy of old with the TLS blocks that next has for the same remote
// gateways. The TLS block is the only part of a remote that a reload can change.
func withRenewedGateways(old, next *config.Config) *config.Config {
	renewed := *old
	renewed.Gateway.Remotes = slices.Clone(old.Gateway.Remotes)
	for i := range min(len(renewed.Gateway.Remotes), len(next.Gateway.Remotes)) {
		if r := &renewed.Gateway.Remotes[i]; r.TLS != nil && next.Gateway.Remotes[i].TLS != nil {
			r.TLS = next.Gateway.Remotes[i].TLS
		}
	}
	return &renewed
}

// updateGatewayTLS applies reloaded certificates to the gateways and the far links.
func (s *Server) updateGatewayTLS(cfg *config.Gateway) {
	s.gateways.UpdateTLS(cfg)
	if s.far != nil {
		s.far.mesh.Update(func(*cluster.Config) {}) // an empty update rechecks all links
	}
}

func (s *Server) accountNames() (names []string) {
	for _, acc := range s.accounts.Accounts() {
		names = append(names, acc.Name())
	}
	return names
}

// describeNode describes this server as other nodes see it. Without a cluster it shares no streams.
func (s *Server) describeNode() cluster.PeerInfo {
	if s.mesh == nil {
		return cluster.PeerInfo{ID: s.id, Name: s.name, Cluster: s.clusterName(), Tags: s.conf().Tags}
	}
	return s.mesh.Info()
}

// gatewayURL is the address of the listener for other clusters.
func (s *Server) gatewayURL(listener net.Addr) string {
	if urls := s.addresses.advertised(listener, s.cfg.Gateway.Advertise); len(urls) > 0 {
		return urls[0]
	}
	return ""
}

// updateGateways announces changes in this cluster to other clusters, and learns the gateway
// addresses that the nodes of this cluster know.
func (s *Server) updateGateways() {
	s.gateways.ClusterChanged()
	s.gateways.SharingChanged()
}
