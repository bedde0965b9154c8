package jetstream

import (
	"context"
	"fmt"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/raft/raftlog"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
)

// A replica is surplus if the meta state no longer assigns it to this node. The meta state
// only says that other replicas had the stream at some time. They may all have died since, so the
// node deletes a surplus replica only after they have confirmed that they work.

// fateOf decides about a replica, and returns the assignment of its group if there is one.
func (n *Node) fateOf(h heldReplica) (fate, *meta.Assignment) {
	id, a := h.id, n.AssignmentByGroup(h.id.Group)
	log := n.stores.Log(h.memory).Group(id.Group, id.Replica)
	r := closedReplica{
		assigned: n.assigns(a, id.Replica), logLostUnknown: n.stores.Log(h.memory).LostUnknown(),
		mayBeLastCopy: func() bool { return !h.memory && n.mayBeLastCopy(id) },
	}
	r.last, r.logErr = log.LastIndex()
	r.end = func() meta.Remains { return lastCommand(log, id.Replica, r.last) }
	return r.fate(a), a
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
		why := confirmReplicas(n, a)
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

// mustMakeRoom decides anew, because the assignment may have changed while replicas were asked.
func (n *Node) mustMakeRoom(h heldReplica) bool {
	fate, a := n.fateOf(h)
	return blocksSuccessor(n, a, fate, h.memory)
}

// holdSurplus records why a surplus replica has to stay.
func (n *Node) holdSurplus(h heldReplica, why error) {
	if n.cfg.Clock.Elapsed()-h.since < surplusPatience {
		return
	}
	isNews := h.problem == nil
	h.problem = fmt.Errorf("JetStream stream %s: this server keeps its former replica, which may be the last one, because %w", h.stream, why)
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

func (n *Node) hasApplied(a *meta.Assignment, r base.Replica) bool {
	ctx, cancel := context.WithTimeout(n.ctx, n.Patience(replica.CallTimeout))
	defer cancel()
	question := replica.AppliedRequest{Group: a.Group, Replica: r.ID, Index: a.MembersIndex}
	if r.Node == n.ID() {
		answer, _ := n.handleApplied(ctx, r.Node, question) // never fails
		return answer == replica.HasApplied
	}
	answer, err := replica.MethodApplied.Call(ctx, n.calls, r.Node, question)
	return err == nil && answer == replica.HasApplied
}
