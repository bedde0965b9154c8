package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/members"
	"weir/internal/state/meta"
)

// membership describes a replica's group: its current members, its desired members, and the
// condition of their nodes.
type membership struct {
	env        *Services
	id         base.GroupID
	replica    base.ReplicaID // the id of this replica
	assignment atomic.Pointer[meta.Assignment]
	members    atomic.Pointer[memberLists]
	level      atomic.Int64  // the state machine's log level, which all members must understand
	verifiedBy atomic.Uint64 // the id of a meta replica; see isVerified
}

// memberLists are the voters and learners of a group.
type memberLists struct{ voters, learners []base.Replica }

// Assignment returns the desired state of the stream, as last applied here.
func (m *membership) Assignment() *meta.Assignment { return m.assignment.Load() }

// copies returns how many replicas the stream should have.
func (m *membership) copies() int64 { return int64(max(m.Assignment().Config.Replicas, 1)) }

// Replica returns the id of this node's replica.
func (m *membership) Replica() base.ReplicaID { return m.replica }

// Voters are the group's voters, as this replica knows them.
func (m *membership) Voters() []base.Replica { return m.members.Load().voters }

// NodeOf returns the node of a voter, or 0 if id is not a voter.
func (m *membership) NodeOf(id base.ReplicaID) base.NodeID {
	for _, r := range m.Voters() {
		if r.ID == id {
			return r.Node
		}
	}
	return 0
}

// patience returns how long to wait for the other voters, if near is enough on near lines.
func (m *membership) patience(near time.Duration) time.Duration {
	return m.env.Peers.PatienceWith(m.Voters(), near)
}

// Spacing returns how soon a command may follow those in flight; see base.Spacing.
func (m *membership) Spacing() time.Duration { return m.env.Peers.Spacing(m.Voters()) }

// Far returns the nodes of the voters that are far away from the others; see peers.Table.FarAmong.
func (m *membership) Far() []base.NodeID {
	if !m.env.Peers.HasFar() {
		return nil
	}
	var nodes []base.NodeID
	for _, r := range m.Voters() {
		nodes = append(nodes, r.Node)
	}
	return m.env.Peers.FarAmong(nodes)
}

// works reports whether a replica's node is linked and the replica has not failed.
func (m *membership) works(r base.Replica) bool {
	return m.env.Peers.FailureOf(m.id, r) == nil && m.env.Peers.Linked(r.Node)
}

// canSpare reports whether the other voters form a majority without this replica. Only voters count
// that work and are not about to be replaced themselves.
func (m *membership) canSpare() bool {
	wanted := m.Assignment().Replicas
	return members.IsMajority(m.Voters(), func(r base.Replica) bool {
		return r.ID != m.replica && slices.Contains(wanted, r) && m.works(r)
	})
}

// canDelete reports whether a message that deletes others may be stored on nearly full disks. This
// node and a majority of the voters must have half of their reserve left. A replica that uses up
// its reserve stops, and a purge needs a majority.
func (m *membership) canDelete() bool {
	return !m.env.Disk.IsSpent() && members.IsMajority(m.Voters(), func(r base.Replica) bool {
		return r.ID == m.replica || m.works(r) && !m.env.Peers.Status(r.Node).Spent
	})
}

// OthersHaveRoom reports whether a majority of the voters works and has disk space. counts says
// whether this replica is counted among them.
func (m *membership) OthersHaveRoom(counts bool) bool {
	return members.IsMajority(m.Voters(), func(r base.Replica) bool {
		if r.ID == m.replica {
			return counts
		}
		return m.works(r) && !m.env.Peers.Status(r.Node).Full
	})
}

// OthersCanPurge reports whether the other voters are a majority that works, and that has at least
// half of its reserves left.
func (m *membership) OthersCanPurge() bool {
	return members.IsMajority(m.Voters(), func(r base.Replica) bool {
		return r.ID != m.replica && m.works(r) && !m.env.Peers.Status(r.Node).Spent
	})
}

// hasOthers reports whether another replica than this one could run consumers.
func (m *membership) hasOthers() bool {
	isOther := func(id base.ReplicaID) bool { return id != m.replica }
	return slices.ContainsFunc(m.onlineVoters(), isOther)
}

// onlineVoters returns the voters that can run consumers: the staying voters of fitVoters, or the
// leaving ones if no voter stays.
func (m *membership) onlineVoters() []base.ReplicaID {
	staying, leaving := m.fitVoters()
	if len(staying) == 0 {
		return leaving
	}
	return staying
}

// fitVoters returns the voters that can run consumers: they have not failed, and are on this node
// or on a linked node that understands the stream's log. A voter is leaving if its node is draining
// or the assignment no longer has it, and staying otherwise.
func (m *membership) fitVoters() (staying, leaving []base.ReplicaID) {
	wanted, level := m.Assignment().Replicas, int(m.level.Load())
	for _, r := range m.Voters() {
		if r.ID != m.replica && (!m.env.Peers.Linked(r.Node) || m.env.understands(r.Node, level) != nil) {
			continue
		}
		switch {
		case m.env.Peers.FailureOf(m.id, r) != nil:
		case m.env.Peers.IsDraining(r.Node) || !slices.Contains(wanted, r):
			leaving = append(leaving, r.ID)
		default:
			staying = append(staying, r.ID)
		}
	}
	return staying, leaving
}

// WillAllowDirect reports whether the stream's assignment allows direct gets. A replica that is new
// or behind may not have applied that configuration yet.
func (m *membership) WillAllowDirect() bool { return m.Assignment().Config.AllowDirect }
