package source

import (
	"math"
	"net"
	"runtime"
	"runtime/debug"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/limits"
	"weir/internal/links/sockets"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/wire"
)

// varz describes the server.
func (s *server) varz() *monitor.Varz {
	cfg := s.Config()
	v := &monitor.Varz{
		ServerID: s.ID, ServerName: s.Name, Version: wire.ServerVersion, WeirVersion: base.Version, GitCommit: base.Commit(), Proto: 1, GoVersion: runtime.Version(),
		Host: cfg.Host, Port: portOf(s.Clients.Addr(), cfg.Port),
		AuthRequired: s.Accounts.Required() || cfg.NoAuthUser != "", ClientConnectURLs: s.ConnectURLs(),
		MaxConn: cfg.Limits.MaxConnections, MaxSubs: cfg.Limits.MaxSubscriptions,
		PingInterval: cfg.Limits.PingInterval, MaxPingsOut: cfg.Limits.PingMax,
		HTTPHost: cfg.HTTPHost, HTTPBasePath: cfg.HTTPBasePath,
		AuthTimeout: cfg.Authorization.Timeout.Seconds(), MaxControlLine: int32(cfg.Limits.MaxControlLine), MaxConnectLine: int32(cfg.Limits.MaxConnectLine),
		MaxPayload: cfg.Limits.MaxPayload, MaxPending: cfg.Limits.MaxPending, WriteDeadline: cfg.Limits.WriteDeadline, WriteTimeout: string(cfg.Limits.WriteTimeout),
		Start: s.Started.UTC(), Cores: runtime.NumCPU(), MaxProcs: limits.Processors(), MemLimit: memoryLimit(),
		ConfigLoadTime: s.ConfigLoaded().UTC(), ConfigDigest: cfg.Digest, Tags: cfg.Tags, Metadata: cfg.Metadata,
		FeatureFlags:  cfg.FeatureFlags,
		SystemAccount: s.Accounts.System().Name(), Subscriptions: uint32(s.Router.NumSubscriptions()),
	}
	if cfg.HTTPSPort != 0 {
		v.HTTPSPort = portOf(s.MonitorAddr(), cfg.HTTPSPort)
	} else {
		v.HTTPPort = portOf(s.MonitorAddr(), cfg.HTTPPort)
	}
	usage := s.usage.read(s.Clock.Now())
	v.Mem, v.CPU = usage.memory, usage.cpu
	s.fillTraffic(v)
	s.fillTLS(v)
	v.OCSPPeerCache = s.PeerCache()
	v.TLSOCSPPeerVerify = cfg.TLS != nil && cfg.TLS.OCSPPeer.Verify
	v.Proxies = trustedProxies(cfg.TrustedProxies)
	v.Cluster, v.Gateway = s.varzCluster(), s.varzGateway()
	v.WSConnectURLs, v.Websocket = s.WebSocketURLs(), s.varzWebSocket()
	v.LeafNode = s.varzLeaf()
	v.MQTT = s.varzMQTT()
	if s.Operator != nil {
		s.describeOperators(v)
	}
	if j := s.varzJetStream(); j != nil {
		v.JetStream = *j
	}
	return v
}

// fillTraffic counts what clients and other nodes sent and got.
func (s *server) fillTraffic(v *monitor.Varz) {
	c := s.Clients.Stats()
	v.Connections, v.Consoles, v.TotalConnections = c.Connections, c.Consoles, uint64(c.TotalConnections)
	v.InClientMsgs, v.InClientBytes, v.OutClientMsgs, v.OutClientBytes = c.InMsgs, c.InBytes, c.OutMsgs, c.OutBytes
	v.InMsgs, v.InBytes, v.OutMsgs, v.OutBytes = c.InMsgs, c.InBytes, c.OutMsgs, c.OutBytes
	v.SlowConsumers, v.StaleConnections, v.StalledClients = c.SlowConsumers, c.StaleConnections, c.StalledClients
	v.SlowConsumersStats.Clients, v.StaleConnectionsStats.Clients = uint64(c.SlowConsumers), uint64(c.StaleConnections)
	for _, l := range s.Mesh.Stats() {
		v.Routes++
		v.InMsgs, v.OutMsgs = v.InMsgs+l.InMessages, v.OutMsgs+l.OutMessages
		if l.Kind == dataLink {
			v.InBytes, v.OutBytes = v.InBytes+l.InBytes, v.OutBytes+l.OutBytes
		}
	}
	s.fillLeafTraffic(v)
	v.Remotes = len(s.Mesh.Peers())
	for _, g := range s.Gateways.Connections() {
		v.InMsgs, v.OutMsgs, v.InBytes, v.OutBytes = v.InMsgs+g.InMsgs, v.OutMsgs+g.OutMsgs, v.InBytes+g.InBytes, v.OutBytes+g.OutBytes
	}
	slow, stale := s.Gateways.Faults.Counts()
	v.SlowConsumersStats.Gateways, v.StaleConnectionsStats.Gateways = slow, stale
	v.SlowConsumers, v.StaleConnections = v.SlowConsumers+int64(slow), v.StaleConnections+int64(stale)
}

// linksToNode is how many links lead to each other node: alerts compare the number of
// routes with it.
const linksToNode = 2

// dataLink is the kind of link that carries messages.
const dataLink = "data"

// portOf returns the port of an address, or the configured port while addr is nil.
func portOf(addr net.Addr, configured int) int {
	if addr == nil {
		return configured
	}
	_, port := sockets.Address(addr)
	return port
}

func (s *server) varzCluster() (v monitor.VarzCluster) {
	c := &s.Config().Cluster
	if s.Mesh == nil {
		return v
	}
	v = monitor.VarzCluster{
		Name: c.Name, Host: c.Host, Port: portOf(s.Mesh.Addr(), c.Port), AuthTimeout: c.Authorization.Timeout.Seconds(),
		TLSTimeout: defaultTLSTimeout, PoolSize: linksToNode, VarzWrites: varzWrites(c.WriteDeadline, c.CloseOnWriteTimeout),
	}
	for _, r := range c.Routes {
		v.URLs = append(v.URLs, r.Host)
	}
	if links := s.Mesh.TLS(); links.Block() != nil {
		v.TLSRequired, v.TLSVerify, v.TLSTimeout = true, true, links.Block().Timeout.Seconds()
		v.TLSCertNotAfter = links.NotAfter()
	}
	return v
}

func varzWrites(deadline time.Duration, closes bool) monitor.VarzWrites {
	w := monitor.VarzWrites{WriteDeadline: deadline}
	if closes {
		w.WriteTimeout = string(config.WriteTimeoutClose)
	}
	return w
}

// memoryLimit returns the garbage collector's memory limit in bytes, or 0 if there is none.
func memoryLimit() int64 {
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 {
		return limit
	}
	return 0
}
