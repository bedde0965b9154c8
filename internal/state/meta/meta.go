// Package meta is the replicated state of the meta group. It lists the nodes and the desired state
// of every stream: its configuration and the replicas that should hold it. The package is pure: a
// State changes only through Apply, which depends on nothing but the state and the command. The
// time and every random choice are fields of the command, set by its proposer.
//
// A stream's entry here is its desired state, and the stream's own Raft group is its actual state.
// The reconciler on the stream's leader moves the actual state towards the desired state and
// reports back with MembersChanged. The lists of an Assignment determine what each replica may do:
//
//   - Initial lists the bootstrap voters. A replica in this list that has no log yet starts the
//     group. Any other replica waits until the leader adds it.
//   - Replicas lists the wanted members.
//   - Leaving lists replicas that are no longer wanted but may still be voters. The leader removes
//     them from the group. They leave this list when a leader that knows them to be unwanted
//     reports that they are not members.
//   - Members lists the group's voters as its leader last reported them. This list determines
//     whether anything is left of a group that loses replicas.
//
// A node runs the replica that Assignment.ReplicaOn names for it, wanted or leaving, and deletes
// all others. So a leaving replica that is wanted again has lost nothing and keeps its ID. Any
// other replica that comes back gets a new ReplicaID.
//
// Apply never changes an Assignment or a Node in place, so readers may keep the pointers that they
// got.
package meta

import (
	"cmp"
	"maps"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/subject"
)

// State is the state of the meta group as of Applied. It is not safe for
// concurrent use; lookups do not change it.
type State struct {
	applied     uint64
	clusterID   string
	format      int // 0 until one is recorded
	nextGroup   base.GroupID
	nextReplica base.ReplicaID
	nodes       map[string]*Node // by name, removed ones included
	byNode      map[base.NodeID]*Node
	accounts    map[string]*accountStreams
	groups      map[base.GroupID]*Assignment
	loads       map[base.NodeID]Load
	healing     Healing
	moving      map[base.GroupID]*Assignment // the streams with an AutoMove
}

// accountStreams holds the streams of one account. subjects maps each subject of a stream to the
// stream's name. mirrors maps the name of a stream to its mirrors in the same account.
type accountStreams struct {
	streams  map[string]*Assignment
	subjects subject.Index[string]
	mirrors  map[string][]*Assignment
}

// Room is how many bytes streams may use on a node. It is zero if the node has not reported it.
type Room struct {
	MaxMemory int64 `json:"max_memory,omitempty"`
	MaxStore  int64 `json:"max_store,omitempty"`
}

// Node is a server of the meta group.
type Node struct {
	Name string      `json:"name"`
	ID   base.NodeID `json:"node"`
	// Replica is the node's replica of the meta group.
	Replica base.ReplicaID `json:"replica"`
	Cluster string         `json:"cluster,omitempty"`
	Tags    []string       `json:"tags,omitempty"`
	Room
	// Joined is when the node joined under this ID, in Unix nanoseconds.
	Joined int64 `json:"joined"`
	// Removed marks a node that an operator has removed. The entry stays, so that replicas left on
	// the node still have a server name.
	Removed bool `json:"removed,omitempty"`
	// Gone means that the node was down when it was removed, or failed before it had handed over
	// all its replicas.
	Gone bool `json:"gone,omitempty"`
	// Absent means that the node has been offline for so long that the cluster replaces it. Unlike
	// Gone, it gives up nothing: the node may return with its data.
	Absent bool `json:"absent,omitempty"`
}

// Peer returns the node's peer ID as the API shows it.
func (n *Node) Peer() string { return PeerID(n.Name) }

// Load sums up the streams assigned to a node. The reserved bytes are the sum of their max_bytes.
type Load struct {
	Streams        int
	HAStreams      int // streams with more than one replica
	ReservedMemory int64
	ReservedStore  int64
}

// New returns the state before the first command.
func New() *State {
	return &State{
		nextGroup:   base.MetaGroup + 1,
		nextReplica: 1,
		nodes:       map[string]*Node{},
		byNode:      map[base.NodeID]*Node{},
		accounts:    map[string]*accountStreams{},
		groups:      map[base.GroupID]*Assignment{},
		loads:       map[base.NodeID]Load{},
		moving:      map[base.GroupID]*Assignment{},
	}
}

// Applied returns the index of the last applied entry.
func (s *State) Applied() uint64 { return s.applied }

// ClusterID returns the ID of the meta group, or "" before MetaInit.
func (s *State) ClusterID() string { return s.clusterID }

// Stream returns a stream's assignment, or nil if there is none.
func (s *State) Stream(account, name string) *Assignment {
	if a := s.accounts[account]; a != nil {
		return a.streams[name]
	}
	return nil
}

// Knows reports whether a group was ever assigned. It may have been deleted since.
func (s *State) Knows(group base.GroupID) bool { return group < s.nextGroup }

// KnowsReplica reports whether a replica ID is used up, so that no new replica will get it.
func (s *State) KnowsReplica(id base.ReplicaID) bool { return id < s.nextReplica }

// ByGroup finds a stream by its Raft group; nil when there is none.
func (s *State) ByGroup(group base.GroupID) *Assignment { return s.groups[group] }

// Streams lists an account's streams by name.
func (s *State) Streams(account string) []*Assignment {
	a := s.accounts[account]
	if a == nil {
		return nil
	}
	return slices.SortedFunc(maps.Values(a.streams), byName)
}

// Mirrors returns the mirrors of a stream in the same account, sorted by name.
func (s *State) Mirrors(account, origin string) []*Assignment {
	if a := s.accounts[account]; a != nil {
		return a.mirrors[origin]
	}
	return nil
}

// All visits every stream in no particular order until visit returns false.
func (s *State) All(visit func(*Assignment) bool) {
	for _, a := range s.groups {
		if !visit(a) {
			return
		}
	}
}

// Len counts the streams of all accounts.
func (s *State) Len() int { return len(s.groups) }

// StreamsOn returns the streams with a wanted replica on a node, in the order of their groups.
func (s *State) StreamsOn(node base.NodeID) []*Assignment {
	var list []*Assignment
	for _, id := range s.groupIDs() {
		if a := s.groups[id]; onNode(a.Replicas, node) >= 0 {
			list = append(list, a)
		}
	}
	return list
}

// StreamsOverlapping returns the account's streams with a subject that overlaps subj, sorted by
// name. A stream without subjects matches by its name.
func (s *State) StreamsOverlapping(account, subj string) []*Assignment {
	var found []*Assignment
	for _, a := range s.Streams(account) {
		if a.overlaps(subj) {
			found = append(found, a)
		}
	}
	return found
}

// TakenBy returns the name of another stream of the account with a subject that overlaps any of
// subjects, or "" if there is none.
func (s *State) TakenBy(account, name string, subjects []string) (other string) {
	a := s.accounts[account]
	if a == nil {
		return ""
	}
	for _, subj := range subjects {
		a.subjects.Overlapping(subj, func(_, _, stream string) bool {
			if stream != name {
				other = stream
			}
			return other == ""
		})
		if other != "" {
			return other
		}
	}
	return ""
}

// Nodes lists the nodes of the meta group by name, without removed ones.
func (s *State) Nodes() []*Node {
	var list []*Node
	for _, n := range s.nodes {
		if !n.Removed {
			list = append(list, n)
		}
	}
	slices.SortFunc(list, func(a, b *Node) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// Node finds a node by server name, removed ones included; nil when unknown.
func (s *State) Node(name string) *Node { return s.nodes[name] }

// NodeByID finds a node by its current ID, removed ones included.
func (s *State) NodeByID(id base.NodeID) *Node { return s.byNode[id] }

// NodeByPeer finds a node by server name or peer id, without removed ones.
func (s *State) NodeByPeer(nameOrPeer string) *Node {
	return s.findPeer(nameOrPeer, func(n *Node) bool { return !n.Removed })
}

// RemovableByPeer is like NodeByPeer, but also finds removed nodes that are not Gone. They can be
// removed a second time to mark them as Gone.
func (s *State) RemovableByPeer(nameOrPeer string) *Node {
	return s.findPeer(nameOrPeer, func(n *Node) bool { return !n.Removed || !n.Gone })
}

// IsLeftBehind reports whether a stream is still on a removed node, because no other node could
// take it.
func (s *State) IsLeftBehind(a *Assignment) bool {
	return slices.ContainsFunc(a.Replicas, func(r base.Replica) bool { return s.isRemoved(r.Node) })
}

func (s *State) isRemoved(id base.NodeID) bool {
	n := s.byNode[id]
	return n == nil || n.Removed
}

func (s *State) findPeer(nameOrPeer string, fits func(*Node) bool) *Node {
	if n := s.nodes[nameOrPeer]; n != nil && fits(n) {
		return n
	}
	for _, n := range s.nodes {
		if fits(n) && n.Peer() == nameOrPeer {
			return n
		}
	}
	return nil
}

// MetaReplicas returns the wanted members of the meta group, sorted by node name. A node that was
// removed while it was up stays a member until it has handed over all its replicas, because it
// needs the meta state to do so.
func (s *State) MetaReplicas() []base.Replica {
	var list []base.Replica
	for _, name := range slices.Sorted(maps.Keys(s.nodes)) {
		if n := s.nodes[name]; !n.Removed || !n.Gone && s.hasReplicas(n.ID) {
			list = append(list, base.Replica{ID: n.Replica, Node: n.ID})
		}
	}
	return list
}

// hasReplicas reports whether a node has any replica, wanted or leaving.
func (s *State) hasReplicas(node base.NodeID) bool {
	for _, a := range s.groups {
		if _, _, here := a.ReplicaOn(node); here {
			return true
		}
	}
	return false
}

// IsDispensable reports whether a node is no longer in the group, because it was removed or another
// store took its place, and no stream needs the data in its store.
func (s *State) IsDispensable(node base.NodeID) bool { return s.isRemoved(node) && !s.IsNamed(node) }

// IsNamed reports whether any stream has a replica or a member on a node.
func (s *State) IsNamed(node base.NodeID) bool {
	for _, a := range s.groups {
		if onNode(a.Members, node) >= 0 || onNode(a.Mislaid, node) >= 0 {
			return true
		}
	}
	return s.hasReplicas(node)
}

// LeavesRemoved reports whether the assignment before a change had a replica on a removed node. The
// change may then have moved that replica away.
func (s *State) LeavesRemoved(before *Assignment) bool {
	return s.IsLeftBehind(before) || slices.ContainsFunc(before.Leaving, func(l Leaving) bool { return s.isRemoved(l.Node) })
}

// ClusterOf returns the cluster that a stream is in or is moving to. That may differ from
// a.Cluster, because the stream's nodes may have joined a cluster, or their cluster may have been
// renamed, since the stream was placed.
func (s *State) ClusterOf(a *Assignment) string {
	for _, r := range a.Replicas {
		if n := s.NodeByID(r.Node); n != nil {
			return n.Cluster
		}
	}
	return a.Cluster
}

// Clusters lists the clusters of the nodes by name.
func (s *State) Clusters() []string {
	var names []string
	for _, n := range s.Nodes() {
		names = append(names, n.Cluster)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Load returns the totals of the streams assigned to a node.
func (s *State) Load(id base.NodeID) Load { return s.loads[id] }

func byName(a, b *Assignment) int { return cmp.Compare(a.Name, b.Name) }
