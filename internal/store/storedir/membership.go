package storedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
)

const (
	membershipFile    = "meta.json"
	membershipVersion = 1
)

// Membership holds a node's durable promises about the meta group. Two meta groups can never form
// in one cluster, because
//
//   - a first membership (a plan) is written as decided only by its coordinator,
//     after every node named in it has durably promised itself to that plan;
//   - a node that has promised itself neither coordinates nor promises to another
//     coordinator, unless the plan is overtaken; and
//   - everybody else becomes a member only through one who is.
type Membership struct {
	Version int `json:"version"`
	// ClusterID names the meta group.
	ClusterID string `json:"cluster_id"`
	// Coordinator is the node that decides whether the promised plan takes effect.
	Coordinator base.NodeID `json:"coordinator,omitempty"`
	// Decided means that the group exists and this node is a member. Otherwise the Membership is
	// only a promise.
	Decided bool `json:"decided"`
	// Replica is this node's replica of the group.
	Replica base.ReplicaID `json:"replica"`
	// Replaced means that this node had another replica before, whose log was damaged. So the node
	// may already have run any stream that the first snapshot assigns to it.
	Replaced bool `json:"replaced,omitempty"`
	// Diverged means that the former replica had changes that the group lacks. Until this node's
	// stream replicas have been compared with the new state, none of them is deleted without a
	// backup.
	Diverged bool `json:"diverged,omitempty"`
	// RanAlone means that the node has served its streams without a meta leader, and has not
	// compared them with a confirmed meta state since.
	RanAlone bool `json:"ran_alone,omitempty"`
	// Initial are the group's first voters; empty for a node that joined later.
	Initial []base.Replica `json:"initial,omitempty"`
	// Names are the server names of Initial, in its order.
	Names []string `json:"names,omitempty"`
}

// NameOf returns the server name of the founding voter on node, or "" if there is none.
func (m *Membership) NameOf(node base.NodeID) string {
	for i, r := range m.Initial {
		if r.Node == node && i < len(m.Names) {
			return m.Names[i]
		}
	}
	return ""
}

// ReplicaOf returns the ID of the founding voter on node, or 0 if there is none.
func (m *Membership) ReplicaOf(node base.NodeID) base.ReplicaID {
	for _, r := range m.Initial {
		if r.Node == node {
			return r.ID
		}
	}
	return 0
}

// ReadMembership reads the node's stored membership. It returns nil if there is none.
func ReadMembership(fs vfs.FS, dir string) (*Membership, error) {
	raw, err := hostfs.ReadFile(fs, fs.PathJoin(dir, membershipFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read meta membership: %w", err)
	}
	m := new(Membership)
	if err := json.Unmarshal(raw, m); err != nil {
		return nil, base.Corruptf("meta membership: %w", err)
	}
	if m.Version > membershipVersion {
		return nil, fmt.Errorf("meta membership has version %d, this program knows up to %d", m.Version, membershipVersion)
	}
	return m, nil
}

func WriteMembership(fs vfs.FS, dir string, m *Membership) error {
	m.Version = membershipVersion
	if err := hostfs.WriteFile(fs, fs.PathJoin(dir, membershipFile), base.JSON(m)); err != nil {
		return fmt.Errorf("write meta membership: %w", err)
	}
	return nil
}

// RemoveMembership takes back a promise.
func RemoveMembership(fs vfs.FS, dir string) error {
	return hostfs.RemoveFile(fs, fs.PathJoin(dir, membershipFile))
}
