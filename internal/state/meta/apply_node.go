package meta

import (
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

func (c *MetaInit) apply(t *transition) *apierr.Error {
	if t.clusterID != "" {
		t.result.Existing = true
		t.noteUpgraded(c.Upgraded)
		return nil
	}
	if c.ClusterID == "" || !distinct(c.Nodes) {
		return apierr.JSBadRequestErr
	}
	t.clusterID, t.format = c.ClusterID, c.Format
	for _, spec := range c.Nodes {
		t.nextReplica = max(t.nextReplica, spec.Replica+1)
		t.setNode(&Node{Name: spec.Name, ID: spec.Node, Replica: spec.Replica,
			Cluster: spec.Cluster, Tags: spec.Tags, Room: spec.Room, Joined: t.time})
	}
	return nil
}

// distinct reports whether no two nodes share a name, an ID or a replica.
func distinct(nodes []NodeSpec) bool {
	for i, n := range nodes {
		same := func(o NodeSpec) bool { return o.Name == n.Name || o.Node == n.Node || o.Replica == n.Replica }
		if n.Name == "" || n.Node == 0 || n.Replica == 0 || slices.ContainsFunc(nodes[:i], same) {
			return false
		}
	}
	return true
}

// setNode installs a node and notes the change.
func (t *transition) setNode(n *Node) {
	if before := t.State.nodes[n.Name]; before != nil && before.ID != n.ID {
		delete(t.byNode, before.ID)
	}
	t.State.nodes[n.Name], t.byNode[n.ID] = n, n
	t.nodes = append(t.nodes, n)
	t.result.Node = n
}

func (c *NodeJoin) apply(t *transition) *apierr.Error {
	if c.Name == "" || c.Node == 0 {
		return apierr.JSBadRequestErr
	}
	if other := t.byNode[c.Node]; other != nil && other.Name != c.Name {
		// The same store directory under another name would make its replicas count for two nodes.
		return apierr.JSClusterServerNotMemberErr
	}
	n := &Node{Name: c.Name, ID: c.Node, Cluster: c.Cluster, Tags: slices.Clone(c.Tags), Room: c.Room, Joined: t.time}
	have := t.State.nodes[c.Name]
	switch {
	case have != nil && have.Removed && (c.Member || have.Gone && have.ID == c.Node):
		// The node's replicas were given up, so it has to return with an empty store.
		return apierr.JSClusterServerNotMemberErr
	case have != nil && have.ID == c.Node && !have.Removed:
		n.Replica, n.Joined, n.Absent = have.Replica, have.Joined, have.Absent
		t.result.Existing, t.result.Node = true, have
		if n.Cluster == have.Cluster && slices.Equal(n.Tags, have.Tags) && n.Room == have.Room {
			return nil
		}
	default: // the node is new, was wiped, or is back after its removal
		if err := t.admitVersion(c); err != nil {
			return err
		}
		n.Replica = t.newReplica(n.ID).ID
	}
	t.setNode(n)
	if have != nil && have.ID != c.Node {
		t.replaceNode(have.ID, c.Node)
	}
	return nil
}

func (c *NodeRename) apply(t *transition) *apierr.Error {
	have, taken := t.byNode[c.Node], t.State.nodes[c.Name]
	switch {
	case c.Name == "":
		return apierr.JSBadRequestErr
	case have == nil || have.Removed || taken != nil && taken != have:
		return apierr.JSClusterServerNotMemberErr
	case taken == have:
		t.result.Existing, t.result.Node = true, have
		return nil
	}
	n := *have
	n.Name = c.Name
	delete(t.State.nodes, have.Name)
	t.setNode(&n)
	return nil
}

// replaceNode moves all assignments of a node that was wiped to its new node ID, with new replica
// IDs.
func (t *transition) replaceNode(old, next base.NodeID) {
	for _, id := range t.groupIDs() {
		have := t.groups[id]
		r, wanted, here := have.ReplicaOn(old)
		inOrigin := have.Reconfig != nil && onNode(have.Reconfig.FromMembers, old) >= 0
		if !here && !inOrigin && onNode(have.Mislaid, next) < 0 {
			continue
		}
		a := have.clone()
		if wanted {
			t.replace(a, withID(a.Replicas, r.ID), next)
		}
		a.lose(r.ID)
		if a.Storage() != api.MemoryStorage && withID(a.Members, r.ID) >= 0 {
			a.Mislaid = append(a.Mislaid, r)
		}
		t.regain(a, next)
		if inOrigin {
			a.Reconfig = a.Reconfig.withNode(old, next)
		}
		if a.Preferred == old {
			a.Preferred = next
		}
		t.restartIfEmpty(a)
		t.put(Moved, a, nil)
	}
}

// regain reinstates a mislaid member whose node has its old store back. If the other members are a
// majority, they continue without that member and fill a new replica instead.
func (t *transition) regain(a *Assignment, node base.NodeID) {
	i := onNode(a.Mislaid, node)
	if i < 0 {
		return
	}
	m := a.Mislaid[i]
	a.Mislaid = slices.Delete(a.Mislaid, i, i+1)
	if len(a.Members)-t.countGone(a) > len(a.Members)/2 {
		return
	}
	a.Lost = slices.DeleteFunc(a.Lost, func(id base.ReplicaID) bool { return id == m.ID })
	if j := onNode(a.Replicas, node); j >= 0 {
		a.Replicas[j] = m
	} else {
		a.Leaving = append(a.Leaving, Leaving{m, t.index})
	}
}

// withNode returns a copy of r in which the node old is replaced by next.
func (r *Reconfig) withNode(old, next base.NodeID) *Reconfig {
	c := *r
	c.FromMembers = slices.Clone(r.FromMembers)
	for i := range c.FromMembers {
		if c.FromMembers[i].Node == old {
			c.FromMembers[i].Node = next
		}
	}
	return &c
}

func (c *NodeRemove) apply(t *transition) *apierr.Error {
	have := t.byNode[c.Node]
	if have == nil || have.Removed && (have.Gone || !c.Gone) {
		return apierr.JSClusterServerNotMemberErr
	}
	if !have.Removed && len(t.State.Nodes()) == 1 {
		return apierr.JSBadRequestErr // no node would be left
	}
	n := *have
	n.Removed, n.Gone = true, c.Gone
	t.setNode(&n)
	to := make(map[base.GroupID]base.NodeID, len(c.Remaps))
	for _, r := range c.Remaps {
		to[r.Group] = r.Node
	}
	for _, id := range t.groupIDs() {
		a := t.groups[id]
		_, wanted, here := a.ReplicaOn(c.Node)
		if wanted {
			_ = t.remap(a, c.Node, to[id]) // error 10075 concerns one stream, not the node
		}
		if c.Gone && (here || onNode(a.Members, c.Node) >= 0) {
			t.continueWithout(t.groups[id])
		}
	}
	return nil
}

// loseMetaReplica gives a node's replica of the meta group a new ID.
func (t *transition) loseMetaReplica(id base.ReplicaID) {
	for _, n := range t.State.Nodes() {
		if n.Replica == id {
			c := *n
			c.Replica = t.newReplica(n.ID).ID
			t.setNode(&c)
			return
		}
	}
}
