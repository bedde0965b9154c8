package meta

import (
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// want sets the wanted replicas to the given nodes, in that order. A node that has a wanted or
// leaving replica keeps its replica ID, and other nodes get new IDs. Replicas that are no longer
// wanted become leaving. The change takes the place of an automatic move.
func (t *transition) want(a *Assignment, nodes []base.NodeID) {
	before, next := a.Replicas, make([]base.Replica, 0, len(nodes))
	for _, node := range nodes {
		r, _, ok := a.ReplicaOn(node)
		if !ok {
			r = t.newReplica(node)
		}
		next = append(next, r)
	}
	a.Replicas, a.Auto = next, nil
	gone := func(id base.ReplicaID) bool { return withID(next, id) < 0 }
	a.Leaving = slices.DeleteFunc(a.Leaving, func(l Leaving) bool { return !gone(l.ID) })
	for _, r := range before {
		if gone(r.ID) {
			a.Leaving = append(a.Leaving, Leaving{r, t.index})
		}
	}
}

// apply removes a stream's replica from a node.
func (c *PeerRemove) apply(t *transition) *apierr.Error {
	have := t.Stream(c.Account, c.Name)
	if have == nil {
		return apierr.JSStreamNotFoundErr
	}
	if c.IfRevision != 0 && c.IfRevision != have.Revision {
		t.result.Stale, t.result.Assignment = true, have
		return nil
	}
	if onNode(have.Replicas, c.Node) < 0 {
		return apierr.JSClusterPeerNotMemberErr
	}
	if t.isAllGone(have) {
		return t.restartEmpty(have, c)
	}
	if t.hasTooFew(have) {
		return t.giveUpRest(have, c)
	}
	err := t.remap(have, c.Node, c.Replacement)
	// The node was removed earlier, when no other node could take its place.
	if n := t.byNode[c.Node]; n != nil && n.Gone {
		t.continueWithout(t.groups[have.Group])
	}
	return err
}

// isAllGone reports whether a file group has lost all its members but still has wanted replicas on
// usable nodes. For memory groups, see Survey.
func (t *transition) isAllGone(a *Assignment) bool {
	alive := func(r base.Replica) bool { return !t.isGone(a, r) }
	return a.Storage() != api.MemoryStorage && !slices.ContainsFunc(a.Members, alive) && slices.ContainsFunc(a.Replicas, alive)
}

// restartEmpty restarts a group that has no data left as an empty group. By changing its members,
// the operator confirms that the lost data will not return.
func (t *transition) restartEmpty(have *Assignment, c *PeerRemove) *apierr.Error {
	nodes := slices.DeleteFunc(have.Nodes(), func(node base.NodeID) bool {
		n := t.byNode[node]
		return node == c.Node && len(have.Replicas) > 1 || n == nil || n.Removed
	})
	if n := t.byNode[c.Replacement]; n != nil && !n.Removed && !slices.Contains(nodes, c.Replacement) {
		nodes = append(slices.DeleteFunc(nodes, func(node base.NodeID) bool { return node == c.Node }), c.Replacement)
	}
	if len(nodes) == 0 {
		t.result.Assignment = have
		return apierr.JSPeerRemapErr
	}
	a := have.clone()
	t.want(a, nodes)
	t.restart(a)
	t.put(Moved, a, nil)
	return nil
}

// hasTooFew reports whether a file group has some members left, but no majority, and the other
// members will not come back.
func (t *transition) hasTooFew(a *Assignment) bool {
	left := len(a.Members) - t.countGone(a)
	return a.Storage() != api.MemoryStorage && left > 0 && left <= len(a.Members)/2
}

// giveUpRest lets a group continue with the data of its remaining members. By changing its members,
// the operator confirms that the others will not come back.
func (t *transition) giveUpRest(have *Assignment, c *PeerRemove) *apierr.Error {
	nodes := have.Nodes()
	if n := t.byNode[c.Replacement]; n != nil && !n.Removed && !slices.Contains(nodes, c.Replacement) {
		nodes[slices.Index(nodes, c.Node)] = c.Replacement
	}
	a := have.clone()
	t.want(a, nodes)
	a.GivenUp = true
	t.put(Moved, a, nil)
	return nil
}

// remap replaces the replica on the node from with a replica on the node to. If to is not usable,
// the result is error 10075: a group of several continues with fewer replicas, and a group of one
// stays as it is.
func (t *transition) remap(have *Assignment, from, to base.NodeID) *apierr.Error {
	var nodes []base.NodeID
	for _, r := range have.Replicas {
		if r.Node != from {
			nodes = append(nodes, r.Node)
		}
	}
	n := t.byNode[to]
	replaced := to != 0 && n != nil && !n.Removed && to != from && !slices.Contains(nodes, to)
	if replaced {
		nodes = append(nodes, to)
	}
	if len(nodes) == 0 {
		t.result.Assignment = have
		return apierr.JSPeerRemapErr
	}
	a := have.clone()
	t.want(a, nodes)
	a.Preferred = 0
	if replaced {
		t.beginReconfig(a, have)
	} else if !t.isRemoved(from) {
		a.stayOff(from)
	}
	t.put(Moved, a, nil)
	if !replaced {
		return apierr.JSPeerRemapErr
	}
	return nil
}

// stayOff keeps an under-replicated stream off a node until an operator changes the stream's nodes.
func (a *Assignment) stayOff(node base.NodeID) {
	if !slices.Contains(a.Avoid, node) {
		a.Avoid = append(a.Avoid, node)
	}
}

func (c *ReplicasLost) apply(t *transition) *apierr.Error {
	for _, lost := range c.Lost {
		if lost.Group == base.MetaGroup {
			t.loseMetaReplica(lost.Replica)
			continue
		}
		have := t.groups[lost.Group]
		if have == nil || !have.has(lost.Replica) {
			continue
		}
		a := have.clone()
		if c.OfPair && a.Needs(lost.Replica) && len(a.Members) == 2 && len(a.Lost) == 0 {
			a.GivenUp = true
		} else if a.Needs(lost.Replica) {
			t.result.Refused = append(t.result.Refused, lost)
			continue
		}
		if i := withID(a.Replicas, lost.Replica); i >= 0 {
			t.replace(a, i, a.Replicas[i].Node)
		}
		a.lose(lost.Replica)
		t.restartIfEmpty(a)
		t.put(Moved, a, nil)
	}
	return nil
}

func (c *ReplicasUsed) apply(t *transition) *apierr.Error {
	t.nextReplica = max(t.nextReplica, c.UpTo+1)
	return nil
}

// has reports whether the replica is wanted or leaving.
func (a *Assignment) has(id base.ReplicaID) bool {
	return withID(a.Replicas, id) >= 0 || slices.ContainsFunc(a.Leaving, func(l Leaving) bool { return l.ID == id })
}

// Needs reports whether a file group has no majority without the member id. Such a member is kept
// even if it is damaged, because the others could not fill a new replica.
func (a *Assignment) Needs(id base.ReplicaID) bool {
	return a.Storage() != api.MemoryStorage && withID(a.Members, id) >= 0 && !slices.Contains(a.Lost, id) && len(a.Members)-len(a.Lost)-1 <= len(a.Members)/2
}

// lose notes that a replica has lost its state.
func (a *Assignment) lose(id base.ReplicaID) {
	a.Leaving = slices.DeleteFunc(a.Leaving, func(l Leaving) bool { return l.ID == id })
	if withID(a.Members, id) >= 0 && !slices.Contains(a.Lost, id) {
		a.Lost = append(a.Lost, id)
	}
}

// replace replaces the wanted replica at index i with a new replica on node.
func (t *transition) replace(a *Assignment, i int, node base.NodeID) {
	a.Replicas[i] = t.newReplica(node)
}

// restartIfEmpty restarts a memory group when it is certain that no data is left: every member is
// lost, and all other replicas were created by this command.
func (t *transition) restartIfEmpty(a *Assignment) {
	old := func(r base.Replica) bool { return r.ID < t.fresh }
	if a.Storage() == api.MemoryStorage && len(a.Lost) == len(a.Members) && len(a.Leaving) == 0 && !slices.ContainsFunc(a.Replicas, old) {
		t.restart(a)
	}
}

// continueWithout handles a group after an operator has removed a node that is down. If too few
// members of a file group are left to elect a leader, the group continues with their data, or empty
// if none is left. For memory groups, see regroup.
func (t *transition) continueWithout(have *Assignment) {
	a := have.clone()
	switch {
	case t.isAllGone(have):
		t.restart(a)
	case t.hasTooFew(have):
		a.GivenUp = true
	case (have.Storage() == api.MemoryStorage || have.GivenUp) && have.Revision != t.index: // regroup may have to begin or end a survey
	default:
		return
	}
	t.put(Moved, a, nil)
}

// restart gives the group new replicas on the wanted nodes, and makes them its initial members.
func (t *transition) restart(a *Assignment) {
	for i, r := range a.Replicas {
		a.Replicas[i] = t.newReplica(r.Node)
	}
	a.Initial, a.Members = slices.Clone(a.Replicas), slices.Clone(a.Replicas)
	a.Lost, a.Leaving, a.Reconfig, a.Preferred, a.MembersIndex = nil, nil, nil, 0, 0
	a.Survey, a.Seed, a.GivenUp, a.Mislaid = nil, nil, false, nil
}

func (c *MembersChanged) apply(t *transition) *apierr.Error {
	have := t.groups[c.Group]
	if have == nil {
		return apierr.JSStreamNotFoundErr
	}
	neverMade := func(r base.Replica) bool { return r.ID >= t.nextReplica }
	if len(c.Members) == 0 || slices.ContainsFunc(c.Members, neverMade) {
		return apierr.JSBadRequestErr
	}
	known := slices.ContainsFunc(c.Members, func(r base.Replica) bool { return have.has(r.ID) })
	if !known || c.Index < have.MembersIndex {
		t.result.Stale, t.result.Assignment = true, have
		return nil
	}
	a := have.clone()
	a.Survey = nil // the group has a leader, so no survey is needed
	a.Members, a.MembersIndex = slices.Clone(c.Members), c.Index
	a.Lost = slices.DeleteFunc(a.Lost, func(id base.ReplicaID) bool { return withID(a.Members, id) < 0 })
	a.Mislaid = slices.DeleteFunc(a.Mislaid, func(r base.Replica) bool { return withID(a.Members, r.ID) < 0 })
	for _, r := range a.Members {
		if !have.has(r.ID) {
			a.lose(r.ID) // the replica was lost before it was known to be a member
		}
	}
	a.Leaving = slices.DeleteFunc(a.Leaving, func(l Leaving) bool {
		return l.Since <= c.Seen && withID(a.Members, l.ID) < 0
	})
	if sameSet(a.Members, a.Replicas) {
		a.Reconfig = nil
	}
	t.put(Moved, a, nil)
	return nil
}
