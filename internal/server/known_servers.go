package server

import "weir/internal/state/meta"

// knownServers returns the names of the servers of this cluster and of its meta group, and whether
// each can be reached.
func (s *Server) knownServers() map[string]bool {
	known := map[string]bool{}
	s.visitMetaNodes(func(n *meta.Node, linked bool) { known[n.Name] = linked })
	for _, p := range s.mesh.Peers() {
		known[p.Name] = true
	}
	known[s.name] = true
	return known
}

// wasRemoved reports whether an operator has removed a server from the meta group.
func (s *Server) wasRemoved(name string) (removed bool) {
	if js := s.js.Load(); js != nil && js.node != nil {
		js.node.View(func(m *meta.State) { removed = m.Node(name) != nil && m.Node(name).Removed })
	}
	return removed
}

// numFarNodes counts the linked servers of other clusters that share JetStream with this one.
func (s *Server) numFarNodes() (far int) {
	s.visitMetaNodes(func(n *meta.Node, linked bool) {
		if linked && n.Cluster != "" && n.Cluster != s.clusterName() {
			far++
		}
	})
	return far
}

// visitMetaNodes visits the other servers that the meta group knows.
func (s *Server) visitMetaNodes(visit func(n *meta.Node, linked bool)) {
	js := s.js.Load()
	if js == nil || js.node == nil {
		return
	}
	var nodes []*meta.Node
	js.node.View(func(m *meta.State) { nodes = m.Nodes() })
	for _, n := range nodes {
		if n.ID != js.id {
			visit(n, js.node.Linked(n.ID))
		}
	}
}
