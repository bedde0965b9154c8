package jetstream

import (
	"errors"
	"fmt"
	"slices"

	"weir/internal/base"
	"weir/internal/jetstream/members"
	"weir/internal/raft/raftlog"
	"weir/internal/state/meta"
)

// This file decides when a replica may be deleted. surplus.go gathers the facts, and acts.

// fate is what becomes of a replica that is not open.
type fate int

const (
	stays      fate = iota // it is assigned to this node
	deleted                // its stream was deleted, or it has no data
	awaits                 // it is deleted once the stream's replicas work
	diverged               // it is saved first, because servers were set back to older disks
	superseded             // it is saved first, because its stream has continued without its data
)

// closedReplica has the facts about a replica that is not open. The functions read its log.
type closedReplica struct {
	assigned bool
	last     uint64 // the last index of its log, unless there is logErr
	logErr   error
	// logLostUnknown means that damage has taken entries of unknown replicas from the node's log.
	logLostUnknown bool
	mayBeLastCopy  func() bool
	end            func() meta.Remains // see lastCommand
}

// fate decides about the replica. a is the assignment of its group, or nil.
func (r closedReplica) fate(a *meta.Assignment) fate {
	switch {
	case r.assigned:
		return stays
	case errors.Is(r.logErr, raftlog.ErrRemoved): // a crash has interrupted the deletion
		return deleted
	case r.mayBeLastCopy():
		return diverged
	case a == nil, r.logErr == nil && r.last == 0 && !r.logLostUnknown:
		return deleted
	case isSuperseded(a, r.end()):
		return superseded
	}
	return awaits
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

// surplusHolder is the node that has a surplus replica, and asks about the stream's other replicas.
type surplusHolder interface {
	ID() base.NodeID
	IsDiskFull() bool
	Linked(base.NodeID) bool
	NodeName(base.NodeID) string
	FailureOf(base.GroupID, base.Replica) error
	hasApplied(*meta.Assignment, base.Replica) bool
}

// confirmReplicas returns nil if each of a stream's replicas on other nodes answers that it works,
// and has applied the last change of members. A replica on this node counts only if there is no
// other, because it may need the room of the surplus replica to be filled.
func confirmReplicas(n surplusHolder, a *meta.Assignment) error {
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

// blocksSuccessor reports whether a surplus replica fills the disk that its own successor needs,
// while a majority of the stream's members works. Two such nodes would otherwise wait for each
// other.
func blocksSuccessor(n surplusHolder, a *meta.Assignment, f fate, inMemory bool) bool {
	if f != awaits || inMemory || !n.IsDiskFull() {
		return false
	}
	_, wanted, _ := a.ReplicaOn(n.ID())
	works := func(r base.Replica) bool { return r.Node != n.ID() && n.hasApplied(a, r) }
	return wanted && members.IsMajority(a.Members, works)
}
