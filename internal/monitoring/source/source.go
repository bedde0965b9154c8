// Package source reads what monitoring shows from the running parts of a server.
package source

import (
	"net"
	"time"

	"weir/internal/auth/account"
	"weir/internal/auth/operator"
	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/jetstream"
	"weir/internal/jetstream/configured"
	"weir/internal/jetstream/jsapi"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/takeover"
	"weir/internal/links/cluster"
	"weir/internal/links/gateway"
	"weir/internal/links/leaf"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// Server is a server as monitoring sees it. Its fields never change. Its functions return present
// values.
type Server struct {
	ID, Name      string
	ClusterName   string // empty without a cluster
	StoreDir      string // JetStream's store directory
	Started       time.Time
	Config        func() *config.Config // the current configuration
	ConfigLoaded  func() time.Time      // when the configuration was loaded
	FailedReload  func() string         // why the last reload has failed, or ""
	FailedRenewal func() string         // why a renewed certificate cannot be used, or ""
	Clock         base.Clock
	// StoreIsTemporary means that StoreDir is deleted with the container.
	StoreIsTemporary bool
	// Reservations returns the sum of max_bytes of the file streams here, and how much of it fits.
	Reservations func() (reserved, room int64)

	Accounts *account.Registry
	Router   *router.Router
	Clients  *conn.Server
	TLS      *tlsconf.Endpoint // the TLS settings for clients
	Mesh     *cluster.Mesh     // nil outside of a cluster
	Gateways *gateway.Gateways
	Far      *cluster.Mesh // links to the nodes of other clusters; nil without gateways
	Leaves   *leaf.Server
	Node     *jetstream.Node     // nil without JetStream
	API      *jsapi.Service      // nil without JetStream
	Operator *operator.Authority // nil outside of operator mode
	// Configured creates the streams of the configuration. It is nil without JetStream.
	Configured *configured.Service
	// Takeover returns the progress of taking over the streams of nats-server, or nil if there was
	// no takeover.
	Takeover func() *takeover.Status
	// TakeoverSkipped returns the accounts whose streams of nats-server came too late.
	TakeoverSkipped func() []string
	// Backup returns the state of the backups of a stream that this server leads, or nil if it has
	// none.
	Backup func(*replica.Stream) *monitor.StreamBackup

	// PeerCache returns the statistics of the OCSP cache. It returns nil if clients are not
	// verified, or there is no cache.
	PeerCache   func() *monitor.OCSPPeerCache
	ConnectURLs func() []string // where clients may connect
	Leaving     func() bool     // lame duck mode has begun
	MonitorAddr func() net.Addr // the monitoring listener's address, or nil

	WebSocketURLs func() []string // where WebSocket clients may connect
}

// server implements the functions of monitor.Source.
type server struct {
	Server
	usage  processUsage
	oldest oldestMessages
}

// New returns the monitor.Source for a server.
func New(seen Server) monitor.Source {
	s := &server{Server: seen}
	return monitor.Source{
		ServerID: s.ID, ServerName: s.Name, Version: wire.ServerVersion,
		Server: s.varz, Connections: s.connections, Routes: s.routes, Gateways: s.remoteGateways, JetStreamLinks: s.jetStreamLinks, Leafs: s.leafs, RoutePermissions: s.routePermissions,
		SubscriptionStats: s.subscriptionStats, Subscriptions: s.subscriptions, Match: subject.Match,
		JetStream: s.jetStream, JetStreamAccounts: s.jetStreamAccounts, AccountDetails: s.accountDetails, LedStreams: s.ledStreamsOf, VisitStreams: s.visitStreams,
		ListedStreams: s.listedStreams, Consumers: s.visitConsumers, ConsumerSince: s.consumerSince, Holders: s.holders,
		MetaLeader: s.metaLeader, RaftGroups: s.raftGroups, Health: s.health, Facts: s.facts, AccountFacts: s.accountFacts, Stop: s.stopz,
		Accounts: s.accountNames, Account: s.accountInfo, AccountStats: s.accountStats, AccountLimits: s.accountLimits,
	}
}
