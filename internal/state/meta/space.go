package meta

import (
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// Nodes measure how much they store, and report it to the node that plans. These figures are not
// part of the replicated state.

// CrowdedPercent is how full a node may be before placement avoids it.
const CrowdedPercent = 80

// Space describes one kind of storage on a node, in bytes.
type Space struct {
	Stored int64 `json:"stored,omitempty"`
	// Room is the smaller of the node's limit and of Stored plus the free space. It is 0 if the
	// node has not reported it.
	Room int64 `json:"room,omitempty"`
}

// Fits reports whether the node has room for more bytes.
func (s Space) Fits(bytes int64) bool { return bytes <= 0 || bytes <= s.Room-s.Stored }

// IsCrowdedWith reports whether the node would be fuller than CrowdedPercent with more bytes.
func (s Space) IsCrowdedWith(bytes int64) bool { return s.percentWith(bytes) > CrowdedPercent }

// Percent returns how full the node is. A node that exceeds its limit is more than 100 % full.
func (s Space) Percent() int { return int(s.percentWith(0)) }

func (s Space) percentWith(bytes int64) float64 {
	return 100 * float64(s.Stored+bytes) / float64(max(s.Room, 1))
}

// Spaces describes both kinds of storage on a node.
type Spaces struct {
	Memory Space `json:"memory"`
	File   Space `json:"file"`
}

// Of returns the space for a kind of storage.
func (s *Spaces) Of(storage api.Storage) *Space {
	if storage == api.MemoryStorage {
		return &s.Memory
	}
	return &s.File
}

// Report is a node's account of what it stores. Empty replicas are left out.
type Report struct {
	Spaces
	Replicas []ReplicaSize `json:"replicas,omitempty"`
}

// ReplicaSize is the size of a group's replica on the node that reports it.
type ReplicaSize struct {
	Group base.GroupID `json:"g"`
	Bytes int64        `json:"b"`
}

// Sizes combines the reports of several nodes. The nil Sizes knows no node and no stream.
type Sizes struct {
	nodes  map[base.NodeID]Spaces
	groups map[base.GroupID]copySizes
}

// copySizes are the sizes of a stream's replicas.
type copySizes []copySize

type copySize struct {
	node  base.NodeID
	bytes int64
}

func (list copySizes) largest() (bytes int64) {
	for _, c := range list {
		bytes = max(bytes, c.bytes)
	}
	return bytes
}

func (list copySizes) on(node base.NodeID) int64 {
	for _, c := range list {
		if c.node == node {
			return c.bytes
		}
	}
	return 0
}

// Add takes the report of a node. It must be called at most once for each node.
func (s *Sizes) Add(node base.NodeID, r Report) {
	base.Put(&s.nodes, node, r.Spaces)
	for _, replica := range r.Replicas {
		base.Put(&s.groups, replica.Group, append(s.groups[replica.Group], copySize{node, replica.Bytes}))
	}
}

// Has reports whether a node has sent its report.
func (s *Sizes) Has(node base.NodeID) bool {
	if s == nil {
		return false
	}
	_, ok := s.nodes[node]
	return ok
}

// Of returns the size of a stream, which is that of its largest replica.
func (s *Sizes) Of(group base.GroupID) int64 { return s.copies(group).largest() }

// On returns the size of a stream's replica on a node.
func (s *Sizes) On(group base.GroupID, node base.NodeID) int64 { return s.copies(group).on(node) }

func (s *Sizes) copies(group base.GroupID) copySizes {
	if s == nil {
		return nil
	}
	return s.groups[group]
}

// correct gives the candidates the reported totals, plus the bytes that their wanted replicas still
// lack. So a move counts against its target from the moment at which it is in the state.
func (s *Sizes) correct(state *State, candidates []Candidate) {
	if s == nil {
		return
	}
	spaces := make(map[base.NodeID]*Spaces, len(candidates))
	for i := range candidates {
		c := &candidates[i]
		spaces[c.Node] = &c.Spaces
		if reported, ok := s.nodes[c.Node]; ok {
			c.Spaces = reported
		} else { // all its replicas count as lacking
			c.Spaces.Memory.Stored, c.Spaces.File.Stored = 0, 0
		}
	}
	for group, copies := range s.groups {
		a, size := state.groups[group], copies.largest()
		if a == nil {
			continue
		}
		for _, r := range a.Replicas {
			if lacks := size - copies.on(r.Node); lacks > 0 && spaces[r.Node] != nil {
				spaces[r.Node].Of(a.Storage()).Stored += lacks
			}
		}
	}
}

// Receives reports whether r is a new replica that a move or a scale is filling, on a node that did
// not have the stream. The stream does not rely on such a replica yet.
func (a *Assignment) Receives(r base.Replica) bool {
	isNew := a.Reconfig != nil && onNode(a.Reconfig.FromMembers, r.Node) < 0 || a.Auto != nil && a.Auto.To == r.Node
	return isNew && slices.Contains(a.Replicas, r) && onNode(a.Members, r.Node) < 0
}
