package jetstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/members"
	"weir/internal/jetstream/replica"
	"weir/internal/raft/raftlog"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
)

// A replica is surplus if the meta state no longer assigns it to this node. The meta state
// only says that other replicas had the stream at some time. They may all have died since, so the
// node deletes a surplus replica only after they have confirmed that they work.

// fate is what becomes of a replica that is not open.
type fate int

const (
	stays      fate = iota // it is assigned to this node
	deleted                // its stream was deleted, or it has no data
	awaits                 // it is deleted once the stream's replicas work
	diverged               // it is saved first, because servers were set back to older disks
	superseded             // it is saved first, because its stream has continued without its data
)

// fateOf decides about a replica, and returns the assignment of its group if there is one.
func (n *Node) fateOf(h heldReplica) (fate, *meta.Assignment) {
	id, a := h.id, n.AssignmentByGroup(h.id.Group)
	log := n.stores.Log(h.memory).Group(id.Group, id.Replica)
	last, err := log.LastIndex()
	switch {
	case n.assigns(a, id.Replica):
		return stays, a
	case errors.Is(err, raftlog.ErrRemoved): // a crash has interrupted the deletion
		return deleted, a
	case !h.memory && n.mayBeLastCopy(id):
		return diverged, a
	case a == nil, err == nil && last == 0 && !n.stores.Log(h.memory).LostUnknown():
		return deleted, a
	case isSuperseded(a, lastCommand(log, id.Replica, last)):
		return superseded, a
	}
	return awaits, a
}

// assigns reports whether a, which may be nil, assigns a replica to this node.
func (n *Node) assigns(a *meta.Assignment, id base.ReplicaID) bool {
	if a == nil {
		return false
	}
	r, _, here := a.ReplicaOn(n.ID())
	return here && r.ID == id
}

// lastCommand returns the position of a log's last entry, not counting the empty entries with which
// terms begin. A replica that was set back may have written those on its own.
func lastCommand(log *raftlog.Group, id base.ReplicaID, last uint64) meta.Remains {
	for ; last > 0; last-- {
		entries, err := log.Entries(last, last+1, 1)
		if err != nil || len(entries) == 0 || len(entries[0].Data) > 0 {
			break
		}
	}
	term, err := log.Term(last)
	if err != nil {
		return meta.Remains{Replica: id}
	}
	return meta.Remains{Replica: id, Term: term, Index: last}
}

// isSuperseded reports whether a stream has begun again after a replica had left it, either empty
// or from a log that lacks the replica's last command, whose position is end.
func isSuperseded(a *meta.Assignment, end meta.Remains) bool {
	switch seed := a.Seed; {
	case seed == nil: // ids only grow, and a stream begins again with fresh replicas
		return !slices.ContainsFunc(a.Initial, func(r base.Replica) bool { return r.ID <= end.Replica })
	case end.Index <= seed.Index: // the survivor's longer log may end in entries that were overwritten
		return end.Term > seed.Term
	default: // entries after a survey have later terms; so do those of a term that the survivor missed
		return end.Term <= seed.Term || end.Replica < seed.Fresh && end.Replica != seed.Replica
	}
}

// holds reports whether a replica waits to be deleted or saved. A replica may pass from the surplus
// to the keeper meanwhile, so the keeper is asked last.
func (n *Node) holds(id msgstore.StoreID) bool { return n.surplus.has(id) || n.keeper.waiting.has(id) }

// dispose begins to remove a replica that is not open. The meta state must be confirmed, unless the
// replica has diverged.
func (n *Node) dispose(id msgstore.StoreID, memory bool) {
	if n.holds(id) {
		return
	}
	h := heldReplica{id: id, memory: memory, since: n.cfg.Clock.Elapsed()}
	fate, a := n.fateOf(h)
	if a != nil {
		h.account, h.stream = a.Account, a.Account+" > "+a.Name
	}
	if fate == awaits {
		n.surplus.add(h)
	} else {
		n.carryOut(fate, h)
	}
}

func (n *Node) carryOut(f fate, h heldReplica) {
	switch f {
	case diverged:
		n.keeper.Keep(h, "servers were set back to older disks")
	case superseded:
		n.keeper.Keep(h, "it has continued without its lost replicas")
	case deleted:
		if err := n.keeper.erase(h); err != nil {
			n.cfg.Logger.Errorf("JetStream cannot delete a replica that moved away: %v", err)
		}
	}
}

const (
	// surplusPause is the time between two questions about a surplus replica.
	surplusPause = time.Second
	// surplusPatience is how long a surplus replica waits before it is reported.
	surplusPatience = 5 * time.Second
	// surplusAtOnce is how many surplus replicas are asked about at a time.
	surplusAtOnce = 16
)

// followSurplus removes the surplus replicas that are no longer needed, until the node stops.
func (n *Node) followSurplus() {
	n.surplus.follow(n.ctx, n.cfg.Clock, surplusPause, func(list []heldReplica) {
		base.Parallel(surplusAtOnce, len(list), func(i int) {
			if n.ctx.Err() == nil && n.meta.Confirmed() {
				n.reviewSurplus(list[i])
			}
		})
	})
}

func (n *Node) reviewSurplus(h heldReplica) {
	fate, a := n.fateOf(h)
	if fate == awaits {
		why := n.confirmReplicas(a)
		if why != nil && !n.keeper.isDiscarded(h.id) && !n.mustMakeRoom(h) {
			n.holdSurplus(h, why)
			return
		}
		fate = deleted
	}
	if fate == deleted && h.problem != nil {
		n.cfg.Logger.Noticef("JetStream stream %s: its former replica on this server is deleted", h.stream)
	}
	n.carryOut(fate, h)
	n.surplus.remove(h.id)
}

// mustMakeRoom reports whether a surplus replica fills the disk that its own successor needs, while
// a majority of the stream's members works. Two such nodes would otherwise wait for each other.
func (n *Node) mustMakeRoom(h heldReplica) bool {
	fate, a := n.fateOf(h)
	if fate != awaits || h.memory || !n.IsDiskFull() {
		return false
	}
	_, wanted, _ := a.ReplicaOn(n.ID())
	works := func(r base.Replica) bool { return r.Node != n.ID() && n.hasApplied(a, r) }
	return wanted && members.IsMajority(a.Members, works)
}

// holdSurplus records why a surplus replica has to stay.
func (n *Node) holdSurplus(h heldReplica, why error) {
	if n.cfg.Clock.Elapsed()-h.since < surplusPatience {
		return
	}
	isNews := h.problem == nil
	h.problem = fmt.Errorf("JetStream stream %s: this server keeps its former replica, which may be the last copy, because %w", h.stream, why)
	if isNews {
		n.cfg.Logger.Warnf("%v", h.problem)
		// Entries that the store lacks would keep the log of all streams from being released.
		stored, err := n.keeper.open(h)
		if err == nil {
			err = stored.ApplyCommitted(n.ctx)
			h.bytes = stored.Store.Reader().State().Bytes
		}
		if err != nil && n.ctx.Err() == nil {
			n.cfg.Logger.Warnf("JetStream stream %s: its former replica cannot be read: %v", h.stream, err)
		}
	}
	n.surplus.update(h)
}

// confirmReplicas returns nil if each of a stream's replicas on other nodes answers that it works,
// and has applied the last change of members. A replica on this node counts only if there is no
// other, because it may need the room of the surplus replica to be filled.
func (n *Node) confirmReplicas(a *meta.Assignment) error {
	for _, r := range a.Replicas {
		var state string
		switch {
		case r.Node == n.ID() && len(a.Replicas) > 1:
			continue
		case !n.Linked(r.Node):
			state = "is offline"
		case !slices.Contains(a.Members, r):
			state = "is not filled yet"
		case n.FailureOf(a.Group, r) != nil || !n.hasApplied(a, r):
			state = "does not work"
		default:
			continue
		}
		return fmt.Errorf("the replica on %s %s", n.NodeName(r.Node), state)
	}
	if len(a.Replicas) == 0 {
		return errors.New("the stream has no server")
	}
	return nil
}

func (n *Node) hasApplied(a *meta.Assignment, r base.Replica) bool {
	ctx, cancel := context.WithTimeout(n.ctx, replica.CallTimeout)
	defer cancel()
	question := replica.AppliedRequest{Group: a.Group, Replica: r.ID, Index: a.MembersIndex}
	if r.Node == n.ID() {
		answer, _ := n.handleApplied(ctx, r.Node, question) // never fails
		return answer == replica.HasApplied
	}
	answer, err := replica.MethodApplied.Call(ctx, n.calls, r.Node, question)
	return err == nil && answer == replica.HasApplied
}
