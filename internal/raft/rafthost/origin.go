package rafthost

import (
	"hash/fnv"
	"sync"

	"weir/internal/base"
	"weir/internal/raft/raftlog"
)

// origin says where the log of a replica comes from. It is stored after the members in the log's
// conf mark, where releases up to 0.3.0 ignore it.
type origin struct {
	owner  string // GroupConfig.Owner
	reigns reigns
	// diverged means that the replica has stopped with ErrDiverged, and has agreed with no leader
	// since.
	diverged bool
}

const originVersion = 1

func (o *origin) append(dst []byte) []byte {
	dst = base.AppendBlock(append(dst, originVersion), []byte(o.owner))
	return o.reigns.append(base.AppendBool(dst, o.diverged))
}

// decodeOrigin decodes the end of a conf mark. The marks of 0.3.0 end before the origin.
func decodeOrigin(d *base.Decoder) origin {
	if len(d.Rest) == 0 || d.Byte() != originVersion {
		return origin{}
	}
	return origin{owner: string(d.Block()), diverged: d.Byte() != 0, reigns: decodeReigns(d)}
}

// hashOwner returns the hash that stands for an owner in messages between replicas.
func hashOwner(owner string) uint64 {
	if owner == "" {
		return 0
	}
	h := fnv.New64a()
	h.Write([]byte(owner))
	return h.Sum64() | 1
}

// Origin returns the GroupConfig.Owner with which a replica of a file group was last opened, and
// whether the replica has stopped with ErrDiverged. The owner is empty if the log does not have it.
func (h *Host) Origin(group base.GroupID, replica base.ReplicaID) (owner string, diverged bool) {
	known := h.storedOf(group, replica)
	return known.origin.owner, known.origin.diverged
}

// WasOnlyVoter reports whether the log of a file group's replica names it as the only voter.
func (h *Host) WasOnlyVoter(group base.GroupID, replica base.ReplicaID) bool {
	known := h.storedOf(group, replica)
	return known.members != nil && known.members.onlyVoter(replica)
}

// storedOf returns the zero value if the log has nothing readable. Open reports damage.
func (h *Host) storedOf(group base.GroupID, replica base.ReplicaID) stored {
	mark, err := h.o.FileLog.Group(group, replica).ConfState()
	if err != nil || len(mark.Members) == 0 {
		return stored{}
	}
	known, _ := decodeStored(mark.Members)
	return known
}

// confMarks joins the two parts of the log's conf mark. The Raft worker changes the origin while
// the apply worker may change the members, and each write replaces the whole mark.
type confMarks struct {
	mu sync.Mutex
	// last is the newest mark without its origin. It is empty until the replica has members.
	last    raftlog.ConfMark
	origin  []byte
	changed bool // origin has not been written to the log yet
}

// setOrigin has the next append store an origin.
func (c *confMarks) setOrigin(o *origin) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.origin, c.changed = o.append(nil), true
}

// appendLog appends a batch, with the origin if the batch has members or the origin has changed.
func (g *Group) appendLog(b raftlog.Batch, done func(error)) {
	c := &g.conf
	c.mu.Lock() // held until the batch is queued, so that marks keep their order
	defer c.mu.Unlock()
	if s := b.Snapshot; b.ConfState != nil {
		c.last, c.changed = *b.ConfState, true
	} else if s != nil {
		c.last, c.changed = raftlog.ConfMark{Index: s.Index, ConfState: s.ConfState, Members: s.Members}, true
	}
	if members := c.last.Members; c.changed && len(members) > 0 {
		mark := c.last
		mark.Members = append(members[:len(members):len(members)], c.origin...)
		b.ConfState, c.changed = &mark, false
	}
	g.logs.Append(b, done)
}
