package gateway

import (
	"maps"
	"net"
	"reflect"
	"slices"

	"weir/internal/base"
	"weir/internal/links/cluster"
	"weir/internal/protocol/wire"
)

// # How clusters hear of each other
//
// A server that is dialled by another cluster dials that cluster too, and sends it the addresses of
// all other clusters that it knows. The nodes of a cluster tell each other which clusters they
// know, and where their own gateways are. So one address in the configuration of one cluster leads
// to connections between all servers and all clusters.

// info describes this server to other clusters.
func (g *Gateways) info() *info {
	port := 0
	if addr, ok := g.Addr().(*net.TCPAddr); ok {
		port = addr.Port
	}
	urls := g.clusterURLs()
	i := &info{
		Info: wire.Info{
			ServerID: g.cfg.ServerID, ServerName: g.cfg.ServerName, Version: wire.ServerVersion, Proto: gatewayProtocol, Go: g.cfg.Go,
			Headers: !g.cfg.Limits().NoHeaders, MaxPayload: g.cfg.Limits().MaxPayload, AuthRequired: g.cfg.Settings.Authorization.Username != "",
			Host: g.cfg.Settings.Host, Port: port,
		},
		Gateway: g.name, URLs: urls, URL: g.URL(), MarksReplies: true, InterestOnly: true, Nodes: g.clusterNodes(),
	}
	if block := g.cfg.TLS.Block(); block != nil {
		i.TLSRequired, i.TLSVerify = true, block.Verify
	}
	return i
}

// gatewayProtocol is the protocol version that nats-server's gateways send in INFO.
const gatewayProtocol = 3

// URL is the address of this server for other clusters.
func (g *Gateways) URL() string {
	addr := g.Addr()
	if addr == nil {
		return ""
	}
	return g.cfg.Advertised(addr)
}

// clusterURLs are the addresses of all servers of this cluster.
func (g *Gateways) clusterURLs() []string {
	urls := []string{g.URL()}
	for _, n := range g.cfg.Nodes() {
		if n.GatewayURL != "" && !slices.Contains(urls, n.GatewayURL) {
			urls = append(urls, n.GatewayURL)
		}
	}
	slices.Sort(urls)
	return urls
}

// clusterNodes describes all nodes of this cluster that have gateways. The Addr of each node is its
// gateway address.
func (g *Gateways) clusterNodes() []cluster.PeerInfo {
	own := g.cfg.Own()
	own.GatewayURL = g.URL()
	var list []cluster.PeerInfo
	for _, n := range append([]cluster.PeerInfo{own}, g.cfg.Nodes()...) {
		if n.GatewayURL != "" {
			n.Addr, n.GatewayURL, n.ClientURLs, n.WebSocketURLs, n.Gateways = n.GatewayURL, "", nil, nil, nil
			n.RouteHosts = nil
			list = append(list, n)
		}
	}
	return list
}

// Known returns the addresses of the other clusters that are connected. Unconnected clusters are
// left out, so that all servers forget a cluster that does not answer.
func (g *Gateways) Known() map[string][]string {
	g.mu.Lock()
	defer g.mu.Unlock()
	known := make(map[string][]string)
	for name, r := range g.remotes {
		if len(r.learned) > 0 && (r.out != nil || g.hasInboundLocked(name)) {
			known[name] = r.learned
		}
	}
	return known
}

// Awaited returns the configured clusters that were never connected since the server started, by
// name.
func (g *Gateways) Awaited() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	var names []string
	for name, r := range g.remotes {
		if r.configured != nil && len(r.learned) == 0 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Connected returns the names of the clusters that this server has a connection to.
func (g *Gateways) Connected() (names []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name, r := range g.remotes {
		if r.out != nil {
			names = append(names, name)
		}
	}
	return names
}

func (g *Gateways) hasInboundLocked(name string) bool {
	return slices.ContainsFunc(g.inbound, func(in *inbound) bool { return in.cluster == name })
}

// learn notes where a cluster can be reached, and dials it if it was not known.
func (g *Gateways) learn(name string, urls []string) {
	if name == "" || name == g.name || len(urls) == 0 || !g.Knows(name) {
		return
	}
	urls = slices.Clone(urls)
	slices.Sort(urls)
	if r := g.note(name, urls); r != nil {
		base.Wake(r.wake)
		g.changed()
	}
}

// note records the addresses of a cluster and sends them to the other clusters. It returns the
// cluster, or nil if the addresses have not changed.
func (g *Gateways) note(name string, urls []string) *remote {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.remotes[name]
	if g.closed || r != nil && slices.Equal(r.learned, urls) {
		return nil
	}
	if r == nil {
		r = newRemote(name, nil, g.cfg.TLS)
		g.cfg.Log.Noticef("Gateway %q was learned at %v", name, urls)
		g.remotes[name] = r
		g.running.Go(func() { g.keepConnected(r) })
	}
	r.learned = urls
	line := (&info{Gateway: name, URLs: urls, Command: gossip}).line()
	for _, in := range g.inbound {
		if in.cluster != name {
			in.Send(line)
		}
	}
	return r
}

// changed reports that the result of Known may have changed, so that it is sent to the nodes of
// this cluster.
func (g *Gateways) changed() {
	if g.cfg.Changed != nil {
		g.cfg.Changed()
	}
}

// tellOfOthers sends the addresses of all other clusters on a new inbound connection.
func (g *Gateways) tellOfOthers(in *inbound) {
	known := g.Known()
	for _, name := range slices.Sorted(maps.Keys(known)) {
		if name != in.cluster {
			in.Send((&info{Gateway: name, URLs: known[name], Command: gossip}).line())
		}
	}
}

// ClusterChanged is called when nodes of this cluster came, went or changed their description.
func (g *Gateways) ClusterChanged() {
	for _, n := range g.cfg.Nodes() {
		for name, urls := range n.Gateways {
			g.hear(name, urls)
		}
	}
	if g.Addr() == nil {
		return
	}
	g.telling.Lock()
	defer g.telling.Unlock()
	described := g.info()
	line := described.line()
	g.mu.Lock()
	defer g.mu.Unlock()
	if reflect.DeepEqual(g.told, described) {
		return
	}
	g.told = described
	for _, in := range g.inbound {
		in.Send(line)
	}
}

// hear is like learn, for addresses that did not arrive on the outbound connection to the cluster.
// They are used only while there is no such connection. They are added to the known addresses and
// do not replace them, because a server that has just started knows only its own address.
func (g *Gateways) hear(name string, urls []string) {
	urls = slices.Clone(urls)
	g.mu.Lock()
	if r := g.remotes[name]; r != nil {
		if r.out != nil {
			g.mu.Unlock()
			return
		}
		urls = append(urls, r.learned...)
	}
	g.mu.Unlock()
	slices.Sort(urls)
	g.learn(name, slices.Compact(urls))
}

// hearOfNodes calls learnNodes, unless there is an outbound connection to the cluster.
func (g *Gateways) hearOfNodes(name string, nodes []cluster.PeerInfo) {
	g.mu.Lock()
	r := g.remotes[name]
	knows := r != nil && r.out != nil
	g.mu.Unlock()
	if !knows {
		g.learnNodes(name, nodes)
	}
}

// learnNodes notes the nodes of a cluster of Weir.
func (g *Gateways) learnNodes(name string, nodes []cluster.PeerInfo) {
	g.mu.Lock()
	r := g.remotes[name]
	changed := r != nil && !reflect.DeepEqual(r.nodes, nodes)
	if changed {
		r.nodes = nodes
	}
	g.mu.Unlock()
	if changed && g.cfg.NodesChanged != nil {
		g.cfg.NodesChanged()
	}
}

// RemoteNodes returns the nodes of all other Weir clusters that have been connected. The Addr of
// each node is its gateway address; see Dial.
func (g *Gateways) RemoteNodes() []cluster.PeerInfo {
	g.mu.Lock()
	defer g.mu.Unlock()
	var list []cluster.PeerInfo
	for _, name := range slices.Sorted(maps.Keys(g.remotes)) {
		list = append(list, g.remotes[name].nodes...)
	}
	return list
}
