package meta

import (
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
)

// This file has the commands with which a cluster heals and balances itself. None of them gives up
// data, or changes how many replicas a stream has. Policy decides when they are proposed.

// healingProtocol is the base.Protocol from which a server knows these commands.
const healingProtocol = 6

// Healing is the state of these commands, apart from Node.Absent and Assignment.Auto.
type Healing struct {
	// Known means that every member knows the commands, and Used that the log has one. No server
	// that does not know them can link any more, but replicas must agree on what older entries did.
	Known bool   `json:"healing_known,omitempty"`
	Used  bool   `json:"healing_used,omitempty"`
	Holds []Hold `json:"holds,omitempty"`
}

// Hold suspends all automatic changes that concern a server, or all servers if Server is empty.
type Hold struct {
	Server string    `json:"server,omitempty"`
	Until  time.Time `json:"until"`
}

// MoveReason says why the cluster moves a replica off a server.
type MoveReason string

// These are the reasons for automatic moves.
const (
	ServerOffline  MoveReason = "offline"  // the server is Absent
	ServerFull     MoveReason = "full"     // it uses more than 80 % of its room
	ServerExcluded MoveReason = "excluded" // it has the tag !jetstream
	ClusterUneven  MoveReason = "uneven"   // it stores more than the others
)

// MoveReasons lists all reasons.
var MoveReasons = [...]MoveReason{ServerOffline, ServerFull, ServerExcluded, ClusterUneven}

// AutoMove is a move of one replica that the cluster has begun by itself. It lasts until the new
// replica votes. Unlike a Reconfig it stands in nobody's way: any other change of the stream's
// nodes ends it.
type AutoMove struct {
	From   base.NodeID `json:"from"`
	To     base.NodeID `json:"to"`
	Reason MoveReason  `json:"reason"`
	// Started is Facts.Now in Unix nanoseconds. Command.Time may be from a clock that is wrong.
	Started int64 `json:"started,omitempty"`
}

// Heal carries out one plan of the Policy. A part that no longer fits the state is left out.
type Heal struct {
	// Expired lists the holds whose time is over.
	Expired []Hold `json:"expired,omitempty"`
	// Absent and Back set and clear Node.Absent.
	Absent []base.NodeID `json:"absent,omitempty"`
	Back   []base.NodeID `json:"back,omitempty"`
	// Remove lists absent nodes that leave the cluster, provided that no stream names them.
	Remove []base.NodeID `json:"remove,omitempty"`
	// GiveUp lists running moves whose old replicas are wanted again. Begin lists new moves.
	GiveUp []PlannedMove `json:"give_up,omitempty"`
	Begin  []PlannedMove `json:"begin,omitempty"`
}

// PlannedMove is a move of the stream whose assignment has the given revision.
type PlannedMove struct {
	Group    base.GroupID `json:"group"`
	Revision uint64       `json:"revision"`
	AutoMove
}

// HoldSet replaces the hold of a server, or that of all servers. A zero Until ends the hold.
type HoldSet Hold

// Holds returns the holds. A hold stays until the meta leader finds that it has expired.
func (s *State) Holds() []Hold { return s.healing.Holds }

// IsHeld reports whether a hold covers a node.
func (s *State) IsHeld(n *Node) bool {
	return slices.ContainsFunc(s.healing.Holds, func(h Hold) bool { return h.Server == "" || h.Server == n.Name })
}

// IsEmpty reports whether the command has nothing to do.
func (c *Heal) IsEmpty() bool {
	return len(c.Expired)+len(c.Absent)+len(c.Back)+len(c.Remove)+len(c.GiveUp)+len(c.Begin) == 0
}

// noteUpgraded sets Healing.Known if the list has all members.
func (t *transition) noteUpgraded(upgraded []base.NodeID) {
	isOlder := func(r base.Replica) bool { return !slices.Contains(upgraded, r.Node) }
	if len(upgraded) > 0 && !slices.ContainsFunc(t.MetaReplicas(), isOlder) {
		t.healing.Known = true
	}
}

// IsTooOld reports whether admitVersion refuses a linked node with that base.Protocol.
func (s *State) IsTooOld(protocol int) bool { return base.FormatOf(protocol) < s.format }

// admitVersion checks the version of a node that becomes a member.
func (t *transition) admitVersion(c *NodeJoin) *apierr.Error {
	switch {
	case t.IsTooOld(c.Protocol):
		return apierr.WeirUpgradeFinished(c.Name)
	case c.Protocol >= healingProtocol:
	case t.healing.Used:
		return apierr.WeirServerTooOld(c.Name)
	default:
		t.healing.Known = false
	}
	return nil
}

func (c *HoldSet) apply(t *transition) *apierr.Error {
	t.healing.Used = true
	holds := slices.DeleteFunc(slices.Clone(t.healing.Holds), func(h Hold) bool { return h.Server == c.Server })
	if c.Server != "" && t.Node(c.Server) == nil {
		return apierr.JSClusterServerNotMemberErr
	}
	if !c.Until.IsZero() {
		holds = append(holds, Hold(*c))
	}
	t.healing.Holds = holds
	return nil
}

func (c *Heal) apply(t *transition) *apierr.Error {
	t.healing.Used = true
	for _, over := range c.Expired {
		same := func(h Hold) bool { return h.Server == over.Server && h.Until.Equal(over.Until) }
		t.healing.Holds = slices.DeleteFunc(slices.Clone(t.healing.Holds), same)
	}
	for _, id := range c.Absent {
		if t.mayTouch(id) {
			t.editNode(id, func(n *Node) { n.Absent = true })
		}
	}
	for _, id := range c.Back {
		if !t.isRemoved(id) {
			t.editNode(id, func(n *Node) { n.Absent = false })
		}
	}
	for _, id := range c.Remove {
		if t.mayTouch(id) && t.byNode[id].Absent && !t.IsNamed(id) && len(t.State.Nodes()) > 1 {
			t.editNode(id, func(n *Node) { n.Removed, n.Gone = true, true })
		}
	}
	for _, m := range c.GiveUp {
		t.giveUpMove(m)
	}
	for _, m := range c.Begin {
		t.beginMove(m)
	}
	return nil
}

// mayTouch reports whether a node is a member that no hold covers.
func (s *State) mayTouch(id base.NodeID) bool { return !s.isRemoved(id) && !s.IsHeld(s.byNode[id]) }

func (t *transition) editNode(id base.NodeID, edit func(*Node)) {
	n := *t.byNode[id]
	edit(&n)
	t.setNode(&n)
}

// mayMove reports whether an automatic move of the stream may begin.
func (a *Assignment) mayMove() bool {
	return len(a.Replicas) > 1 && a.Auto == nil && a.Survey == nil && !a.Restoring && !a.GivenUp
}

func (t *transition) beginMove(m PlannedMove) {
	have := t.groups[m.Group]
	switch {
	case have == nil || have.Revision != m.Revision || !have.mayMove():
	case onNode(have.Replicas, m.From) < 0 || onNode(have.Replicas, m.To) >= 0:
	case !t.mayTouch(m.From) || !t.mayTouch(m.To):
	default:
		a := have.clone()
		t.exchange(a, m.From, m.To)
		a.Auto = &m.AutoMove
		t.put(Moved, a, nil)
	}
}

// giveUpMove ends a move. If the old node has left the cluster, the new replica stays wanted, and
// is replaced in its turn if its node stays offline.
func (t *transition) giveUpMove(m PlannedMove) {
	have := t.groups[m.Group]
	if have == nil || have.Revision != m.Revision || have.Auto == nil {
		return
	}
	a := have.clone()
	if from := have.Auto.From; !t.isRemoved(from) && onNode(a.Replicas, from) < 0 {
		t.exchange(a, have.Auto.To, from)
	}
	a.Auto = nil
	t.put(Moved, a, nil)
}

// exchange wants a replica on the node to instead of the replica on the node from. The new replica
// is the last of the list, which a stream that is scaled down drops first.
func (t *transition) exchange(a *Assignment, from, to base.NodeID) {
	staying := slices.DeleteFunc(a.Nodes(), func(n base.NodeID) bool { return n == from })
	t.want(a, append(staying, to))
	if sameSet(a.Replicas, a.Members) {
		a.Reconfig = nil
	}
}

// VotesOn reports whether the stream has a wanted replica on a node that is known to vote.
func (a *Assignment) VotesOn(node base.NodeID) bool {
	i := onNode(a.Replicas, node)
	return i >= 0 && slices.Contains(a.Members, a.Replicas[i])
}

// endAutoMove forgets a move whose new replica votes, or is no longer wanted.
func (a *Assignment) endAutoMove() {
	if a.Auto != nil && (onNode(a.Replicas, a.Auto.To) < 0 || a.VotesOn(a.Auto.To)) {
		a.Auto = nil
	}
}
