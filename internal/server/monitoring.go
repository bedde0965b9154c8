package server

import (
	"cmp"
	"crypto/tls"
	"net"
	"net/http"
	"strconv"

	"weir/internal/clients/conn"
	"weir/internal/monitoring/metrics"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/monitoring/source"
	"weir/internal/monitoring/sysaccount"
	"weir/internal/protocol/wire"
)

// buildMonitoring creates the monitoring documents, which are served over HTTP and in the system
// account. Call it after all other parts of the server have been built.
func (s *Server) buildMonitoring() {
	s.monitor = monitor.New(source.New(s.seen()), monitor.Options{
		BasePath: s.cfg.HTTPBasePath, Clock: s.clock, Logger: s.log, Events: s.events,
		AllowedOrigins: s.cfg.HTTPAllowedOrigins,
		OtherReports:   func() []problems.Report { return s.system.Reports() },
	})
	s.metrics = metrics.New(source.NewMetrics(s.seen(), s.monitor), s.clock, s.log)
	s.monitor.Handle("/metrics", "Metrics", s.metrics)
	s.console = s.newConsole()
	if s.console != nil {
		s.monitor.Handle("/console/", "Console", s.console)
	} else {
		s.monitor.Handle("/console/", "", http.HandlerFunc(serveConsoleOff))
	}
	if s.cfg.HasMonitoringPort() {
		s.http = monitor.NewListener(s.monitor, s.network, s.log)
	}
	s.system = sysaccount.New(sysaccount.Config{
		Identity: sysaccount.Identity{
			Name: s.name, Host: s.cfg.Host, ID: s.id, Cluster: s.clusterName(), Domain: s.cfg.JetStream.Domain,
			Version: wire.ServerVersion, Tags: s.cfg.Tags, Metadata: s.cfg.Metadata, Features: s.cfg.FeatureFlags,
		},
		JetStream: func() bool { return s.Node() != nil }, Kick: func(id uint64) bool { return s.clients.Kick(id) || s.leaves.Kick(id) },
		Accounts: s.accounts, Router: s.router, Clock: s.clock, Logger: s.log, Monitor: s.monitor, Remember: s.events.Add, SendAway: s.clients.SendAway, Reload: s.Reload,
		Resolver: s.resolver, Servers: s.otherServers, ServerNames: s.otherNames, Elsewhere: s.gateways.NumServers, FarNodes: s.numFarNodes,
	})
}

// otherNames are the names of the other servers of the cluster, by id.
func (s *Server) otherNames() map[string]string {
	names := map[string]string{}
	for _, p := range s.mesh.Peers() {
		names[p.ID] = p.Name
	}
	return names
}

// Monitor returns the source of the monitoring documents. It works even if no monitoring port is
// open.
func (s *Server) Monitor() *monitor.Monitor { return s.monitor }

// MonitorHandler serves the monitoring pages on an HTTP server of a program that embeds this one.
// It leaves out the console, whose rules count on the monitoring port's address and TLS, and the
// pages that show the program's arguments and goroutines.
func (s *Server) MonitorHandler() http.Handler {
	pages := s.monitor.HandlerWithout("/console/", "/debug/vars", "/stacksz")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !s.IsRunning() {
			http.Error(w, "the server is not running", http.StatusServiceUnavailable)
			return
		}
		pages.ServeHTTP(w, r)
	})
}

// seen returns the parts of this server that monitoring reads.
func (s *Server) seen() source.Server {
	js := s.js.Load()
	return source.Server{
		ID: s.id, Name: s.name, ClusterName: s.clusterName(), Started: s.start, Config: s.conf, ConfigLoaded: s.configLoaded, FailedReload: s.failedReload, FailedRenewal: s.renewal.failed, Clock: s.clock,
		StoreDir: js.store.dir, StoreIsTemporary: js.isTemporary, Reservations: js.reservations,
		Accounts: s.accounts, Router: s.router, Clients: s.clients, TLS: s.tls, Mesh: s.mesh, Gateways: s.gateways, Far: s.farMesh(), Leaves: s.leaves, Node: js.node, API: js.api, Operator: s.operator,
		ConnectURLs: s.addresses.allClient, Leaving: s.addresses.leaving.Load, MonitorAddr: s.monitorAddr, PeerCache: s.revocations.peerCache,
		WebSocketURLs: s.addresses.allWebSocket, Takeover: s.takeovers.status, Backup: js.backupOf, Configured: js.configured,
		TakeoverSkipped: js.takeover.Skipped,
	}
}

// monitorAddress returns the configured address of the monitoring listener and its TLS settings,
// which are nil without HTTPS.
func (s *Server) monitorAddress() (string, *tls.Config) {
	port, secure := s.cfg.HTTPPort, (*tls.Config)(nil)
	if s.cfg.HTTPSPort != 0 {
		port, secure = s.cfg.HTTPSPort, s.tls.HTTPS(s.console != nil)
	}
	return net.JoinHostPort(cmp.Or(s.cfg.HTTPHost, s.cfg.Host), strconv.Itoa(max(port, 0))), secure
}

// monitorAddr returns the address of the monitoring listener, or nil while it is not listening.
func (s *Server) monitorAddr() net.Addr {
	if s.http == nil {
		return nil
	}
	return s.http.Addr()
}

// clientEvents counts clients for the other nodes, and publishes events of them.
type clientEvents struct{ s *Server }

func (e clientEvents) Connected(c *conn.ConnInfo) {
	e.s.counts.Changed(c.Account)
	e.s.system.Connected(c)
}

func (e clientEvents) Disconnected(c *conn.ConnInfo) {
	if c.Account != "" {
		e.s.counts.Changed(c.Account)
	}
	e.s.system.Disconnected(c)
	if taker := e.s.js.Load().taker; taker != nil {
		taker.ConnectionEnded(c.CID)
	}
}
