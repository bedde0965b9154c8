package server

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"sync"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/jetstream/metagroup"
	"weir/internal/links/cluster"
	"weir/internal/protocol/wire"
)

// # JetStream in a super cluster
//
// The nodes of all clusters that gateways join, and that have the same JetStream domain, form one
// meta group. Their requests and Raft frames need links from node to node (cluster.Config.Far).
// Gateways say where the nodes are, and their port takes these connections, too.

// farLinks are the links to the nodes of other clusters.
type farLinks struct {
	server *Server
	mesh   *cluster.Mesh
	given  givenConns
	update sync.Mutex // serialises nodesChanged
}

// buildFarLinks makes the links to the nodes of other clusters, for a server with gateways.
func (s *Server) buildFarLinks(node base.NodeID) (err error) {
	if !s.cfg.Gateway.Enabled() {
		return nil
	}
	if s.mesh == nil {
		if s.cfg.JetStream.Enabled {
			s.log.Warnf("JetStream: this server shares no streams with other clusters, as its configuration has no cluster block")
		}
		return nil
	}
	login := &s.cfg.Gateway.Authorization
	cfg := cluster.Config{
		Far: true, Node: node, ID: s.id, Name: s.name, Cluster: s.clusterName(), Version: wire.ServerVersion,
		JetStream: s.takeovers.startsWithJetStream(), Domain: s.cfg.JetStream.Domain, Tags: s.cfg.Tags, MaxPayload: s.cfg.Limits.MaxPayload,
		User: login.Username, Password: login.Password, AcceptsCluster: s.gateways.Knows, CheckPinned: s.gateways.CheckPinned,
		Clock: s.clock, Log: s.log, Seed: randomSeed(),
	}
	cfg.Authorize = func(conn net.Conn, user, password string) error {
		return s.admitServer(account.EntranceFarLink, s.conf(), conn, user, password)
	}
	f := &farLinks{server: s, given: givenConns{conns: make(chan net.Conn, maxGiven), closed: make(chan struct{}), addr: s.gateways.Addr}}
	cfg.Listen, cfg.Dial = func(string) (net.Listener, error) { return &f.given, nil }, f.dial
	f.mesh, err = cluster.New(cfg, s.router, farHandler{peerHandler{s}})
	if err != nil {
		return fmt.Errorf("links to other clusters: %w", err)
	}
	s.far = f
	return nil
}

// farMesh is nil without links to other clusters.
func (s *Server) farMesh() *cluster.Mesh {
	if s.far == nil {
		return nil
	}
	return s.far.mesh
}

// dial connects to the gateway of a node, which takes far links, too.
func (f *farLinks) dial(ctx context.Context, address string) (net.Conn, error) {
	for _, p := range f.server.gateways.RemoteNodes() {
		if p.Addr == address {
			return f.server.gateways.Dial(ctx, &p)
		}
	}
	return nil, fmt.Errorf("no node of another cluster is known at %s", address)
}

// farNodesChanged is called when the gateways' list of remote nodes has changed.
func (s *Server) farNodesChanged() {
	s.gateways.SharingChanged()
	if s.far != nil {
		s.far.nodesChanged()
	}
}

// sharesStreams reports whether another cluster has the same meta group as this cluster. A server
// without JetStream learns its cluster's meta group from its peers.
func (s *Server) sharesStreams(cluster string) bool {
	own := s.metaGroup()
	for _, p := range s.mesh.Peers() {
		own = cmp.Or(own, p.MetaGroup)
	}
	if own == "" {
		return false
	}
	for _, p := range s.gateways.RemoteNodes() {
		if p.Cluster == cluster && p.MetaGroup == own {
			return true
		}
	}
	return false
}

func (s *Server) metaGroup() string {
	node := s.Node()
	if node == nil {
		return ""
	}
	return node.Meta().GroupID()
}

// joinedMetaGroup announces this node's meta group to the other nodes.
func (s *Server) joinedMetaGroup() {
	if !s.cfg.Gateway.Enabled() {
		return
	}
	s.mesh.Announce()
	s.updateGateways()
}

// takeFarLink takes a connection that came to the gateways' port.
func (s *Server) takeFarLink(conn net.Conn) {
	if s.far == nil {
		conn.Close()
		return
	}
	s.far.given.give(conn)
}

// nodesChanged dials the nodes that gateways know now, and stops dialing those that have left.
func (f *farLinks) nodesChanged() {
	f.update.Lock()
	defer f.update.Unlock()
	var urls []*url.URL
	for _, p := range f.server.gateways.RemoteNodes() {
		if p.Addr != "" && p.Node != 0 { // a server without a cluster block has no such links
			urls = append(urls, &url.URL{Host: p.Addr, User: f.server.gateways.Login(p.Cluster)})
		}
	}
	f.mesh.Update(func(c *cluster.Config) { c.Routes = urls })
}

// others lists the other clusters, the nearest first.
func (f *farLinks) others() []string {
	nearest := make(map[string]time.Duration)
	for _, p := range f.mesh.Peers() {
		rtt := f.mesh.RTT(p.Node)
		if known, ok := nearest[p.Cluster]; !ok || rtt < known {
			nearest[p.Cluster] = rtt
		}
	}
	names := slices.AppendSeq(make([]string, 0, len(nearest)), maps.Keys(nearest))
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(nearest[a], nearest[b]), cmp.Compare(a, b))
	})
	return names
}

// completeRoster adds the nodes of other clusters, which form the first meta group together.
func (f *farLinks) completeRoster(r *metagroup.Roster) {
	met := make(map[string]bool)
	for _, p := range f.mesh.Peers() {
		met[p.Cluster] = true
		if f.server.sharesJetStream(&p) {
			r.Far = append(r.Far, p.Node)
		}
	}
	for _, p := range f.server.gateways.RemoteNodes() {
		if f.server.sharesJetStream(&p) && !met[p.Cluster] && !slices.Contains(r.MissingClusters, p.Cluster) {
			r.MissingClusters = append(r.MissingClusters, p.Cluster)
		}
	}
	for _, name := range f.server.gateways.Awaited() {
		if !slices.Contains(r.MissingClusters, name) {
			r.MissingClusters = append(r.MissingClusters, name)
		}
	}
}

// sharesJetStream reports whether a node of another cluster may be in this server's meta group.
func (s *Server) sharesJetStream(p *cluster.PeerInfo) bool {
	return p.JetStream && p.Domain == s.cfg.JetStream.Domain
}

// farHandler reports the nodes of other clusters to JetStream.
type farHandler struct{ peerHandler }

func (h farHandler) PeerUp(p cluster.PeerInfo) {
	h.s.log.Noticef("JetStream link to %s of cluster %s opened", p.Name, p.Cluster)
	h.s.js.Load().peerUp(&p, true, h.s.sharesJetStream(&p))
}

func (farHandler) PeerUpdated(cluster.PeerInfo) {}

func (h farHandler) PeerDown(node base.NodeID) {
	h.s.js.Load().peerDown(node)
}

// nodeLinks are the links to the nodes of this cluster and of others. Either may be nil.
type nodeLinks struct{ near, far *cluster.Mesh }

func (s *Server) links() nodeLinks { return nodeLinks{s.mesh, s.farMesh()} }

func (l nodeLinks) to(node base.NodeID) *cluster.Mesh {
	if l.far.Has(node) {
		return l.far
	}
	return l.near
}

func (l nodeLinks) SendRequest(to base.NodeID, kind byte, payload []byte) error {
	return l.to(to).SendRequest(to, kind, payload)
}

func (l nodeLinks) SendRaft(to base.NodeID, frame []byte) bool { return l.to(to).SendRaft(to, frame) }

func (l nodeLinks) SendLargeRaft(to base.NodeID, size int, fill func([]byte) []byte) bool {
	return l.to(to).SendLargeRaft(to, size, fill)
}

func (l nodeLinks) RTT(node base.NodeID) time.Duration { return l.to(node).RTT(node) }

func (l nodeLinks) Distance(node base.NodeID) (time.Duration, bool) { return l.to(node).Distance(node) }

// handleRequests sets the handler for some kinds of requests.
func (l nodeLinks) handleRequests(owner string, kinds cluster.RequestKinds, handle cluster.RequestHandler) {
	for _, mesh := range []*cluster.Mesh{l.near, l.far} {
		if mesh != nil {
			mesh.HandleRequests(owner, kinds, handle)
		}
	}
}

// givenConns is a listener whose connections the gateway port has accepted.
type givenConns struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
	addr   func() net.Addr
}

// maxGiven is how many connections may wait to be accepted.
const maxGiven = 64

// give queues a connection for Accept, or closes it if the queue is full.
func (g *givenConns) give(c net.Conn) {
	select {
	case <-g.closed:
	case g.conns <- c:
		return
	default:
	}
	c.Close()
}

func (g *givenConns) Accept() (net.Conn, error) {
	select {
	case c := <-g.conns:
		return c, nil
	case <-g.closed:
		return nil, net.ErrClosed
	}
}

func (g *givenConns) Close() error {
	g.once.Do(func() { close(g.closed) })
	for {
		select {
		case c := <-g.conns:
			c.Close()
		default:
			return nil
		}
	}
}

func (g *givenConns) Addr() net.Addr { return g.addr() }
