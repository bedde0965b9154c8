package rafthost

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"weir/internal/base"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// MemberChange is one step from a configuration to the next; all of it happens
// at once, through a joint configuration where needed.
type MemberChange struct {
	// AddLearners join without a vote. Their nodes must open them without GroupConfig.Members,
	// before the change or soon after.
	AddLearners []base.Replica
	// Promote makes learners voters.
	Promote []base.ReplicaID
	// Demote makes voters learners.
	Demote []base.ReplicaID
	Remove []base.ReplicaID
}

// memberChange is a ChangeMembers under way on the leader.
type memberChange struct {
	token uint64
	// of are the members that the change starts from, and cc is the change for Raft.
	of   *members
	cc   *pb.ConfChangeV2
	done chan error
	// Only the Raft worker uses proposed. The apply worker sets applied, under Group.mu.
	proposed, applied bool
}

// changeContext travels in a configuration change's Context.
type changeContext struct {
	token uint64 // lets the proposer recognize its own change
	added []base.Replica
}

const changeContextVersion = 1

func (c changeContext) encode() []byte {
	dst := binary.AppendUvarint([]byte{changeContextVersion}, c.token)
	return appendReplicas(dst, c.added)
}

// decodeChangeContext decodes a change's Context. The entry that leaves a joint configuration has
// an empty one.
func decodeChangeContext(b []byte) (changeContext, error) {
	if len(b) == 0 {
		return changeContext{}, nil
	}
	d := &base.Decoder{Rest: b}
	if v := d.Byte(); v != changeContextVersion {
		return changeContext{}, base.Corruptf("membership change: unknown version %d", v)
	}
	c := changeContext{token: d.Uvarint(), added: decodeReplicas(d)}
	if d.Bad {
		return changeContext{}, base.Corruptf("membership change of %d bytes cannot be read", len(b))
	}
	return c, nil
}

// ChangeMembers changes the members. It waits until the change is applied on this replica and the
// group has left the joint configuration. Only the leader can change members, one change at a time.
// After ErrNotLeader or the end of ctx, the change may still happen: check Status and ask again.
// Errors: ErrNotLeader, ErrChangeInFlight, ErrUnknownReplica, ErrStopped.
func (g *Group) ChangeMembers(ctx context.Context, change MemberChange) error {
	c := &memberChange{done: make(chan error, 1)}
	if err := g.startChange(c, change); err != nil {
		return fmt.Errorf("change members of %v: %w", g.id, err)
	}
	select {
	case err := <-c.done:
		if err != nil {
			return fmt.Errorf("change members of %v: %w", g.id, err)
		}
		return nil
	case <-ctx.Done():
		g.mu.Lock()
		if g.waits.change == c {
			g.waits.change = nil
		}
		g.mu.Unlock()
		return fmt.Errorf("change members of %v: %w", g.id, ctx.Err())
	}
}

func (g *Group) startChange(c *memberChange, change MemberChange) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.err != nil:
		return g.err
	case !g.leader.Self:
		return ErrNotLeader
	case g.waits.change != nil || g.members.joint():
		return ErrChangeInFlight
	}
	changes, err := change.singles(g.members)
	if err != nil || len(changes) == 0 {
		c.done <- nil
		return err
	}
	g.h.randMu.Lock()
	c.token = g.h.o.Rand.Uint64() | 1
	g.h.randMu.Unlock()
	c.of = g.members
	c.cc = &pb.ConfChangeV2{
		Transition: pb.ConfChangeTransitionAuto.Enum(),
		Changes:    changes,
		Context:    changeContext{token: c.token, added: change.AddLearners}.encode(),
	}
	g.waits.change = c
	g.in.kick = true
	g.scheduleLocked()
	return nil
}

// singles checks the change against the current members, and returns its steps for Raft.
func (c MemberChange) singles(m *members) ([]*pb.ConfChangeSingle, error) {
	var out []*pb.ConfChangeSingle
	add := func(t pb.ConfChangeType, id base.ReplicaID) {
		out = append(out, &pb.ConfChangeSingle{Type: t.Enum(), NodeId: new(uint64(id))})
	}
	voters := len(m.state.GetVoters()) + len(c.Promote) - len(c.Demote)
	for _, r := range c.AddLearners {
		if r.ID == 0 || r.Node == 0 || m.has(r.ID) {
			return nil, fmt.Errorf("add %v: %w", r, ErrUnknownReplica)
		}
		add(pb.ConfChangeAddLearnerNode, r.ID)
	}
	for _, id := range c.Promote {
		if !m.isLearner(id) || slices.Contains(c.Remove, id) {
			return nil, fmt.Errorf("promote %v: %w", id, ErrUnknownReplica)
		}
		add(pb.ConfChangeAddNode, id)
	}
	for _, id := range c.Demote {
		if !m.isVoter(id) || slices.Contains(c.Remove, id) {
			return nil, fmt.Errorf("demote %v: %w", id, ErrUnknownReplica)
		}
		add(pb.ConfChangeAddLearnerNode, id)
	}
	for _, id := range c.Remove {
		if !m.has(id) {
			return nil, fmt.Errorf("remove %v: %w", id, ErrUnknownReplica)
		}
		if m.isVoter(id) {
			voters--
		}
		add(pb.ConfChangeRemoveNode, id)
	}
	if voters == 0 {
		return nil, fmt.Errorf("remove the last voter: %w", ErrUnknownReplica)
	}
	return out, nil
}

// pursueChange proposes the waiting change of members as soon as Raft accepts one. All entries of
// earlier terms and the previous change must be applied first, or Raft would silently turn the
// change into an empty entry.
func (n *raftNode) pursueChange() {
	n.g.mu.Lock()
	c := n.g.waits.change
	n.g.mu.Unlock()
	if c != n.change {
		n.change = c
	}
	if c == nil || c.proposed {
		return
	}
	n.wake()
	n.idle = 0
	st := n.rn.BasicStatus()
	if st.RaftState != raft.StateLeader {
		n.failChange(ErrNotLeader)
		return
	}
	if n.ownTerm == 0 || st.Applied < n.ownTerm || st.Applied < n.members.index || st.LeadTransferee != 0 {
		return // the next response of the storage runs this function again
	}
	if n.members != c.of { // an earlier change, whose caller gave up, has been applied
		n.failChange(ErrChangeInFlight)
		return
	}
	if n.proposedAt == n.members.index+1 {
		return // an earlier change is still in flight
	}
	if err := n.rn.ProposeConfChange(c.cc); err == nil {
		c.proposed = true
		n.proposedAt = n.members.index + 1
	}
}

// leaveJoint is called at each tick. Raft leaves a joint configuration by itself when an entry is
// applied, but not during a transfer of leadership. If the transfer fails and no proposal follows,
// an empty entry gives Raft another chance.
func (n *raftNode) leaveJoint() {
	if !n.members.joint() || n.soft.RaftState != raft.StateLeader || n.rn.HasReady() {
		return
	}
	st := n.rn.BasicStatus()
	if last, err := n.log.LastIndex(); err == nil && st.Applied == last && st.LeadTransferee == 0 {
		_ = n.rn.Propose(nil)
	}
}

func (n *raftNode) failChange(err error) {
	n.g.mu.Lock()
	n.g.waits.failChange(err)
	n.g.mu.Unlock()
	n.change = nil
}
