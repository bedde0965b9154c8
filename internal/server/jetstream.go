package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/diskwatch"
	"weir/internal/host/limits"
	"weir/internal/jetstream"
	"weir/internal/jetstream/backups"
	"weir/internal/jetstream/configured"
	"weir/internal/jetstream/ingest"
	"weir/internal/jetstream/jsapi"
	"weir/internal/jetstream/jsroute"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/pulls"
	"weir/internal/jetstream/takeover"
	"weir/internal/links/cluster"
	"weir/internal/protocol/subject"
	"weir/internal/raft/raftlog"
	"weir/internal/router"
	"weir/internal/store/storedir"
)

// jetStream is what this server has of JetStream. A reload that turns JetStream on or off replaces
// it as a whole; see turnJetStream.
type jetStream struct {
	id base.NodeID // of this server among the nodes of its cluster

	// All but the relay are nil while JetStream is off here.
	node     *jetstream.Node
	requests *jsroute.Dispatcher
	api      *jsapi.Service
	store    storeFS
	backups  *backups.Saver
	takeover *takeover.Service // nil if there is nothing to take over from
	capacity *capacity
	// toldReserved is the sum of max_bytes when followDisk last compared it with the room.
	toldReserved atomic.Int64
	// isTemporary means that the store is deleted with the container.
	isTemporary bool
	// configured creates the streams of the configuration.
	configured *configured.Service

	// relay has the server's clients use the JetStream of other nodes while it is off here; nil
	// outside of a cluster.
	relay *jsroute.Relay
	// taker is requests or relay; nil if there is neither.
	taker requestTaker
	// publishers answers for what they publish to streams whose leader is lost; nil where there is
	// no relay.
	publishers *ingest.Node
}

// requestTaker takes the JetStream requests of accounts' clients, and those of other nodes.
type requestTaker interface {
	Intercept(*account.Account) error
	Release(*account.Account)
	HandleFrame(from base.NodeID, kind byte, frame []byte)
	RequestsLost(node base.NodeID)
	ConnectionEnded(id uint64)
	router.Receipts
}

// jetStreamClients joins the client connections and the present requestTaker, of which neither
// exists when the other is made. It implements jsroute.Connections and router.Receipts.
type jetStreamClients struct{ s *Server }

func (c jetStreamClients) Describe(id uint64) *router.ClientInfo { return c.s.clients.Describe(id) }
func (c jetStreamClients) IsLeaving() bool                       { return c.s.clients.IsLeaving() }

func (c jetStreamClients) Received(acc, ackSubject string, connection uint64) {
	if taker := c.s.js.Load().taker; taker != nil {
		taker.Received(acc, ackSubject, connection)
	}
}

// Node is JetStream on this server; nil while it is off.
func (s *Server) Node() *jetstream.Node { return s.js.Load().node }

// use makes js what this server has of JetStream.
func (s *Server) use(js *jetStream) {
	s.js.Store(js)
	if js.publishers != nil {
		s.router.SetLeaderWatcher(js.publishers.LeaderWatcher())
	}
}

// openStore finds the store of a configuration and says who the server is with it. A server without
// JetStream has none, and has another identity each time.
func (s *Server) openStore(cfg *config.Config) (storeFS, storedir.Identity, error) {
	if !cfg.JetStream.Enabled {
		return storeFS{}, storedir.Identity{Node: storedir.NewNodeID(), Name: s.name}, nil
	}
	store, err := s.storeOf(cfg)
	if err != nil {
		return store, storedir.Identity{}, err
	}
	id, err := storedir.Open(store.fs, store.dir, cfg.ServerName, cfg.Cluster.Enabled(), cfg.JetStream.Encryption)
	if s.takeovers.putAsideAfterWrongKey(store, cfg, err) {
		return s.openStore(cfg)
	}
	if err != nil {
		return store, id, fmt.Errorf("JetStream store %s: %w", store.dir, nameOwner(err))
	}
	return store, id, nil
}

// nameOwner adds to an error of the store whose files it must have. Some belong to another user
// after that one has started the server once.
func nameOwner(err error) error {
	if errors.Is(err, os.ErrPermission) && os.Getuid() >= 0 { // Windows has no such number
		return fmt.Errorf("%w. The server runs as user %d, who must own the directory and all that is in it. "+
			`Run "chown -R %[2]d" on it, or run the server as its owner`, err, os.Getuid())
	}
	return err
}

// restartOverlap is how long a server waits for another one to leave its store. A restart may begin
// before the former process has ended.
const restartOverlap = 5 * time.Second

// openNode opens the store, and waits for the server that has not left it yet.
func openNode(cfg jetstream.Config) (*jetstream.Node, error) {
	node, err := jetstream.New(cfg)
	if errors.Is(err, raftlog.ErrInUse) {
		cfg.Logger.Noticef("JetStream waits up to %v for another server to leave the store in %s", restartOverlap, cfg.Dir)
	}
	for end := cfg.Clock.Now().Add(restartOverlap); errors.Is(err, raftlog.ErrInUse) && cfg.Clock.Now().Before(end); {
		base.Sleep(cfg.Clock, restartOverlap/100, nil)
		node, err = jetstream.New(cfg)
	}
	return node, err
}

// newJetStream makes what a configuration has of JetStream. Nothing runs yet but the API's workers;
// stop ends them.
func (s *Server) newJetStream(cfg *config.Config, store storeFS, identity storedir.Identity) (*jetStream, error) {
	js := &jetStream{id: identity.Node, store: store}
	if !cfg.JetStream.Enabled {
		if s.mesh != nil {
			js.relay, js.publishers = jsroute.NewRelay(identity.Node, s.routing("")), s.newPublishers(identity.Node)
			js.taker = js.relay
		}
		return js, nil
	}
	if !identity.IsNew() {
		diskwatch.Await(store.fs, store.dir, s.clock, s.log)
	}
	js.isTemporary = storedir.IsTemporary(store.fs, store.dir, &cfg.JetStream)
	if js.isTemporary && (s.mesh == nil || cfg.JetStream.MaxStore != 0) {
		s.log.Warnf("JetStream store %s is deleted with the container. To keep it, copy it to a named volume, and mount that on %s", store.dir, store.fs.PathDir(store.dir))
	}
	js.capacity = newCapacity(store)
	js.capacity.warnOfSmallDisk(cfg.JetStream.MaxStore, s.log)
	cfg = js.withCapacity(cfg)
	nodeConfig := jetstream.Config{
		Identity: identity, Name: s.name, Cluster: s.meshName(), Domain: cfg.JetStream.Domain,
		AckV2:   func() bool { return s.conf().FeatureFlags[config.FlagAckV2] },
		ReplyV2: func() bool { return s.conf().FeatureFlags[config.FlagReplyV2] },
		FS:      store.fs, Dir: store.dir, LogRoom: js.capacity.logRoom(),
		UniqueTag: cfg.JetStream.UniqueTag, PlainRaft: cfg.JetStream.PlainRaft,
		Accounts: s.accounts, Router: s.router, Links: s.links(), RTT: s.links().RTT, Distance: s.links().Distance, Pulls: s.pulls,
		Protocol: s.protocol, Roster: s.roster, Unreached: s.mesh.Unreached, IsSilent: s.mesh.IsSilent, Lapses: s.mesh.Lapses,
		Clock: s.clock, Logger: s.log,
	}
	if s.cfg.Gateway.Enabled() {
		nodeConfig.Joined = s.joinedMetaGroup
	}
	if !cfg.Cluster.Enabled() {
		nodeConfig.UniqueTag = "" // there are no other servers to differ from
	}
	if s.mesh != nil {
		nodeConfig.StartAnew = func() { s.renewing.Go(s.startAnew) }
	}
	configureJetStream(&nodeConfig, cfg)
	s.adjust(&nodeConfig)
	var err error
	js.node, err = openNode(nodeConfig)
	if errors.Is(err, raftlog.ErrInUse) {
		return nil, fmt.Errorf("another server uses the store in %s: if it is stopping, wait until it has exited; otherwise give this one a store_dir of its own", store.dir)
	} else if err != nil {
		return nil, fmt.Errorf("open JetStream in %s: %w", store.dir, nameOwner(err))
	}
	js.takeover = s.takeovers.newService(js, cfg)
	js.requests = jsroute.New(js.node, s.routing(cfg.JetStream.Domain))
	js.taker = js.requests
	js.backups = s.startBackups(js.node)
	js.configured = s.newConfigured(js, cfg)
	js.api = jsapi.New(js.node, js.requests, jsapi.Config{
		Name: s.name, ServerID: s.id, Cluster: s.meshName(), Domain: cfg.JetStream.Domain,
		JetStream: cfg.JetStream, Router: s.router, Accounts: s.accounts, Logger: s.log, Clock: s.clock,
		MaxPayload: func() int { return s.conf().Limits.MaxPayload }, Remember: s.events.Add, Backups: s.backups, SaveNow: js.backups.SaveNow,
	})
	return js, nil
}

// routing is the part of the configuration that brings clients' requests to JetStream.
func (s *Server) routing(domain string) jsroute.Config {
	cfg := jsroute.Config{
		Name: s.name, Cluster: s.meshName(), Domain: domain,
		Router: s.router, Accounts: s.accounts, Links: s.links(), Clock: s.clock, Logger: s.log,
		RepeatOf: jsapi.RepeatOf, Connections: jetStreamClients{s},
	}
	if s.far != nil {
		cfg.Others, cfg.IsFar = s.far.others, s.far.mesh.Has
	}
	return cfg
}

// newPullTracker is for the clients' pulls, wherever their consumers are.
func (s *Server) newPullTracker() *pulls.Tracker {
	return pulls.NewTracker(pulls.Config{
		Router: s.router, Accounts: s.accounts, Clock: s.clock, Standalone: !s.cfg.Cluster.Enabled(),
		Send: func(to base.NodeID, frame []byte) error { return s.mesh.SendRequest(to, pulls.FrameKind, frame) },
	})
}

// newPublishers is for the clients of a server without JetStream, in a cluster that has it. They
// publish to streams of other nodes only, so that none is found here.
func (s *Server) newPublishers(node base.NodeID) *ingest.Node {
	return ingest.NewNode(ingest.Config{
		Self: node, Clustered: true, Accounts: s.accounts, Router: s.router, Clock: s.clock, Logger: s.log, Send: s.mesh.SendRequest, Linked: s.mesh.Has,
		Peers: func() (nodes []base.NodeID) {
			for _, p := range s.mesh.Peers() {
				nodes = append(nodes, p.Node)
			}
			return nodes
		},
		Find:       func(base.GroupID) *ingest.Ingest { return nil },
		StreamName: func(base.GroupID) string { return "" },
	})
}

// stop ends it. It calls drained when others lead what they can, while requests are still taken
// here and sent to them.
func (js *jetStream) stop(end func(*jetstream.Node, context.Context) error, drained func()) error {
	if js.node == nil {
		drained()
		return nil
	}
	js.configured.Stop()
	js.backups.Stop()
	if js.takeover != nil {
		js.takeover.Stop()
	}
	ctx, cancel := context.WithTimeout(context.Background(), js.drainTime())
	defer cancel()
	// Others ask this server until they know the next leaders, and its own clients ask it until
	// they are disconnected.
	_ = js.node.Drain(ctx) // Stop drains once more, and reports an error
	drained()
	js.requests.Stop()
	js.api.Stop() // before the node: it reads the node's stores
	// With time of its own: streams that no other server has still commit their clients' last acks.
	ending, cancel := context.WithTimeout(context.Background(), drainTime)
	defer cancel()
	if err := end(js.node, ending); err != nil {
		return fmt.Errorf("shut down JetStream: %w", err)
	}
	return nil
}

// drainTime returns how long draining may take. Consumers move first and leaderships next, and both
// wait for other servers.
func (js *jetStream) drainTime() time.Duration { return 2 * js.node.Patience(drainTime/2) }

// configureJetStream sets what a reload may change. The bounds for streams are not left out any
// more.
func configureJetStream(c *jetstream.Config, cfg *config.Config) {
	js := &cfg.JetStream
	c.Tags, c.MaxMemory, c.MaxStore, c.MaxHAAssets = cfg.Tags, js.MaxMemory, js.MaxStore, js.Limits.MaxHAAssets
	c.Healing.ReplaceAfter, c.Healing.RebalanceAfter = js.ReplaceOfflineAfter, js.RebalanceAfter
	c.FinishUpgradeAfter, c.DefaultMaxConsumers = js.FinishUpgradeAfter, js.Limits.MaxConsumers
	c.FollowWorkers = js.FollowWorkers
	b := &js.Limits.BatchLimits
	c.Batches = ingest.BatchLimits{PerStream: b.MaxInflightPerStream, Total: b.MaxInflightTotal, Messages: b.MaxMsgs, Timeout: b.Timeout}
	c.Backlog = ingest.BacklogLimits{Messages: js.MaxBufferedMsgs, Bytes: js.MaxBufferedSize, OfAll: int(limits.Size() / 4)}
}

// peerUp reports a link to another node, which is in another cluster if far is set. shares: this
// node and the other may have streams in common.
func (js *jetStream) peerUp(p *cluster.PeerInfo, far, shares bool) {
	if js.node == nil {
		js.publishers.PeerUp(p.Node)
		if p.JetStream {
			js.relay.PeerUp(p.Node, p.Domain, far)
		}
		return
	}
	peer := peers.Peer{Node: p.Node, Name: p.Name, JetStream: shares, Protocol: p.Protocol, Tags: p.Tags}
	if far {
		peer.Cluster = p.Cluster
	}
	js.requests.PeerUp(p.Node, p.ID)
	js.node.PeerUp(peer)
}

func (js *jetStream) peerDown(node base.NodeID) {
	if js.node == nil {
		js.relay.PeerDown(node)
		return
	}
	js.node.PeerDown(node)
}

func (js *jetStream) raft(from base.NodeID, frame []byte) {
	if js.node != nil {
		js.node.HandleRaft(from, frame)
	}
}

// takeNodeRequests has JetStream get what other nodes ask of it.
func (s *Server) takeNodeRequests() {
	s.links().handleRequests("JetStream", jetstream.RequestKinds, func(from base.NodeID, kind byte, frame []byte) {
		if js := s.js.Load(); js.node != nil {
			js.node.HandleFrame(from, kind, frame)
		} else {
			js.publishers.HandleFrame(from, kind, frame)
		}
	})
	s.links().handleRequests("JetStream requests", jsroute.RequestKinds, func(from base.NodeID, kind byte, frame []byte) {
		s.js.Load().taker.HandleFrame(from, kind, frame)
	})
}

// interceptAPI takes the JetStream requests of accounts' clients where they may have an answer:
// also in accounts without JetStream, that it is off for them, unless they use that of another
// account or domain. Then nothing answers the rest.
func (s *Server) interceptAPI(accounts []*account.Account) error {
	taker := s.js.Load().taker
	if taker == nil {
		return nil
	}
	for _, a := range accounts {
		if a.JetStream() == nil && (importsAPI(a) || a.UsesLinkedJetStream()) {
			taker.Release(a)
		} else if err := taker.Intercept(a); err != nil {
			return fmt.Errorf("serve the JetStream API in account %s: %w", a.Name(), err)
		}
	}
	return nil
}

func importsAPI(a *account.Account) bool {
	return slices.ContainsFunc(a.ServiceImports(), func(im *account.ServiceImport) bool {
		return subject.Overlap(im.Mapping.From(), "$JS.API.>")
	})
}
