package server

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/limits"
	"weir/internal/jetstream/metagroup"
	"weir/internal/jetstream/pulls"
	"weir/internal/links/cluster"
	"weir/internal/links/sockets"
	"weir/internal/links/textlink"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
)

// clusterName returns the name of the cluster, or the empty string for a standalone server. A
// single server with gateways counts as a cluster.
func (s *Server) clusterName() string {
	if !s.cfg.Cluster.Enabled() && !s.cfg.Gateway.Enabled() {
		return ""
	}
	return s.cfg.Cluster.Name
}

// meshName returns the name of the cluster if clustering is configured, and otherwise the empty
// string. Unlike clusterName, it is empty for a single server with gateways.
func (s *Server) meshName() string {
	if !s.cfg.Cluster.Enabled() {
		return ""
	}
	return s.cfg.Cluster.Name
}

// buildCluster makes the mesh, if the server is part of a cluster.
func (s *Server) buildCluster(node base.NodeID) error {
	c := &s.cfg.Cluster
	if !c.Enabled() {
		return nil
	}
	if c.TLS != nil && c.TLS.Insecure {
		s.log.Warnf("TLS certificate chain and hostname of solicited routes will not be verified. DO NOT USE IN PRODUCTION!")
	}
	cfg := cluster.Config{
		Node: node, ID: s.id, Name: s.name, Cluster: c.Name, Version: wire.ServerVersion,
		Host: c.Host, Port: max(c.Port, 0), TLS: s.revocations.newServerTLS(c.TLS, kindRouter),
		JetStream: s.takeovers.startsWithJetStream(), Domain: s.cfg.JetStream.Domain, Describe: s.describeToPeers,
		Listen: s.network.Listen, Dial: s.routeNetwork().Dial, Resolve: s.network.LookupHost,
		Clock: s.clock, Log: s.log, Seed: randomSeed(), Watcher: peerHandler{s},
	}
	s.configureCluster(&cfg, s.cfg)
	mesh, err := cluster.New(cfg, s.router, peerHandler{s})
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	s.mesh, s.addresses.mesh = mesh, mesh
	mesh.HandleRequests("pulls", cluster.RequestKinds{First: pulls.FrameKind, Last: pulls.FrameKind}, s.pulls.HandleFrame)
	mesh.HandleRequests("halts", cluster.RequestKinds{First: haltKind, Last: haltKind}, s.handleHalt)
	s.counts = cluster.NewCounter(cluster.CounterConfig{
		Kind: cluster.ClientCounts, Mesh: mesh, Accounts: s.accounts, Clock: s.clock,
		IsLimited: func(acc *account.Account) bool { return acc.Limits().MaxConnections >= 0 },
		Here:      s.clients.AccountConnections, SetElsewhere: s.clients.SetConnectionsElsewhere,
	})
	s.leafCounts = cluster.NewCounter(cluster.CounterConfig{
		Kind: cluster.LeafCounts, Mesh: mesh, Accounts: s.accounts, Clock: s.clock,
		IsLimited:    func(acc *account.Account) bool { return acc.Limits().MaxLeafNodes >= 0 },
		Here:         func(acc *account.Account) int64 { return s.leaves.AccountLinks(acc) },
		SetElsewhere: func(acc *account.Account, n int64) { s.leaves.SetLinksElsewhere(acc, n) },
	})
	return nil
}

// describeToPeers completes the description of this server for the other nodes of the cluster.
func (s *Server) describeToPeers(p *cluster.PeerInfo) {
	p.ClientURLs, p.WebSocketURLs, p.LeafURLs, p.MQTTURLs = s.addresses.client(), s.addresses.webSocket(), s.addresses.leaf(), s.addresses.mqtt()
	p.Protocol = s.protocol
	for _, route := range s.conf().Cluster.Routes {
		p.RouteHosts = append(p.RouteHosts, route.Hostname())
	}
	p.GatewayURL, p.Gateways = s.gateways.URL(), s.gateways.Known()
	if s.cfg.Gateway.Enabled() {
		p.MetaGroup = s.metaGroup()
	}
}

// configureCluster sets the fields of c that a reload may change.
func (s *Server) configureCluster(c *cluster.Config, cfg *config.Config) {
	login := &cfg.Cluster.Authorization
	c.Advertise, c.Routes, c.Tags, c.MaxPayload = cfg.Cluster.Advertise, cfg.Cluster.Routes, cfg.Tags, cfg.Limits.MaxPayload
	c.MaxPendingClient, c.MaxPendingStalled = cfg.Limits.MaxPending, limits.Size()/8
	c.User, c.Password = login.Username, login.Password
	c.Authorize = func(conn net.Conn, user, password string) error {
		return s.admitServer(account.EntranceRoute, cfg, conn, user, password)
	}
	configureLinks(c, cfg)
}

// peerHandler reports other nodes to the parts of the server, and takes Raft frames to JetStream.
type peerHandler struct{ s *Server }

func (h peerHandler) PeerUp(p cluster.PeerInfo) {
	h.s.log.Noticef("Route to %s opened (%s)", p.Name, p.Addr)
	h.remember(p.Name, "online")
	h.s.counts.NodeUp(p.Node)
	h.s.leafCounts.NodeUp(p.Node)
	h.s.pulls.NodeUp(p.Node)
	h.s.js.Load().peerUp(&p, false, p.JetStream)
	if h.s.resolver != nil {
		h.s.resolver.PeerUp()
	}
	h.s.addresses.announce()
	h.s.updateGateways()
}

// serverEvent reports that another server went offline or came online. All servers that see the
// change give the event the same ID.
type serverEvent struct {
	api.Advisory
	Server string `json:"server"`
}

func (h peerHandler) remember(name, state string) {
	if name == "" {
		return
	}
	about := api.Advisory{Type: "io.weir.server.advisory.v1.server_" + state, ID: name + " " + state, Time: h.s.clock.Now().UTC()}
	h.s.events.Add("SERVER."+state, h.s.accounts.System().Name(), "$SYS.SERVER."+state, serverEvent{about, name})
}

func (h peerHandler) PeerUpdated(cluster.PeerInfo) {
	h.s.addresses.announce()
	h.s.updateGateways()
}

func (h peerHandler) PeerDown(node base.NodeID) {
	if n := h.s.Node(); n != nil {
		h.remember(n.NodeName(node), "offline")
	}
	h.s.counts.NodeDown(node)
	h.s.leafCounts.NodeDown(node)
	h.s.pulls.NodeDown(node)
	h.s.js.Load().peerDown(node)
	h.s.addresses.announce()
	h.s.updateGateways()
	if h.s.mqtt != nil {
		h.s.mqtt.PeerDown()
	}
}

func (h peerHandler) PeerSilent(node base.NodeID) {
	if js := h.s.js.Load(); js.node != nil {
		js.node.PeerSilent(node)
	} else {
		js.publishers.PeerSilent(node)
	}
}

func (h peerHandler) RouteBroken(name string) {
	if n := h.s.Node(); n != nil {
		n.RouteBroken(name)
	}
}

func (h peerHandler) RequestsLost(node base.NodeID) {
	h.s.router.SetHalted(node, false)
	h.s.js.Load().taker.RequestsLost(node)
	if h.s.mqtt != nil {
		h.s.mqtt.RequestsLost()
	}
}

func (h peerHandler) Raft(from base.NodeID, frame []byte) { h.s.js.Load().raft(from, frame) }

// roster describes the nodes that the configured routes and gateways lead to.
func (s *Server) roster() metagroup.Roster {
	r := s.clusterRoster()
	if s.far != nil {
		s.far.completeRoster(&r)
	}
	return r
}

// clusterRoster describes the nodes that the configured routes lead to. If no route is known to
// lead to this server, an unanswered route with this server's own address counts as leading here.
func (s *Server) clusterRoster() metagroup.Roster {
	var r metagroup.Roster
	if s.mesh == nil {
		return r
	}
	self := false
	for _, route := range s.mesh.Routes() {
		self = self || route.Self
		if !route.Met {
			r.Missing = append(r.Missing, route.Address)
		}
		for _, p := range route.Peers {
			r.Others = true
			if p.JetStream && !slices.Contains(r.Nodes, p.Node) {
				r.Nodes = append(r.Nodes, p.Node)
			}
		}
	}
	if !self {
		for _, isOwn := range []func(string) bool{s.isListener, s.isLocal} {
			if i := slices.IndexFunc(r.Missing, isOwn); i >= 0 {
				r.Missing = slices.Delete(r.Missing, i, i+1)
				break
			}
		}
	}
	r.Size = 1 + len(r.Nodes) + len(r.Missing)
	return r
}

// isListener reports whether a route has the address that this server listens on or advertises.
func (s *Server) isListener(address string) bool {
	c := &s.conf().Cluster
	addr := s.mesh.Addr()
	return addr != nil && address == addr.String() || address == c.Advertise || address == net.JoinHostPort(c.Host, strconv.Itoa(c.Port))
}

// isLocal reports whether a route names this server under the cluster's port, although it may
// listen on another address of the machine.
func (s *Server) isLocal(address string) bool {
	return address == net.JoinHostPort("localhost", strconv.Itoa(s.cfg.Cluster.Port)) ||
		address == net.JoinHostPort(s.name, strconv.Itoa(s.cfg.Cluster.Port))
}

// longestBackoff is the longest pause between attempts to dial an offline node with
// connect_backoff.
const longestBackoff = 30 * time.Second

const (
	// longestRoutePing bounds the ping_interval that routes inherit from clients.
	longestRoutePing = 30 * time.Second
	// mostRoutePings keeps the product of ping_interval and ping_max from overflowing.
	mostRoutePings = 10_000
)

// configureLinks sets the link settings that a reload may change, except for the certificates.
func configureLinks(c *cluster.Config, cfg *config.Config) {
	c.Permissions = cluster.NewPermissions(cfg.Cluster.Permissions, cfg.SystemAccount)
	interval := cmp.Or(cfg.Cluster.PingInterval, min(cfg.Limits.PingInterval, longestRoutePing))
	c.StallTime = interval * time.Duration(min(cmp.Or(cfg.Cluster.PingMax, cfg.Limits.PingMax), mostRoutePings))
	c.Compression = cfg.Cluster.Compression
	c.MaxBackoff, c.WriteTimeout = 0, 0
	if cfg.Cluster.ConnectBackoff {
		c.MaxBackoff = longestBackoff
	}
	if cfg.Cluster.CloseOnWriteTimeout {
		c.WriteTimeout = cmp.Or(cfg.Cluster.WriteDeadline, cfg.Limits.WriteDeadline)
	}
}

// admitServer returns an error if a server that has dialled this server is not allowed to connect.
func (s *Server) admitServer(at account.Entrance, cfg *config.Config, conn net.Conn, user, password string) error {
	isListed := func() bool {
		return sockets.Dialer{Clock: s.clock, Resolve: s.network.LookupHost}.ComesFrom(conn, s.expectedHosts(at))
	}
	peer := &account.Server{TLS: textlink.TLSState(conn), User: user, Password: password, IsListed: isListed}
	return account.AdmitServer(at, cfg, peer, s.log.Debugf)
}

// expectedHosts returns the names and addresses of the servers that belong to an entrance.
func (s *Server) expectedHosts(at account.Entrance) []string {
	if at == account.EntranceRoute {
		return s.mesh.Hosts()
	}
	return append(s.gateways.Hosts(), s.farMesh().Hosts()...)
}
